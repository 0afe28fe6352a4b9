package str

import (
	"encoding/hex"
	"reflect"
	"slices"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// TestMetaBytes pins the metadata of a string. A change of the bytes needs a new version.
func TestMetaBytes(t *testing.T) {
	const wantHex = "0203808080808080014d46ac02"
	m := &meta{keyspace.Key{ExpireAtMS: 1 << 41, Length: 300}}
	m.Name, m.Type, m.Modified, m.Number, m.Value = []byte("s"), Type.Number, 77, 70, m
	m.Prefix = keyspace.ValuePrefix(kv.Slot(m.Name), m.Number)
	decode := func(b []byte) (*keyspace.Key, error) { return keyspace.Types{&Type}.DecodeKey(m.Name, b) }
	b := m.Append(nil)
	if got := hex.EncodeToString(b); got != wantHex {
		t.Errorf("the bytes are %s, want %s", got, wantHex)
	}
	if got, err := decode(b); err != nil || !reflect.DeepEqual(got, &m.Key) {
		t.Errorf("%x is read as %+v, %v; want %+v", b, got, err, &m.Key)
	}
	newer := slices.Clone(b)
	newer[1]++ // the version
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
