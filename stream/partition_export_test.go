package stream

import (
	"math"

	"millrace/internal/format/partition"
	"millrace/kv"
)

// The phases of a root or a partition.
const (
	PhaseReady    = phaseReady
	PhaseChanging = phaseChanging
	PhaseClosed   = phaseClosed
	PhaseScaling  = phaseScaling
)

// inRecord calls f as a command of a record at nowMS.
func inRecord(s *State, b kv.Batch, nowMS int64, f func(tx *Tx) error) error {
	if _, _, err := s.Apply(b, nowMS, [][][]byte{{[]byte("_dbsize")}}); err != nil { // it prepares s.tx
		return err
	}
	s.tx.budget = math.MaxInt
	return f(&s.tx)
}

// CreatePartitioned creates the root and all partitions of l in one shard, and sets l.Number.
func CreatePartitioned(s *State, b kv.Batch, l *partition.Layout) error {
	return inRecord(s, b, 0, func(tx *Tx) error {
		root, err := tx.createRoot(l)
		for p := 0; p < l.Len() && err == nil; p++ {
			_, err = tx.createPartition(l, p, phaseReady)
		}
		if err == nil {
			root.part.phase = phaseReady
		}
		return err
	})
}

// SetPart gives the root or partition at name a layout and a phase.
func SetPart(s *State, b kv.Batch, nowMS int64, name []byte, l *partition.Layout, phase partPhase) error {
	return inRecord(s, b, nowMS, func(tx *Tx) error {
		h, err := tx.head(name)
		if err != nil {
			return err
		}
		h.part.phase = phase
		return tx.setLayout(h, l)
	})
}

// PartPhase is the type of the phases.
type PartPhase = partPhase
