package streams

import "millrace/internal/base/level"

// A group also misses a pending or parked entry that a limit takes: a trim, or the entry's deadline. missesNow cannot derive that,
// so the command that deletes the entry counts it at once, from level.LossesAreCounted on. An XACK that comes later does not
// take that back.
//
// For missesNow, an entry is trimmed when a trim passes it, even if the trim spares it (retention_trim_spare.go). That is wrong
// only for a group that has yet to read the entry. Such a group is corrected when the entry is spared, and again when it is deleted.

// deletionCause says why a finder deletes entries.
type deletionCause uint8

const (
	byClient     deletionCause = iota // it has named them, so no group misses them
	byLimit                           // a trim or a deadline
	byCompaction                      // the groups get a newer entry in its place
)

// countLost counts that g loses n entries now. It does not count as a move of the group.
func (tx *Tx) countLost(h *Head, g *group, n uint64) {
	if n == 0 || tx.Level < level.LossesAreCounted {
		return
	}
	if !g.misses.kept {
		g.misses = g.firstMisses(h)
	}
	g.misses.missed += n
	g.misses.lostMS = uint64(tx.NowMS)
	tx.changedGroup(h, g)
}

// missPending counts that f deletes the pending entry id of g, whose record is e.
func (f *finder) missPending(g *group, id ID, e pendingEntry) {
	switch {
	case f.cause == byLimit:
		f.tx.missHeldEntry(f.h, g, id)
	case f.cause == byCompaction && g.awaitsRetry(e, f.tx.NowMS): // also after a move backwards, because it is no loss as an unread entry
		f.tx.countLost(f.h, g, 1)
	}
}

// awaitsRetry reports whether a delivery of the pending entry e has failed. Only then is it a loss if compaction replaces the entry,
// which it often does while a worker has it.
func (g *group) awaitsRetry(e pendingEntry, nowMS int64) bool {
	if e.state == turnUnfiltered { // it was never delivered
		return false
	}
	hasTimeout := g.retry.on() && g.retry.ackTimeoutMS > 0
	timedOut := hasTimeout && e.time+g.retry.ackTimeoutMS <= uint64(nowMS)
	return e.cid == 0 || timedOut
}

// missHeldEntry counts that g loses its pending or parked entry id. After a move backwards, the entry may count as unread instead.
func (tx *Tx) missHeldEntry(h *Head, g *group, id ID) {
	if !g.delivered.Less(id) {
		tx.countLost(h, g, 1)
	}
}

// missParked counts that f deletes the parked entry id of g.
func (f *finder) missParked(g *group, id ID) {
	switch {
	case f.cause != byLimit:
	case f.tx.Level < level.LossesAreCounted:
		f.tx.addMissed(f.h, g, 1)
	default:
		f.tx.missHeldEntry(f.h, g, id)
	}
}

// dropGone removes the pending entry id from g, because the entry was deleted or its time is over. In the second case,
// _DUE has yet to delete it, and would not find it in g.
func (tx *Tx) dropGone(h *Head, g *group, id ID) error {
	if tx.Level >= level.LossesAreCounted && h.ends.count > 0 {
		raw, exists, err := tx.getEntry(h, id)
		if err != nil {
			return err
		}
		if exists && tx.ended(h, raw) {
			tx.missHeldEntry(h, g, id)
		}
	}
	return tx.dropPending(h, g, id)
}

// missEnded reports whether the time of the entry with the record raw is over. Then g passes over it, and has missed it.
func (tx *Tx) missEnded(h *Head, g *group, raw []byte) bool {
	ended := h.ends.over(raw, tx.NowMS)
	if ended {
		tx.countLost(h, g, 1)
	}
	return ended
}

// maxCountedHeld bounds the runs and parked IDs that missHeld reads.
const maxCountedHeld = maxTrimWork / 2

// missHeld counts that the groups lose their pending and parked entries within ids, where a trim deletes n entries. If that takes too
// long, it assumes that a group loses all that it holds.
func (tx *Tx) missHeld(h *Head, groups []*group, ids span, n uint64) error {
	left := maxCountedHeld
	for _, g := range groups {
		read := span{ids.from, minID(ids.to, g.delivered)}
		pending, err := tx.countPendingWithin(h, g, read, &left)
		if err != nil {
			return err
		}
		parked, err := tx.countParkedWithin(h, g, read, &left)
		if err != nil {
			return err
		}
		tx.countLost(h, g, min(pending+parked, n))
	}
	return tx.Step(maxCountedHeld - left)
}

