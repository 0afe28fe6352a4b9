package statetest

import (
	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv/pebblekv"
	"millrace/resp"
)

// LazyRig is a rig that applies writes to one batch until Commit is called.
type LazyRig struct {
	*Rig
	batch *pebble.Batch
}

// Close drops the open batch and closes the rig.
func (r *LazyRig) Close() {
	if r.batch != nil {
		r.batch.Close()
	}
	r.Rig.Close()
}

// Run applies a command to the open batch, without checking its arguments first.
func (r *LazyRig) Run(argv [][]byte) resp.Value {
	if r.batch == nil {
		r.batch = r.DB.NewIndexedBatch()
	}
	v, _, err := r.State.Apply(pebblekv.NewBatch(r.batch), r.NowMS, [][][]byte{argv})
	if err != nil {
		r.T.Fatalf("%s: %v", argv, err)
	}
	return v[0]
}

// Commit flushes and commits the open batch, if there is one.
func (r *LazyRig) Commit() {
	if r.batch == nil {
		return
	}
	err := r.State.Flush(pebblekv.NewBatch(r.batch))
	if err == nil {
		err = r.batch.Commit(pebble.NoSync)
	}
	if err != nil {
		r.T.Fatalf("commit: %v", err)
	}
	r.batch = nil
	r.Committed()
}
