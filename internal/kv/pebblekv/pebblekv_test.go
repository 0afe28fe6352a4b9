package pebblekv

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A batch that makeRoom has moved keeps its index and its range deletions, and is committed whole.
func TestLargeBatch(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	must(err)
	defer db.Close()
	b := NewBatch(db.NewIndexedBatch())
	value := func(i byte) []byte { return bytes.Repeat([]byte{i}, largeBatch/2) }
	for i := range byte(6) {
		must(b.Set([]byte{i}, value(i)))
		if i == 1 {
			must(b.DeleteRange([]byte{0}, []byte{1}))
		}
	}
	check := func(r pebble.Reader) {
		t.Helper()
		for i := range byte(6) {
			got, closer, err := r.Get([]byte{i})
			if found := err == nil && bytes.Equal(got, value(i)); found != (i > 0) {
				t.Errorf("key %d has %d bytes: %v", i, len(got), err)
			}
			if err == nil {
				must(closer.Close())
			}
		}
	}
	check(b.B)
	must(b.B.Commit(pebble.NoSync))
	check(db)
}
