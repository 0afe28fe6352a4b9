package fault

import (
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/raftlog"
)

// TestCutTail copies the directory of an open log, as after a crash, and cuts the copy. It must open, and lack records at its end.
func TestCutTail(t *testing.T) {
	const records = 50
	dir, clone := t.TempDir(), filepath.Join(t.TempDir(), "clone")
	db, err := raftlog.Open(filepath.Join(dir, "raftlog"), raftlog.Options{Segments: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for i := range uint64(records) {
		if err := db.Store(1).StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: make([]byte, 1000)}); err != nil {
			t.Fatal(err)
		}
	}
	rng := rand.New(rand.NewPCG(1, 1))
	ends := map[uint64]bool{}
	for range 8 {
		if err := copyDir(dir, clone); err != nil {
			t.Fatal(err)
		}
		lost, err := cutTail(clone, rng)
		if err != nil {
			t.Fatal(err)
		}
		cut, err := raftlog.OpenReadOnly(filepath.Join(clone, "raftlog"), raftlog.Options{})
		if err != nil {
			t.Fatalf("without %d bytes: %v", lost, err)
		}
		last, err := cut.Store(1).LastIndex()
		cut.Close()
		if err != nil || last >= records {
			t.Fatalf("without %d bytes, the log ends at %d of %d records: %v", lost, last, records, err)
		}
		ends[last] = true
	}
	if len(ends) < 3 {
		t.Errorf("the cut logs end only at %v", ends)
	}
}
