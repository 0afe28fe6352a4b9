package rdb

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const zipOfTwo = "\x10\x00\x00\x00\x0d\x00\x00\x00\x02\x00" + "\x00\x01a" + "\x03\xf2" + "\xff" // a, 1

// listValues has a list in each type, and damaged ones.
var listValues = []struct{ value, want string }{
	{"\x01\x03\x01a\xc0\x01\x00", "[a 1 ]"},
	{"\x0a" + str(zipOfTwo), "[a 1]"},
	{"\x0e\x02" + str(zipOfTwo) + str(zipOfTwo), "[a 1 a 1]"},
	{"\x12\x03" + "\x02" + str(string(listpackOf("a", 1))) + "\x02" + str(string(listpackOf())) + "\x01\x05plain", "[a 1 plain]"},
	{"\x01\x00", "inconsistent list"},
	{"\x12\x01\x02" + str(string(listpackOf())), "inconsistent list"},
	{"\x12\x01\x03\x01a", "inconsistent list"},
	{"\x12\x01\x02" + str(zipOfTwo), "inconsistent list"},
	{"\x0e\x01\x01x", "inconsistent list"},
}

func TestLists(t *testing.T) {
	for _, c := range listValues {
		v, err := Decode(seal([]byte(c.value), versionStream2), plenty)
		if got := fmt.Sprintf("%s", v.List); got != c.want && (c.want[0] == '[' || !errors.Is(err, ErrFormat)) {
			t.Errorf("%q: %s, %v", c.value, got, err)
		}
		file := "REDIS0010" + c.value[:1] + "\x01l" + c.value[1:] + "\x00\x01k\x01v" + noChecksum
		if got, _ := keysOf(t, file, Place{}); !slices.Equal(got, []string{"l: " + c.want, "k: v in 0 until 0"}) {
			t.Errorf("%q in a file: %q", c.value, got)
		}
	}
	if _, err := Decode(EncodeList(make([][]byte, 1000)), Budget{Left: 1000}); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a thousand empty elements within 1000 bytes: %v", err)
	}
	if k, err := ReadPayload(nil, EncodeList([][]byte{make([]byte, maxStringBytes)})); err != nil || k.TooLarge {
		t.Errorf("the largest element: too large: %t, %v", k.TooLarge, err)
	}
	if k, err := ReadPayload(nil, EncodeList([][]byte{nil, make([]byte, maxStringBytes+100)})); err != nil || !k.TooLarge {
		t.Errorf("an element above the limit: %v", err)
	}
}

func TestListInWrittenFile(t *testing.T) {
	var file bytes.Buffer
	w := NewFileWriter(&file)
	if err := errors.Join(w.Write(&Key{Name: []byte("l"), Elements: bytes.FieldsSeq([]byte("a 1 a"))}), w.Close()); err != nil {
		t.Fatal(err)
	}
	if got, _ := keysOf(t, file.String(), Place{}); strings.Join(got, ";") != "l: [a 1 a]" {
		t.Errorf("%q", got)
	}
}

// FuzzList checks that a list that is accepted has the same elements in a file, and when it is encoded again.
func FuzzList(f *testing.F) {
	for _, c := range listValues {
		f.Add([]byte(c.value))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		payload := seal(slices.Clone(value), versionStream2)
		v, err := Decode(payload, Budget{Left: 1 << 20})
		if err != nil || v.List == nil {
			return
		}
		for _, payload := range [][]byte{payload, EncodeList(v.List)} {
			if k, err := ReadPayload(nil, payload); err != nil || !slices.EqualFunc(slices.Collect(k.Elements), v.List, bytes.Equal) {
				t.Errorf("%q: %v", payload, err)
			}
		}
	})
}
