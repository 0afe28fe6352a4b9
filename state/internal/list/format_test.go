package list

import (
	"encoding/hex"
	"reflect"
	"slices"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

func TestMetaBytes(t *testing.T) {
	m := &meta{Length: 3, ends: [2]int64{-2, 5}, outer: [2]int64{1, 0}, gapped: [2]int64{-1, 5}}
	m.Name, m.Type, m.Modified, m.Number, m.Value = []byte("s"), Type.Number, 77, 70, m
	m.Prefix = keyspace.ValuePrefix(kv.Slot(m.Name), m.Number)
	decode := func(b []byte) (*keyspace.Key, error) { return keyspace.Types{&Type}.DecodeKey(m.Name, b) }
	checkBytes(t, &m.Key, m.Append(nil), "0503004d4603030a0200010a", 1, decode)
	m.table = gapTable{{-1, 5}}
	checkBytes(t, &m.Key, m.Append(nil), "0504004d4603030a0200010a01010a", 1, decode)
}

func TestElementBytes(t *testing.T) {
	e := element{position: -1, gaps: [2]int64{0, 300}, value: []byte("a")}
	decode := func(b []byte) (element, error) { return decodeElement(e.position, b) }
	checkBytes(t, e, e.append(nil), "0100ac020161", 0, decode)
	e.pushedMS = 1000
	checkBytes(t, e, e.append(nil), "0200ac02e8070161", 0, decode)
}

// checkBytes checks that b, the encoding of v, is wantHex and decodes to v. It also checks that decode refuses each prefix of b,
// one more byte, and a newer version at b[versionAt]. A change of the bytes needs a new version.
func checkBytes[T any](t *testing.T, v T, b []byte, wantHex string, versionAt int, decode func([]byte) (T, error)) {
	t.Helper()
	if got := hex.EncodeToString(b); got != wantHex {
		t.Errorf("the bytes are %s, want %s", got, wantHex)
	}
	if got, err := decode(b); err != nil || !reflect.DeepEqual(got, v) {
		t.Errorf("%x is read as %+v, %v; want %+v", b, got, err, v)
	}
	newer := slices.Clone(b)
	newer[versionAt]++
	damaged := [][]byte{newer, append(slices.Clone(b), 0)}
	for n := range b {
		damaged = append(damaged, b[:n])
	}
	for _, d := range damaged {
		if _, err := decode(d); err == nil {
			t.Errorf("%x is read without an error", d)
		}
	}
}
