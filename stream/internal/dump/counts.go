package dump

import (
	"millrace/internal/base/level"
	"millrace/stream/internal/groups"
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

// SetCounts gives h the counters of a copy. A stream without a policy has no counts of trims.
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

// RestoreCounts gives h the numbers of s that do not follow from its entries, options and items.
func RestoreCounts(tx *store.Tx, h *store.Head, s *rdb.Stream) {
	h.Fence = s.Fence
	SetCounts(tx, h, s.Counts)
	if s.IDMP != nil {
		h.IDMP.Added, h.IDMP.Duplicates = s.IDMP.Added, s.IDMP.Duplicates
	}
	tx.Dirty(h)
}

// RestoreGroupCounts is RestoreCounts for a group.
func RestoreGroupCounts(tx *store.Tx, h *store.Head, g *store.Group, from *rdb.Group) {
	if p := g.Retry; p != nil {
		counts, _, _ := groups.RestoredPolicy(from) // the caller has checked it
		p.Redeliveries, p.DeadLetters, p.DeadRun = counts.Redeliveries, counts.DeadLetters, counts.DeadRun
	}
	setGroupCounts(tx, h, g, from.Counts)
	tx.ChangedGroup(h, g)
}
