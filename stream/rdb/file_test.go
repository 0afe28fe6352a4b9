package rdb

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
)

// oldFile is a file of Redis 5 or 6, made by hand: a remark, the data of a module, a damaged list, a key of a module, a
// string with an expiry in seconds, and an empty stream with a group. It has no checksum.
const oldFile = "REDIS0009\xfa\x01a\x01b\xf7\x01\x02\x01\x00\xfe\x00\xfb\x04\x01" + "\x0e\x01l\x01\x01x" + "\x07\x01m\x01\x05\x01x\x03abcd\x00" +
	"\xfd\x02\x00\x00\x00\xf8\x05\x00\x01t\xc0\x07" + "\x0f\x01s\x00\x00\x05\x01\x01\x01g\x05\x01\x00\x00" + "\xff\x00\x00\x00\x00\x00\x00\x00\x00"

func TestFile(t *testing.T) {
	var again bytes.Buffer
	w, got := NewFileWriter(&again), ""
	rest, err := ReadFile([]byte(oldFile+"rest"), Place{}, func(k *Key) error {
		if got += fmt.Sprintf("%s:%s%s:%d ", k.Name, k.Skipped, k.String, k.ExpireAtMS); k.Skipped != "" {
			return nil
		}
		_, err := Decode(k.Payload(), Budget{Left: 1 << 20})
		return errors.Join(err, w.Write(k))
	})
	if err != nil || string(rest) != "rest" || got != "l:list:0 m:module:0 t:7:2000 s::0 " {
		t.Errorf("%q, %q, %v", got, rest, err)
	}
	w.Close()
	reads := func(b []byte) bool { return CheckFile(b, Checked{}, nil) == nil }
	for i, file := 0, again.Bytes(); i < len(file); i++ {
		flipped := bytes.Clone(file)
		if flipped[i] ^= 1; !reads(file) || reads(file[:i]) || reads(flipped) {
			t.Errorf("byte %d", i)
		}
	}
}

// FuzzFile shows that the chunks of each stream in a file have as many entries as it counts.
func FuzzFile(f *testing.F) {
	f.Add([]byte(oldFile))
	for _, server := range []string{"redis-8.6", "valkey-9.1"} {
		file, err := os.ReadFile("testdata/files/" + server + ".rdb")
		if err != nil {
			f.Fatal(err)
		}
		f.Add(file)
	}
	id := ID{MS: 1, Seq: 1}
	p := EncodeStream(&Stream{Length: 1, Added: 1, Last: id, Chunks: []Chunk{{ID: id, Entries: []Entry{{ID: id, Words: [][]byte{{'f'}, {'v'}}}}}}})
	f.Add(append([]byte("REDIS0010\x13\x01s"), p[1:]...))
	f.Fuzz(func(t *testing.T, file []byte) {
		CheckFile(file, Checked{}, func(Checked) error { return nil })
		ReadFile(file, Place{}, func(k *Key) error {
			if k.Stream != nil {
				n := 0
				for c := range k.Chunks {
					n += len(c.Entries)
				}
				if uint64(n) != k.Stream.Length {
					t.Errorf("%d of %d entries", n, k.Stream.Length)
				}
			}
			return nil
		})
	})
}

// describe returns a key in few words.
func describe(k *Key) string {
	switch {
	case k.Skipped != "":
		return k.Skipped
	case k.Elements != nil:
		return fmt.Sprintf("%s", slices.Collect(k.Elements))
	case k.Set != nil:
		return fmt.Sprintf("%s", slices.SortedFunc(slices.Values(k.Set), bytes.Compare))
	case k.Hash != nil:
		return fmt.Sprintf("%s", k.Hash)
	case k.ZSet != nil:
		return fmt.Sprint(k.ZSet[0].Score, k.ZSet[1].Score)
	case k.Stream == nil:
		return fmt.Sprintf("%.3s in %d until %d", k.String, k.Database, k.ExpireAtMS)
	}
	text := ""
	for c := range k.Chunks {
		var entries []string
		for _, e := range c.Entries {
			entries = append(entries, fmt.Sprintf("{%s %s}", e.ID, e.Words))
		}
		text += fmt.Sprint(entries)
	}
	g := k.Stream.Groups[0]
	return fmt.Sprintf("%s at %v, %d pending, %d consumers", text, g.Delivered, len(g.Pending), len(g.Consumers))
}

// TestRecordedFiles reads files of real servers, from their start and from the end of each key.
func TestRecordedFiles(t *testing.T) {
	for server, special := range map[string]map[string]string{
		"redis-6.0":  {},
		"redis-7.0":  {},
		"redis-8.6":  {"expiring": ExpiringHash, "module": "module"},
		"valkey-8.1": {},
		"valkey-9.1": {"expiring": ExpiringHash},
	} {
		want := map[string]string{
			"text": "aaa in 0 until 4102444800000", "elsewhere": "7 in 1 until 0",
			"hash": "[{a 1} {b x}]", "expiring": "[{a 1} {b 2}]", "zset": "1.5 +Inf",
			"list": "[a 1]", "set": "[a b]", "ints": "[1 2]",
			"stream": "[{1-1 [f a]} {3-1 [g c]}] at 2-1, 2 pending, 2 consumers",
		}
		maps.Copy(want, special)
		file, err := os.ReadFile("testdata/files/" + server + ".rdb")
		if err != nil {
			t.Fatal(err)
		}
		for from := (Place{}); len(want) > 0; {
			got := map[string]string{}
			var first *Key
			_, err := ReadFile(file, from, func(k *Key) error {
				first = cmp.Or(first, k)
				got[string(k.Name)] = describe(k)
				return nil
			})
			if err != nil || !maps.Equal(got, want) {
				t.Fatalf("%s from %v: %v\n got %q\nwant %q", server, from, err, got, want)
			}
			from = first.End
			delete(want, string(first.Name))
		}
	}
}

// DUMP of Valkey 9 has its own version, and that of Redis 8.6 may begin with the data of a module.
func TestReadPayload(t *testing.T) {
	for want, payload := range map[string][]byte{
		"abc in 0 until 0": seal([]byte("\x00\x03abc"), valkeyVersion),
		ExpiringHash:       seal([]byte("\x16\x01\x01f\x01v12345678"), valkeyVersion),
		"xyz in 0 until 0": seal([]byte("\xf3\x01spec\x05\x01m\x00"+"\x00\x03xyz"), versionStream4),
	} {
		if k, err := ReadPayload(nil, payload); err != nil || describe(k) != want {
			t.Errorf("%q: %s, %v", payload, describe(k), err)
		}
	}
}
