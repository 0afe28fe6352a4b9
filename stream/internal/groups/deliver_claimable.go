package groups

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// XREADGROUP with CLAIM delivers pending entries in the order of claims. It skips those whose entries
// were deleted from the stream; as in Redis they stay pending. There may be a million of them before the
// first one that it can deliver, and every call would skip them again. So the group holds the place up to
// which an earlier call has skipped all.
//
// An ordered group drops them instead, because their keys would stay busy for ever.

// claimVisit is a walk over the entries that an XREADGROUP with CLAIM may deliver.
type claimVisit struct {
	tx    *store.Tx
	h     *store.Head
	g     *store.Group
	from  store.ClaimPlace // no entry before it is visited
	next  store.ClaimPlace // the place that comes next, if the walk ended early
	skips *int             // number of entries that the walk may still skip
	visit func(id streamid.ID, raw []byte, p store.PendingEntry) (bool, error)

	entries *store.EntryCursor
	run     store.Run // the latest
}

// eachClaimable calls f on the pending entries of r.G whose place in the order of claims is below a due
// and whose entries exist, in that order, until f returns false or an error. It takes one from skips for
// each other one, and ends when skips is zero. It returns the place that comes next. In an ordered group, f also
// gets the deleted entries, with a nil raw.
func eachClaimable(tx *store.Tx, r *StreamRead, below uint64, skips *int, f func(id streamid.ID, raw []byte, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	h, g := r.H, r.G
	v := claimVisit{tx: tx, h: h, g: g, from: store.ClaimPlace{Due: g.MinDue, ID: g.MinDueID}, next: store.ClaimPlace{Due: below}, skips: skips, visit: f}
	if v.from.Less(g.ClaimFrom) {
		v.from = g.ClaimFrom
	}
	if r.Owned {
		v.from = store.MaxPlace(v.from, store.ClaimPlace{Due: store.OwnedPlaces})
	}
	if g.Pending == 0 || !v.from.Less(v.next) {
		return v.from, nil
	}
	lo, hi := store.DueBounds(h, g, below)
	first := store.AppendDueKey(nil, h.Prefix, g.GID, v.from.Due, v.from.ID)
	v.entries = tx.EntryCursor(h)
	runs := tx.RunCursor(h, g)
	err = tx.ScanRuns(h, g, lo, hi, first, func(key, _ []byte) (bool, error) {
		start := store.IDOfKey(key)
		record, err := runs.Indexed(start)
		if err = keyspace.FirstError(err, v.run.Decode(start, record)); err != nil {
			return false, err
		}
		return v.take()
	})
	if err = keyspace.FirstError(err, v.entries.Close(), runs.Close()); err != nil {
		return v.next, fmt.Errorf("entries to claim of group %q of %q: %w", g.Name, h.Name, err)
	}
	return v.next, nil
}

// take visits the entries of the latest run.
func (v *claimVisit) take() (bool, error) {
	hidden := v.g.Hides(v.run.PendingEntry)
	for _, id := range v.run.IDs {
		at := store.ClaimPlace{Due: v.run.Due(), ID: id}
		if at.Less(v.from) {
			continue
		}
		if v.entries.Exhausted() {
			*v.skips = 0
		}
		if *v.skips == 0 {
			v.next = at
			return false, nil
		}
		if err := v.tx.Step(1); err != nil {
			return false, err
		}
		var raw []byte
		exists := false
		if !hidden {
			var err error
			if raw, exists, err = v.entries.Get(id); err != nil {
				v.next = at // for a caller that ends at an absent cold block
				return false, err
			}
		}
		if !exists || v.tx.Ended(v.h, raw) {
			if raw = nil; hidden || !v.g.Ordered() {
				*v.skips--
				continue
			}
		}
		if more, err := v.visit(id, raw, v.run.PendingEntry); err != nil || !more {
			v.next = at
			return false, err
		}
	}
	return true, nil
}

// noteSkippedTo notes that a call has skipped or moved all entries before next. Those that it has moved have a
// place at the present time.
func noteSkippedTo(tx *store.Tx, h *store.Head, g *store.Group, next store.ClaimPlace) {
	if now := (store.ClaimPlace{Due: store.ClaimableBelow(tx.NowMS, 1)}); now.Less(next) {
		next = now
	}
	if next.Due > 0 && g.ClaimFrom.Less(next) {
		g.ClaimFrom = next
		tx.ChangedGroup(h, g)
	}
}
