package rdb

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
)

func setPayload(kind byte, body string) []byte { return appendString([]byte{kind}, []byte(body)) }

// setValues are sets without their footers, and their members. Those without members are damaged.
var setValues = []struct {
	value []byte
	want  string
}{
	{[]byte("\x02\x02\x01a\x00"), `["a" ""]`},
	{setPayload(typeSetIntset, "\x02\x00\x00\x00\x02\x00\x00\x00\xff\xff\x01\x01"), `["-1" "257"]`},
	{setPayload(typeSetIntset, "\x08\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80"), `["-9223372036854775808"]`},
	{setPayload(typeSetListpack, string(listpackOf("b", 7, "a"))), `["b" "7" "a"]`},
	{[]byte("\x02\x00"), ""},
	{[]byte("\x02\x02\x01a\x01a"), ""},
	{setPayload(typeSetIntset, "\x02\x00\x00\x00"), ""},
	{setPayload(typeSetIntset, "\x00\x00\x00\x00\x01\x00\x00\x00"), ""},
	{setPayload(typeSetIntset, "\x03\x00\x00\x00\x01\x00\x00\x00abc"), ""},
	{setPayload(typeSetIntset, "\x02\x00\x00\x00\x02\x00\x00\x00abc"), ""},
	{setPayload(typeSetIntset, "\x02\x00\x00\x00\x02\x00\x00\x00abab"), ""},
	{setPayload(typeSetListpack, string(listpackOf(7, "7"))), ""},
}

func TestDecodeSet(t *testing.T) {
	for _, c := range setValues {
		v, err := Decode(seal(slices.Clone(c.value), versionStream5), Budget{Left: 1 << 20})
		if got := fmt.Sprintf("%q", v.Set); c.want == "" && !errors.Is(err, ErrFormat) || c.want != "" && got != c.want {
			t.Errorf("%x: %s, %v", c.value, got, err)
		}
	}
}

// FuzzSet checks that a set that was read is the same after it is written and read again.
func FuzzSet(f *testing.F) {
	for _, c := range setValues {
		f.Add(c.value)
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		v, err := Decode(seal(slices.Clone(value), versionStream5), Budget{Left: 1 << 20})
		if err != nil || v.Set == nil {
			return
		}
		again, err := Decode(EncodeSet(v.Set, value[0] == typeSetIntset), Budget{Left: 1 << 20})
		slices.SortFunc(v.Set, bytes.Compare)
		slices.SortFunc(again.Set, bytes.Compare)
		if err != nil || !slices.EqualFunc(v.Set, again.Set, bytes.Equal) {
			t.Fatalf("%q is read again as %q: %v", v.Set, again.Set, err)
		}
	})
}
