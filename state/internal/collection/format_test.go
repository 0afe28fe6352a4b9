package collection

import (
	"encoding/hex"
	"reflect"
	"slices"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

func TestMetaBytes(t *testing.T) {
	least, greatest := appendScored(nil, -1, []byte("a")), appendScored(nil, 2.5, []byte("b"))
	for _, c := range []struct {
		typ *keyspace.DataType
		m   *meta
		hex string
	}{
		{&Hash, &meta{ExpireAtMS: 1 << 41, Length: 300, added: 400, large: true}, "0303808080808080014d46ac02900301"},
		{&Set, &meta{Length: 3, added: 4, integers: 2}, "0603004d4603040002"},
		{&Set, &meta{Length: 1, added: 1, large: true, longBytes: 70_000}, "0604004d4601010100f0a204"},
		{
			&SortedSet, &meta{Length: 2, added: 3, least: least, greatest: greatest, loose: 5},
			"0403004d460203000509400fffffffffffff6109c00400000000000062",
		},
		{
			&SortedSet, &meta{Length: 2, added: 3, least: least, greatest: greatest, counted: countedRanges{{sortable(0), sortable(4), 1}}},
			"0405004d460203000009400fffffffffffff6109c00400000000000062" + "00018000000000000000c01000000000000001",
		},
	} {
		t.Run(c.typ.Name, func(t *testing.T) {
			m := c.m
			m.Name, m.Type, m.Modified, m.Number, m.Value = []byte("s"), c.typ.Number, 77, 70, m
			m.Prefix = keyspace.ValuePrefix(kv.Slot(m.Name), m.Number)
			decode := func(b []byte) (*keyspace.Key, error) { return keyspace.Types{c.typ}.DecodeKey(m.Name, b) }
			checkBytes(t, &m.Key, m.Append(nil), c.hex, 1, decode)
		})
	}
}

func TestScoreBytes(t *testing.T) {
	checkBytes(t, 2.5, appendScore(nil, 2.5), "01c004000000000000", 0, decodeScore)
}

func TestLongScoreBytes(t *testing.T) {
	checkBytes(t, 300, appendLongScore(nil, 2.5, 300), "02c004000000000000ac02", 0, func(b []byte) (uint64, error) { return decodeNumber(kindMember, b) })
}

func FuzzBucket(f *testing.F) {
	f.Add([]byte{1, 7, 0xac, 2})
	f.Fuzz(func(t *testing.T, record []byte) {
		_, _, _ = decodeChunk(record, 1)
		b, err := decodeBucket(record)
		if again, _ := decodeBucket(b.append(nil)); err == nil && !slices.Equal(again, b) {
			t.Errorf("%v is read back as %v", b, again)
		}
	})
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
	newer[versionAt] += 2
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
