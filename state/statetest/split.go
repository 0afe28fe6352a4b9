package statetest

import (
	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv/pebblekv"
	"millrace/state"
)

// Shard is a shard with a run of slots in the database of a rig.
type Shard struct {
	*Rig
	First, Last uint16
}

// Split divides h before slot at, as a record of its own.
func (h Shard) Split(at uint16) (left, right Shard) {
	h.T.Helper()
	if !h.State.MaySplit(at) {
		h.T.Fatalf("slots %d to %d cannot be split at %d", h.First, h.Last, at)
	}
	b := h.DB.NewIndexedBatch()
	defer b.Close()
	if err := h.State.Split(pebblekv.NewBatch(b), at); err != nil {
		h.T.Fatal(err)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		h.T.Fatal(err)
	}
	heir := func(first, last uint16) Shard {
		return Shard{&Rig{T: h.T, DB: h.DB, State: state.New(first, last), NowMS: h.NowMS}, first, last}
	}
	return heir(h.First, at-1), heir(at, h.Last)
}

// Check fails the test if the records of the shard disagree.
func (h Shard) Check() {
	h.T.Helper()
	if err := state.Check(h.Reader(), h.First, h.Last); err != nil {
		h.T.Fatalf("slots %d to %d: %v", h.First, h.Last, err)
	}
}
