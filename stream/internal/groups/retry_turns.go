package groups

import (
	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// The order of claims sorts the pending entries of a group by their turns. So the retries that are due lie in one range of it, and the
// spent entries in another. The policy remembers where each range begins, so that a walk skips what earlier walks have removed.

// eachReady is eachTurn for the entries that are to be delivered again now.
func eachReady(tx *store.Tx, h *store.Head, g *store.Group, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	return eachTurn(tx, h, g, g.Retry.From, store.ClaimPlace{Due: readyBelow(tx.NowMS)}, f)
}

// readyBelow returns the place below which all entries with a turn are to be delivered again at nowMS.
func readyBelow(nowMS int64) uint64 { return store.TurnPlaces | uint64(nowMS+1) }

// readyFrom notes that no entry before next is to be delivered again.
func readyFrom(tx *store.Tx, h *store.Head, g *store.Group, next store.ClaimPlace) {
	if g.Retry.From.Less(next) && g.Pending > 0 {
		if g.Retry.From = next; !next.Less(g.Local.Retry) {
			g.Local.Retry = store.ClaimPlace{}
		}
		tx.ChangedGroup(h, g)
	}
}

// eachSpent is eachTurn for the entries that are spent.
func eachSpent(tx *store.Tx, h *store.Head, g *store.Group, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	return eachTurn(tx, h, g, g.Retry.FinalFrom, spentBelow(tx.NowMS), f)
}

// spentBelow returns the place after the entries that are spent at nowMS.
func spentBelow(nowMS int64) store.ClaimPlace {
	return store.ClaimPlace{Due: store.FinalPlaces | uint64(nowMS+1)}
}

// eachTurn calls f on the pending entries of g between two places, in the order of their turns, until f
// returns false or an error. It returns a place before which there is no such entry, as long as f leaves only entries of which it
// returned false.
func eachTurn(tx *store.Tx, h *store.Head, g *store.Group, from, below store.ClaimPlace, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	return eachTurnBut(tx, h, g, turnRange{from, below}, skippedRuns{}, f)
}

// turnRange is the turns from one place on, and below another.
type turnRange struct{ from, below store.ClaimPlace }

// skippedRuns names the runs that a walk leaves out without reading them.
type skippedRuns struct {
	before streamid.ID // they start before it
	left   *int        // how many more it may leave out; it ends at the next one
}

// eachTurnBut is eachTurn without some runs.
func eachTurnBut(tx *store.Tx, h *store.Head, g *store.Group, within turnRange, skip skippedRuns, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	from, below := within.from, within.below
	if !from.Less(below) {
		return from, nil
	}
	next = below
	lo := store.AppendDueKey(nil, h.Prefix, g.GID, from.Due, from.ID)
	hi := store.AppendDueKey(nil, h.Prefix, g.GID, below.Due, streamid.ID{})
	runs, r := tx.RunCursor(h, g), store.Run{}
	err = tx.ScanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		start := store.IDOfKey(key)
		if start.Less(skip.before) {
			if *skip.left <= 0 {
				next = store.ClaimPlace{Due: store.DueOfKey(key), ID: start}
				return false, nil
			}
			*skip.left--
			return true, tx.Step(1)
		}
		record, err := runs.Indexed(start)
		if err = keyspace.FirstError(err, r.Decode(start, record)); err != nil || g.Hides(r.PendingEntry) {
			return err == nil, err
		}
		for _, id := range r.IDs {
			if err := tx.Step(1); err != nil {
				return false, err
			}
			if more, err := f(id, r.PendingEntry); err != nil || !more {
				next = store.ClaimPlace{Due: r.Due(), ID: start}
				return false, err
			}
		}
		return true, nil
	})
	return next, keyspace.FirstError(err, runs.Close())
}
