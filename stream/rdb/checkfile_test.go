package rdb

import (
	"bytes"
	"slices"
	"testing"
)

// A check goes on from each of its reports. It finds a flipped bit after that place, and does not read the bytes before it again.
func TestCheckFileGoesOn(t *testing.T) {
	var b bytes.Buffer
	w := NewFileWriter(&b)
	for name := range byte(7) {
		w.Write(&Key{Name: []byte{name}, String: bytes.Repeat([]byte("x"), checkStep/2)})
	}
	w.Close()
	check := func(file []byte, from Checked) (reports []Checked, err error) {
		err = CheckFile(file, from, func(at Checked) error { reports = append(reports, at); return nil })
		return reports, err
	}
	flipped := func(i int) []byte {
		file := bytes.Clone(b.Bytes())
		file[i] ^= 1
		return file
	}
	all, err := check(b.Bytes(), Checked{})
	if len(all) != 3 || err != nil {
		t.Fatalf("%v, %v", all, err)
	}
	for i, from := range all {
		if rest, err := check(flipped(from.Offset-100), from); !slices.Equal(rest, all[i+1:]) || err != nil {
			t.Errorf("from %v: %v, %v", from, rest, err)
		}
		if _, err := check(flipped(from.Offset+100), from); err == nil {
			t.Errorf("from %v: a flipped bit passes", from)
		}
	}
}

// A file that is cut between two keys, or anywhere else, does not pass.
func TestCheckFileFindsEachCut(t *testing.T) {
	var b bytes.Buffer
	w := NewFileWriter(&b)
	for name := range byte(3) {
		w.Write(&Key{Name: []byte{name}, Database: uint64(name), ExpireAtMS: int64(name), String: []byte("v")})
	}
	w.Close()
	for n := range b.Len() + 1 {
		if err := CheckFile(b.Bytes()[:n], Checked{}, nil); (err == nil) != (n == b.Len()) {
			t.Errorf("%d of %d bytes: %v", n, b.Len(), err)
		}
	}
}
