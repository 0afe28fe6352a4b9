package retention

import (
	"cmp"

	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A cap knows nothing of jobs, so it would delete one that waits for its retry. Therefore a trim without ACKED spares:
//
//   - The pending entries of a group with retries. They come again, or become dead letters.
//   - The parked and pending entries of an ordered group, if the trim is careful: its MINID is at most the successor of the group's
//     position. In Redis, all entries before such a MINID would have been delivered before the one at the position.
//
// The trim goes on behind a spared entry, and takes no newer one in its place. For example, 1-0 waits for its retry:
//
//	command                   entries           spared
//	XADD s MAXLEN 2 3-0 …     1-0 2-0 3-0       1-0
//	XADD s MAXLEN 2 4-0 …     1-0 3-0 4-0       1-0
//	XACK s g 1-0              1-0 3-0 4-0       1-0, and let go
//	XADD s MAXLEN 2 5-0 …     4-0 5-0
//
// A stream may have thousands of groups, so most trims must not look at them. The head has a lower bound of the entries that groups
// hold (store.SparedHead). Up to there, dropStart deletes whole chunks. A trim that reaches the bound computes it anew, and if it has
// really come to an entry that it must spare, a sparingTrim goes on entry by entry. While entries are spared, each trim begins where
// the last one has ended, and returns only to those that a group has let go. groups/evict.go bounds the spared entries, and
// trim_behind.go deletes the entries behind them that no group holds.
//
// A cold block with such an entry stays whole. A sparingTrim never goes into a cold block.

// trimAround alternates between the two ways to trim, until t is done or has reached its bound of work.
func trimAround(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (deleted uint64, err error) {
	bound := t.Worked + cmp.Or(t.Work, t.StepWork, tx.State.TrimBound, protocol.MaxTrimChunks)
	for step := *t; ; {
		n, again, err := trimStretch(tx, h, &step)
		deleted += n
		t.Worked = step.Worked
		t.Stopped = step.Stopped
		if err != nil || !again || t.Stopped || trimsNothing(t, h) {
			return deleted, err
		}
		if step, again = restAfter(*t, deleted, tx.Settings().ChunkMaxEntries); !again {
			return deleted, nil
		}
		if t.Worked >= bound {
			t.Stopped = true
			return deleted, nil
		}
	}
}

// trimStretch trims in one of the two ways. again means that the other way may get further.
func trimStretch(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (n uint64, again bool, err error) {
	if h.Spared.Count > 0 {
		return trimSparing(tx, h, t)
	}
	front, err := tx.FrontChunk(h)
	if err != nil {
		return 0, false, err
	}
	least := h.First // the trim deletes the entries up to it, or none
	if t.ChunksOnly() || t.BlocksOnly() && h.IsCold(front.First) {
		if !takesWholeChunk(t, &front, h.Length) {
			return 0, false, nil
		}
		least = front.Last
	}
	barrier := h.Spared.RetryFrom
	mayBeCareful := t.CarefulID() != streamid.Max && h.Spared.HeldFrom.Less(t.MinID)
	if !least.Less(barrier) || mayBeCareful {
		if barrier, err = findHeld(tx, h, t, h.First); err != nil {
			return 0, false, err
		}
	}
	if !least.Less(barrier) && barrier != streamid.Max {
		return trimSparing(tx, h, t)
	}
	if barrier != streamid.Max {
		t.Until = streamid.Lesser(cmp.Or(t.Until, streamid.Max), barrier)
	}
	before := store.Span{From: h.First, To: h.LastEntry}
	if n, err = dropCounted(tx, h, t); err != nil || n == 0 {
		return n, false, err
	}
	if t.Refs == protocol.KeepRef { // DELREF has counted the entries that it took from the groups
		err = countTaken(tx, h, t, before, n)
	}
	return n, barrier != streamid.Max, err
}

// isCarefulFor reports whether t spares the entries that the order of g has held back.
func isCarefulFor(t *protocol.TrimArgs, g *store.Group) bool {
	id := t.CarefulID()
	return g.Ordered() && id != streamid.Max && !streamid.Following(g.Delivered).Less(id)
}

// findHeld makes the bounds of the held entries of h exact, for the entries from an ID on. It returns the first of
// these that t must look at, or streamid.Max.
func findHeld(tx *store.Tx, h *store.Head, t *protocol.TrimArgs, from streamid.ID) (barrier streamid.ID, err error) {
	groups, err := visitGroups(tx, h, t)
	if err != nil {
		return streamid.ID{}, err
	}
	held, retried, barrier := streamid.Max, streamid.Max, streamid.Max
	for _, g := range groups {
		isCareful := isCarefulFor(t, g)
		hasUnfiltered, err := mayHaveUnfiltered(tx, h, g)
		if err != nil {
			return streamid.ID{}, err
		}
		stopsTrims := g.Retry.On() || hasUnfiltered
		to := held // a later entry of g changes no result
		switch {
		case stopsTrims:
			to = retried
		case isCareful:
			to = barrier
		}
		pending, parked, err := firstHeld(tx, h, g, store.Span{From: from, To: to})
		if err != nil {
			return streamid.ID{}, err
		}
		held = streamid.Lesser(held, streamid.Lesser(pending, parked))
		if stopsTrims {
			retried = streamid.Lesser(retried, pending)
			barrier = streamid.Lesser(barrier, pending)
		}
		if isCareful {
			barrier = streamid.Lesser(barrier, streamid.Lesser(pending, parked))
		}
	}
	h.Spared.HeldFrom = held
	h.Spared.RetryFrom = retried
	tx.Dirty(h)
	return barrier, nil
}

// visitGroups is ListGroups for the trim t, and counts the work.
func visitGroups(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) ([]*store.Group, error) {
	groups, err := tx.ListGroups(h)
	if err != nil {
		return nil, err
	}
	t.Worked += len(groups) / GroupsUnit
	return groups, tx.Step(len(groups) / GroupsUnit)
}

// countTaken follows a trim with KEEPREF that has deleted the first n entries within before. The groups have missed those that were
// pending or parked.
func countTaken(tx *store.Tx, h *store.Head, t *protocol.TrimArgs, before store.Span, n uint64) error {
	if err := tx.Settle(h); err != nil {
		return err
	}
	taken := store.Span{From: streamid.Greater(before.From, h.Spared.HeldFrom), To: before.To}
	if h.Length > 0 {
		taken.To, _ = h.First.Pred() // no entry has the ID 0-0
	}
	if taken.To.Less(taken.From) {
		return nil
	}
	groups, err := visitGroups(tx, h, t)
	if err != nil {
		return err
	}
	if err := missHeld(tx, h, groups, taken, n); err != nil {
		return err
	}
	_, err = findHeld(tx, h, t, streamid.Following(taken.To))
	return err
}

// LimitCareful follows a move of g. After a move backwards, fewer MINIDs are careful for it.
func LimitCareful(tx *store.Tx, h *store.Head, g *store.Group) {
	if upTo := streamid.Following(g.Delivered); g.Ordered() && upTo.Less(h.Spared.CarefulUpTo) {
		h.Spared.CarefulUpTo = upTo
		tx.Dirty(h)
	}
}

// ForgetSpared makes the next trim begin at the first entry of h again. It precedes changes that the zone cannot follow: cold
// blocks that may lie across its end, IDs that become free again, and trims that drop whole chunks without a look at it.
func ForgetSpared(tx *store.Tx, h *store.Head) error {
	if h.Spared.None() {
		return nil
	}
	if h.Spared.Count > 0 {
		groups, err := tx.ListGroups(h)
		if err != nil {
			return err
		}
		if err := tx.Step(len(groups)); err != nil {
			return err
		}
		for _, g := range groups {
			countUnspared(tx, h, g)
		}
	}
	h.Spared = store.SparedHead{}
	tx.Dirty(h)
	return nil
}

const (
	// maxSpared and maxSparedBytes bound the spared entries in the shard.
	maxSpared      = 10_000
	maxSparedBytes = 64 << 20
	// maxSparedCold bounds the entries in spared cold blocks. One job can keep thousands of them, but they take no room on the disk.
	maxSparedCold = 10_000_000
)

// ExcessSpared reports whether h spares too many entries, and returns a lower bound of those that have to go first.
func ExcessSpared(h *store.Head) (from streamid.ID, isOver bool) {
	s := &h.Spared
	count, size, coldCount := s.Count, s.Bytes, uint64(0)
	if h.HasCold() {
		coldCount = min(count, h.Tier.Entries)
		count -= coldCount
		size -= min(size, h.Tier.Bytes)
	}
	most := uint64(maxSpared)
	if !s.CarefulUpTo.IsZero() { // a careful trim is no cap, and must lose nothing that a group may park
		most += store.MaxParked * h.GroupCount
		size = 0
	}
	if count > most || count > 0 && size > maxSparedBytes {
		return h.HotFrom(), true
	}
	return h.First, coldCount > maxSparedCold
}
