package dump

import (
	"millrace/internal/base/level"
	"millrace/stream/internal/store"
	"millrace/stream/rdb"
)

// A copy of a stream has the counters of its losses, because an alert on missed entries must not end with an import.
// Payloads and exports have them from level.CopiesKeepCounts on.

// countsOf returns the counters of h for a copy.
func countsOf(tx *store.Tx, h *store.Head) (c rdb.Counts) {
	if tx.Level < level.CopiesKeepCounts {
		return c
	}
	if p := h.Policy; p != nil {
		c.Trimmed, c.TrimmedPending = p.Trimmed, p.TrimmedPending
	}
	c.Keyless = h.Keyless()
	return c
}

// groupCountsOf returns the counters of g for a copy.
func groupCountsOf(tx *store.Tx, h *store.Head, g *store.Group) rdb.GroupCounts {
	if tx.Level < level.CopiesKeepCounts {
		return rdb.GroupCounts{}
	}
	return rdb.GroupCounts{Missed: g.MissesNow(h).Missed, Keyless: g.Keyless()}
}

// SetCounts is the reverse of countsOf. A stream without a policy has no counts of trims.
func SetCounts(tx *store.Tx, h *store.Head, c rdb.Counts) {
	if p := h.Policy; p != nil {
		p.Trimmed, p.TrimmedPending = c.Trimmed, c.TrimmedPending
		tx.Dirty(h)
	}
	if h.IsPartition() {
		h.Part.Family.Keyless = c.Keyless
		tx.Dirty(h)
	}
}

// setGroupCounts is the reverse of groupCountsOf. h has its entries already, and g its position and its order.
func setGroupCounts(tx *store.Tx, h *store.Head, g *store.Group, c rdb.GroupCounts) {
	if c == (rdb.GroupCounts{}) && !tx.Mirroring { // a mirror's own trims may have counted
		return
	}
	g.Misses = g.MissesNow(h)
	g.Misses.Missed = c.Missed
	if g.Ordered() {
		g.Order.Keyless = c.Keyless
	}
	tx.ChangedGroup(h, g)
}
