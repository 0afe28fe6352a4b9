package rdb

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

// oldFile is a file of Redis 5 or 6, made by hand: a remark, the data of a module, a list, a key of a module, a
// string with an expiry in seconds, and an empty stream with a group. It has no checksum.
const oldFile = "REDIS0009\xfa\x01a\x01b\xf7\x01\x02\x01\x00\xfe\x00\xfb\x04\x01" + "\x0e\x01l\x01\x01x" + "\x07\x01m\x01\x05\x01x\x03abcd\x00" +
	"\xfd\x02\x00\x00\x00\xf8\x05\x00\x01t\xc0\x07" + "\x0f\x01s\x00\x00\x05\x01\x01\x01g\x05\x01\x00\x00" + "\xff\x00\x00\x00\x00\x00\x00\x00\x00"

func TestFile(t *testing.T) {
	var again bytes.Buffer
	w, got := NewFileWriter(&again), ""
	rest, err := ReadFile([]byte(oldFile+"rest"), func(k *Key) error {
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
	reads := func(b []byte) bool { _, err := ReadFile(b, func(*Key) error { return nil }); return err == nil }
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
	id := ID{1, 1}
	p := EncodeStream(&Stream{Length: 1, Added: 1, Last: id, Chunks: []Chunk{{ID: id, Entries: []Entry{{id, [][]byte{{'f'}, {'v'}}}}}}})
	f.Add(append([]byte("REDIS0010\x13\x01s"), p[1:]...))
	f.Fuzz(func(t *testing.T, file []byte) {
		ReadFile(file, func(k *Key) error {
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
