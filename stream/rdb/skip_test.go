package rdb

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const noChecksum = "\xff\x00\x00\x00\x00\x00\x00\x00\x00"

func str(s string) string { return string(appendString(nil, []byte(s))) }

// keysOf checks a file, and describes its keys after a place. Each value is described as RESTORE gets it.
func keysOf(t *testing.T, file string, from Place) (keys []string, ends []Place) {
	t.Helper()
	if err := CheckFile([]byte(file), Checked{}, nil); err != nil {
		t.Fatal(err)
	}
	_, err := ReadFile([]byte(file), from, func(k *Key) (err error) {
		if k.Skipped == "" {
			k.Value, err = Decode(k.Payload(), plenty)
		}
		text := ""
		switch {
		case k.Damage != nil:
			text = "inconsistent " + k.Skipped
		case k.Stream != nil:
			text = fmt.Sprintf("%d of %d entries", k.Stream.Length, k.Stream.Added)
		default:
			text = describe(k)
		}
		keys, ends = append(keys, fmt.Sprintf("%s: %s", k.Name, text)), append(ends, k.End)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return keys, ends
}

// Files before version 5 end without a checksum. They have zipmaps, and deadlines in seconds.
func TestFilesWithoutChecksum(t *testing.T) {
	long := strings.Repeat("x", 300)
	body := "\xfe\x00" + "\xfd\x02\x00\x00\x00\x00\x01t\x01v" +
		"\x09\x01h" + str("\x02"+"\x01a\x01\x02bXX"+"\x01c\xfe\x2c\x01\x00\x00\x00"+long+"\xff") +
		"\x09\x03cut" + str("\x01\x01a\x05\x00b\xff") +
		"\x0c\x01z" + str("\x19\x00\x00\x00\x14\x00\x00\x00\x04\x00"+"\x00\x01a"+"\x03\xc0\x01\x00"+"\x04\x01b"+"\x03\xc0\x02\x00\xff") + "\xff"
	want := []string{"t: v in 0 until 2000", "h: [{a b} {c " + long + "}]", "cut: inconsistent hash", "z: 1 2"}
	for version := 1; version < checksumVersion; version++ {
		file := fmt.Sprintf("REDIS%04d%s", version, body)
		if got, _ := keysOf(t, file, Place{}); !slices.Equal(got, want) {
			t.Errorf("version %d: %q", version, got)
		}
		if CheckFile([]byte(file[:len(file)-1]), Checked{}, nil) == nil {
			t.Errorf("version %d: a file without its end passes", version)
		}
	}
	if CheckFile([]byte("REDIS0005"+body), Checked{}, nil) == nil {
		t.Error("version 5 passes without a checksum")
	}
}

// The key after an inconsistent stream is found, in each type of stream. Wrong counts alone lose no entry.
func TestInconsistentStreams(t *testing.T) {
	miscountedChunk := listpackOf(7, 0, 1, "f", 0, 2, 0, 0, "v", 4, 2, 1, 0, "v", 4)
	for _, kind := range []byte{typeStream, typeStream2, typeStream3, typeStream4, typeStream5} {
		for _, test := range []struct {
			want string
			bend func(*parts)
		}{
			{"2 of 2 entries", func(p *parts) { p.length, p.added = 5, 2 }},
			{"2 of 2 entries", func(p *parts) { p.length, p.added = 1, 1 }},
			{"2 of 2 entries", func(p *parts) { p.chunks[0][1], p.added = miscountedChunk, 2 }},
			{"inconsistent stream", func(p *parts) { p.chunks[0][1] = []byte("no listpack") }},
			{"inconsistent stream", func(p *parts) { p.groups[0].consumers[0].owns = []ID{{MS: 7, Seq: 7}} }},
			{"inconsistent stream", func(p *parts) { p.groups = append(p.groups, p.groups[0]) }},
		} {
			p := goodParts()
			if kind != typeStream5 {
				p.older()
			}
			p.kind = kind
			test.bend(p)
			got, _ := keysOf(t, "REDIS0014"+string(kind)+"\x01s"+string(p.value()[1:])+"\x00\x01k\x01v"+noChecksum, Place{})
			if !slices.Equal(got, []string{"s: " + test.want, "k: v in 0 until 0"}) {
				t.Errorf("type %d: %q, want %s", kind, got, test.want)
			}
		}
	}
}

// A file with rare types and inconsistent values is read from its start, and from the end of each key.
func TestRareValues(t *testing.T) {
	file := "REDIS0015" + "\xf2\x07\x02\x01a\x01b" + "\xfe\x00" +
		"\x1c\x05array" + "\x03\x01\x09" + "\x00\x00\x01x" + "\x04\x0112345678" + "\x09\x03\x01y" +
		"\x04\x05twice\x02\x01a\x01b\x01a\x01c" +
		"\x03\x03nan\x02\x01a\xfd\x01b\x011" +
		"\x1e\x06packed" + str(string(listpackOf(7, 1, "x"))) +
		"\x1e\x05short" + str(string(listpackOf(7, 1))) +
		"\x20\x05plain\x07\x01y\x01z" +
		"\x18\x09persisted" + "12345678\x01\x00\x01f\x01v" +
		"\x18\x08expiring" + "12345678\x01\x01\x01f\x01v" + noChecksum
	want := []string{
		"array: array", "twice: inconsistent hash", "nan: inconsistent zset", "packed: [{a 1} {b x}]", "short: inconsistent hash",
		"plain: [{a y} {b z}]", "persisted: [{f v}]", "expiring: " + ExpiringHash,
	}
	_, ends := keysOf(t, file, Place{})
	for i, from := range append([]Place{{}}, ends...) {
		if got, _ := keysOf(t, file, from); !slices.Equal(got, want[i:]) {
			t.Errorf("from %v: %q", from, got)
		}
	}
}

func TestLaterVersions(t *testing.T) {
	for _, header := range []string{"REDIS0016", "REDIS0099", "VALKEY081", "VALKEY100"} {
		var got string
		_, err := ReadFile([]byte(header+"\x00\x01k\x01v"+noChecksum), Place{}, func(k *Key) error {
			got += string(k.Name) + "=" + string(k.String)
			return nil
		})
		if err != nil || got != "k=v" {
			t.Errorf("%s: %q, %v", header, got, err)
		}
	}
}

func TestUnknownFormats(t *testing.T) {
	for file, want := range map[string]string{
		"REDIS0012\xfe\x03\x63\x03new": `key "new" of database 3, at byte 11`,
		"VALKEY080\x18\x03new":         "type 24",
		"VALKEY081\x17\x03new":         "type 23",
		"REDIS0016\xf1\xff\xff":        "the opcode 241",
		"VALKEY081\xf2":                "the opcode 242",
	} {
		if err := CheckFile([]byte(file+noChecksum), Checked{}, nil); !errors.Is(err, ErrUnknown) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", file, err)
		}
	}
	if k, err := ReadPayload(nil, seal([]byte("\x00\x01v"), maxVersion+1)); err != nil || string(k.String) != "v" {
		t.Errorf("a string of a later version: %v", err)
	}
}

func TestSelectedDatabase(t *testing.T) {
	for aux, want := range map[string]uint64{
		"":                               0,
		"\xfa\x0erepl-stream-db\xc0\x05": 5,
		"\xfa\x0erepl-stream-db\xc0\xff": 0,
	} {
		if got, err := SelectedDatabase([]byte("REDIS0010\xfa\x01a\x01b" + aux + "\xfe\x02\x00\x01k\x01v" + noChecksum)); got != want || err != nil {
			t.Errorf("%q: %d, %v", aux, got, err)
		}
	}
}
