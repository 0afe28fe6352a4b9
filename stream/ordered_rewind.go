package streams

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// A move backwards asks for entries again, and for none to be skipped. So an ordered group keeps its parked entries up to the new
// position. It has to forget those after it, because the position comes to them again, behind earlier entries of their keys. For
// example, the entries 1-0 to 5-0 have the same key:
//
//	command              position   pending   parked
//	XREADGROUP >         5-0        1-0       2-0 3-0 4-0 5-0
//	XGROUP SETID … 3-0   3-0        1-0       2-0 3-0
//
// There may be a million to forget. So XGROUP SETID drops only the last rewindStep of them, and the following reads drop the rest.
// Meanwhile the position stands still, and the parked entries up to it are delivered as usual. Each step lowers ordering.last, which
// thus tells whether work is left.

// rewindStep is the number of parked entries that one step drops.
const rewindStep = 500

// rewinding reports whether g may have parked entries after its position.
func (g *group) rewinding() bool { return g.parked() > 0 && g.delivered.Less(g.order.last) }

// hasParkedUpTo reports whether g has a parked entry that is not after id.
func (g *group) hasParkedUpTo(id ID) bool { return g.parked() > 0 && !id.Less(g.order.first) }

// keepsParked reports whether some parked entries of g outlast a move to the ID to.
func (tx *Tx) keepsParked(g *group, to ID) bool {
	skipsNothing := !g.delivered.Less(to)
	return tx.Level >= level.RewindsKeepParked && skipsNothing && g.hasParkedUpTo(to)
}

// rewindParked follows a move of g that keeps parked entries. It takes the first step.
func (tx *Tx) rewindParked(h *Head, g *group) error {
	g.order.turns = keyTurns{}
	if !g.rewinding() {
		return nil
	}
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return err
	}
	_, err = b.dropAhead()
	return err
}

// finishRewind takes further steps, with at most half of the entries that the call may examine.
func (o *orderedRead) finishRewind() error {
	limit := o.take.limit
	for o.g.rewinding() && o.goesOn() && limit.examined < maxExamined/2 {
		o.examine(nil)
		dropped, err := o.dropAhead()
		if err != nil {
			return err
		}
		limit.examined += dropped
	}
	return nil
}

// dropAhead forgets the last parked entries after the position, and returns their number. The group must be rewinding.
func (b busyKeys) dropAhead() (int, error) {
	ids, err := b.lastAhead()
	if err != nil {
		return 0, err
	}
	b.h.letGo(b.g.delivered, b.last)
	for _, id := range ids {
		k, err := b.ofParked(id)
		if err != nil {
			return 0, err
		}
		if err := b.drop(k, id); err != nil {
			return 0, err
		}
	}
	bound := b.g.delivered
	if len(ids) == rewindStep {
		bound = ids[len(ids)-1]
	}
	b.last = minID(b.last, bound)
	return len(ids), nil
}

// lastAhead returns up to rewindStep parked IDs after the position, the greatest first.
func (b busyKeys) lastAhead() (ids []ID, err error) {
	lo := append(slices.Clone(b.parkedKey(b.g.delivered)), 0)
	hi := append(slices.Clone(b.parkedKey(b.last)), 0)
	it, err := b.tx.KV.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	for ok := it.Last(); ok && len(ids) < rewindStep; ok = it.Prev() {
		ids = append(ids, idOfKey(it.Key()))
	}
	if err := keyspace.FirstError(it.Error(), it.Close()); err != nil {
		return nil, err
	}
	return ids, b.tx.Step(2 * len(ids))
}
