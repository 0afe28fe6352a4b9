package groups

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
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
// Meanwhile the position stands still, and the parked entries up to it are delivered as usual. Each step lowers Ordering.Last, which
// thus tells whether work is left.

// rewindStep is the number of parked entries that one step drops.
const rewindStep = 500

// keepsParked reports whether some parked entries of g outlast a move to the ID to.
func keepsParked(tx *store.Tx, g *store.Group, to streamid.ID) bool {
	skipsNothing := !g.Delivered.Less(to)
	return tx.Level >= level.RewindsKeepParked && skipsNothing && g.HasParkedUpTo(to)
}

// rewindParked follows a move of g that keeps parked entries. It takes the first step.
func rewindParked(tx *store.Tx, h *store.Head, g *store.Group) error {
	g.Order.Turns = store.KeyTurns{}
	if !g.Rewinding() {
		return nil
	}
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return err
	}
	_, err = dropAhead(b)
	return err
}

// finishRewind takes further steps, with at most half of the entries that the call may examine.
func (o *orderedRead) finishRewind() error {
	limit := o.take.Limit
	for o.G.Rewinding() && o.goesOn() && limit.Examined < entries.MaxExamined/2 {
		o.examine(nil)
		dropped, err := dropAhead(o.BusyKeys)
		if err != nil {
			return err
		}
		limit.Examined += dropped
	}
	return nil
}

// dropAhead forgets the last parked entries after the position, and returns their number. The group must be rewinding.
func dropAhead(b store.BusyKeys) (int, error) {
	ids, err := lastAhead(b)
	if err != nil {
		return 0, err
	}
	b.H.LetGo(b.G.Delivered, b.Last)
	for _, id := range ids {
		k, err := b.OfParked(id)
		if err != nil {
			return 0, err
		}
		if err := b.Drop(k, id); err != nil {
			return 0, err
		}
	}
	bound := b.G.Delivered
	if len(ids) == rewindStep {
		bound = ids[len(ids)-1]
	}
	b.Last = streamid.Lesser(b.Last, bound)
	return len(ids), nil
}

// lastAhead returns up to rewindStep parked IDs after the position, the greatest first.
func lastAhead(b store.BusyKeys) (ids []streamid.ID, err error) {
	lo := append(slices.Clone(b.ParkedKey(b.G.Delivered)), 0)
	hi := append(slices.Clone(b.ParkedKey(b.Last)), 0)
	it, err := b.Tx.KV.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	for ok := it.Last(); ok && len(ids) < rewindStep; ok = it.Prev() {
		ids = append(ids, store.IDOfKey(it.Key()))
	}
	if err := keyspace.FirstError(it.Error(), it.Close()); err != nil {
		return nil, err
	}
	return ids, b.Tx.Step(2 * len(ids))
}
