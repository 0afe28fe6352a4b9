package test

import (
	"millrace/internal/format/partition"
	"millrace/stream"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/store"
)

// CreatePartitioned creates the root and all partitions of l in one shard, and sets l.Number.
func CreatePartitioned(tx *stream.Tx, l *partition.Layout) error {
	root, err := partitions.CreateRoot(&tx.Tx, l)
	for p := 0; p < l.Len() && err == nil; p++ {
		_, err = partitions.CreatePartition(&tx.Tx, l, p, store.PhaseReady)
	}
	if err == nil {
		root.Part.Phase = store.PhaseReady
	}
	return err
}

// SetPart gives the root or partition at name a layout and a phase.
func SetPart(tx *stream.Tx, name []byte, l *partition.Layout, phase store.PartPhase) error {
	h, err := tx.Head(name)
	if err != nil {
		return err
	}
	h.Part.Phase = phase
	return partitions.SetLayout(&tx.Tx, h, l)
}