// countPendingWithin returns the number of pending entries of g within ids. It takes one from left for each run, and returns the number
// of all if that is not enough.
func (tx *Tx) countPendingWithin(h *Head, g *group, ids span, left *int) (n uint64, err error) {
	bounds := span{g.minPending, g.maxPending}
	switch {
	case g.pending == 0 || !ids.meets(bounds):
		return 0, nil
	case ids.covers(bounds):
		return g.pending, nil
	}
	var r run
	lo, hi := pendingBounds(h, g)
	err = tx.scanRuns(h, g, lo, hi, appendPendingKey(nil, h.Prefix, g.gid, ids.from), func(key, record []byte) (bool, error) {
		start := idOfKey(key)
		if ids.to.Less(start) {
			return false, nil
		}
		if *left--; *left < 0 {
			n = g.pending
			return false, nil
		}
		if err := r.decode(start, record); err != nil {
			return false, err
		}
		if !g.hides(r.pendingEntry) {
			first, _ := r.find(ids.from)
			end, _ := r.find(following(ids.to))
			n += uint64(end - first)
		}
		return true, nil
	})
	return n, err
}

// countParkedWithin is countPendingWithin for the parked entries.
func (tx *Tx) countParkedWithin(h *Head, g *group, ids span, left *int) (n uint64, err error) {
	if g.parked() > 0 && ids.covers(span{g.order.first, g.order.last}) {
		return g.parked(), nil
	}
	err = tx.eachParkedWithin(h, g, ids, func(ID) bool {
		n++
		if *left--; *left < 0 {
			n = g.parked()
		}
		return *left >= 0
	})
	return n, err
}

// countSpared precedes the sparing of n entries that end with last. The zone must end right before them.
func (f *finder) countSpared(last ID, n uint64) {
	for _, g := range f.holders.all {
		if g.delivered.Less(last) || !g.misses.kept {
			g.misses = g.missesNow(f.h)
			g.misses.seen.trimmed += n
			g.misses.behind -= min(n, g.misses.behind)
			f.tx.changedGroup(f.h, g)
		}
	}
	f.h.removed.trimmed += n
}

// missSpared counts the deletion of the n spared entries within ids, for the groups that have not read them. If the position is
// inside a cold block, the number is not known.
func (f *finder) missSpared(ids span, n uint64) {
	for _, g := range f.holders.all {
		switch {
		case g.delivered.Less(ids.from):
			f.tx.countLost(f.h, g, n)
		case g.delivered.Less(ids.to):
			f.tx.countLost(f.h, g, 1)
		}
	}
}

// countUnspared prepares g for a head in which the spared entries are ordinary ones again.
func (tx *Tx) countUnspared(h *Head, g *group) {
	if g.delivered.Less(h.First) {
		return
	}
	g.misses = g.missesNow(h)
	g.misses.behind = min(g.misses.behind+h.spared.count, unknownBehind)
	if h.tombstoneFrom(g.delivered) { // nothing else will tell of the gaps ahead
		g.entriesRead = unknownRead
	}
	tx.changedGroup(h, g)
}

// countDeletion precedes the deletion of the entry id by a deadline or by compaction. It keeps the counts exact that missesNow could
// not derive afterwards, because it does not know on which side of a position the deleted entries were.
func (f *finder) countDeletion(id ID) {
	tx, h := f.tx, f.h
	for _, g := range f.holders.all {
		isUnread := g.delivered.Less(id)
		hadUnread := g.delivered.Less(h.MaxDeleted)
		if isUnread != hadUnread {
			g.misses = g.missesNow(h)
			if !isUnread && !h.spared.has(id) {
				g.misses.behind -= min(1, g.misses.behind)
			}
			tx.changedGroup(h, g)
		}
		if isUnread && f.cause == byLimit {
			tx.countLost(h, g, 1)
		}
	}
}
