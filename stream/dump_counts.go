package streams

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/stream/rdb"
)

// A copy of a stream has the counters of its losses, because an alert on missed entries must not end with an import.
// Payloads and exports have them from level.CopiesKeepCounts on.

// countsOf returns the counters of h for a copy.
func (tx *Tx) countsOf(h *Head) (c rdb.Counts) {
	if tx.Level < level.CopiesKeepCounts {
		return c
	}
	if p := h.policy; p != nil {
		c.Trimmed, c.TrimmedPending = p.trimmed, p.trimmedPending
	}
	c.Keyless = h.keyless()
	return c
}

// groupCountsOf returns the counters of g for a copy.
func (tx *Tx) groupCountsOf(h *Head, g *group) rdb.GroupCounts {
	if tx.Level < level.CopiesKeepCounts {
		return rdb.GroupCounts{}
	}
	return rdb.GroupCounts{Missed: g.missesNow(h).missed, Keyless: g.keyless()}
}

// setCounts is the reverse of countsOf. A stream without a policy has no counts of trims.
func (tx *Tx) setCounts(h *Head, c rdb.Counts) {
	if p := h.policy; p != nil {
		p.trimmed, p.trimmedPending = c.Trimmed, c.TrimmedPending
		tx.dirty(h)
	}
	if h.isPartition() {
		h.part.family.keyless = c.Keyless
		tx.dirty(h)
	}
}

// setGroupCounts is the reverse of groupCountsOf. h has its entries already, and g its position and its order.
func (tx *Tx) setGroupCounts(h *Head, g *group, c rdb.GroupCounts) {
	if c == (rdb.GroupCounts{}) && !tx.mirroring { // a mirror's own trims may have counted
		return
	}
	g.misses = g.missesNow(h)
	g.misses.missed = c.Missed
	if g.ordered() {
		g.order.keyless = c.Keyless
	}
	tx.changedGroup(h, g)
}

// HasCounts reports whether s has counters that a cluster below level.CopiesKeepCounts refuses.
func HasCounts(s *rdb.Stream) bool {
	return s.Counts != rdb.Counts{} || slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Counts != rdb.GroupCounts{} })
}
