package streams

import "millrace/internal/format/partition"

// The phases of a root or a partition.
const (
	PhaseReady    = phaseReady
	PhaseChanging = phaseChanging
	PhaseClosed   = phaseClosed
	PhaseScaling  = phaseScaling
)

// CreatePartitioned creates the root and all partitions of l in one shard, and sets l.Number.
func CreatePartitioned(tx *TopTx, l *partition.Layout) error {
	root, err := tx.createRoot(l)
	for p := 0; p < l.Len() && err == nil; p++ {
		_, err = tx.createPartition(l, p, phaseReady)
	}
	if err == nil {
		root.part.phase = phaseReady
	}
	return err
}

// SetPart gives the root or partition at name a layout and a phase.
func SetPart(tx *TopTx, name []byte, l *partition.Layout, phase partPhase) error {
	h, err := tx.head(name)
	if err != nil {
		return err
	}
	h.part.phase = phase
	return tx.setLayout(h, l)
}

// PartPhase is the type of the phases.
type PartPhase = partPhase
