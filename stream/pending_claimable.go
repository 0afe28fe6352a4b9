package streams

import (
	"fmt"

	"millrace/internal/keyspace"
)

// XREADGROUP with CLAIM delivers pending entries in the order of claims. It skips those whose entries
// were deleted from the stream; as in Redis they stay pending. There may be a million of them before the
// first one that it can deliver, and every call would skip them again. So the group holds the place up to
// which an earlier call has skipped all.
//
// An ordered group drops them instead, because their keys would stay busy for ever.

// claimPlace is a place in the order of claims.
type claimPlace struct {
	due uint64 // pendingEntry.due
	id  ID     // because entries that were delivered together have the same due
}

func (a claimPlace) less(b claimPlace) bool {
	return a.due < b.due || a.due == b.due && a.id.Less(b.id)
}

// maxClaimSkips bounds the pending entries that one XREADGROUP with CLAIM skips. The next one goes on
// after them.
const maxClaimSkips = 20_000

// claimVisit is a walk over the entries that an XREADGROUP with CLAIM may deliver.
type claimVisit struct {
	tx    *Tx
	h     *Head
	g     *group
	from  claimPlace // no entry before it is visited
	next  claimPlace // the place that comes next, if the walk ended early
	skips *int       // number of entries that the walk may still skip
	visit func(id ID, raw []byte, p pendingEntry) (bool, error)

	entries *entryCursor
	run     run // the latest
}

// eachClaimable calls f on the pending entries of r.g whose place in the order of claims is below a due
// and whose entries exist, in that order, until f returns false or an error. It takes one from skips for
// each other one, and ends when skips is zero. It returns the place that comes next. In an ordered group, f also
// gets the deleted entries, with a nil raw.
func (tx *Tx) eachClaimable(r *groupRead, below uint64, skips *int, f func(id ID, raw []byte, p pendingEntry) (bool, error)) (next claimPlace, err error) {
	h, g := r.h, r.g
	v := claimVisit{tx: tx, h: h, g: g, from: claimPlace{g.minDue, g.minDueID}, next: claimPlace{due: below}, skips: skips, visit: f}
	if v.from.less(g.claimFrom) {
		v.from = g.claimFrom
	}
	if r.owned {
		v.from = maxPlace(v.from, claimPlace{due: claimOwned})
	}
	if g.pending == 0 || !v.from.less(v.next) {
		return v.from, nil
	}
	lo, hi := dueBounds(h, g, below)
	first := appendDueKey(nil, h.Prefix, g.gid, v.from.due, v.from.id)
	v.entries = tx.entryCursor(h)
	runs := tx.runCursor(h, g)
	err = tx.scanRuns(h, g, lo, hi, first, func(key, _ []byte) (bool, error) {
		start := idOfKey(key)
		record, err := runs.indexed(start)
		if err = keyspace.FirstError(err, v.run.decode(start, record)); err != nil {
			return false, err
		}
		return v.take()
	})
	if err = keyspace.FirstError(err, v.entries.close(), runs.close()); err != nil {
		return v.next, fmt.Errorf("entries to claim of group %q of %q: %w", g.name, h.Name, err)
	}
	return v.next, nil
}

// take visits the entries of the latest run.
func (v *claimVisit) take() (bool, error) {
	hidden := v.g.hides(v.run.pendingEntry)
	for _, id := range v.run.ids {
		at := claimPlace{v.run.due(), id}
		if at.less(v.from) {
			continue
		}
		if v.entries.exhausted() {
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
			if raw, exists, err = v.entries.get(id); err != nil {
				v.next = at // for a caller that ends at an absent cold block
				return false, err
			}
		}
		if !exists || v.tx.ended(v.h, raw) {
			if raw = nil; hidden || !v.g.ordered() {
				*v.skips--
				continue
			}
		}
		if more, err := v.visit(id, raw, v.run.pendingEntry); err != nil || !more {
			v.next = at
			return false, err
		}
	}
	return true, nil
}

// skippedTo notes that a call has skipped or moved all entries before next. Those that it has moved have a
// place at the present time.
func (tx *Tx) skippedTo(h *Head, g *group, next claimPlace) {
	if now := (claimPlace{due: claimableBelow(tx.NowMS, 1)}); now.less(next) {
		next = now
	}
	if next.due > 0 && g.claimFrom.less(next) {
		g.claimFrom = next
		tx.changedGroup(h, g)
	}
}

// printClaimFrom shows g.claimFrom in words; nothing if no call has skipped an entry.
func (g *group) printClaimFrom() string {
	if g.claimFrom.due == 0 {
		return ""
	}
	return fmt.Sprintf(" claimFrom=%#x,%v", g.claimFrom.due, g.claimFrom.id)
}
