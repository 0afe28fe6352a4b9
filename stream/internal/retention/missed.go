package retention

import (
	"millrace/internal/base/level"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A group misses the unread entries that leave its stream, and Group.MissesNow derives their number (store/group_missed.go).
//
// A group also misses a pending or parked entry that a limit takes: a trim, or the entry's deadline. MissesNow cannot derive that,
// so the command that deletes the entry counts it at once, from level.LossesAreCounted on. An XACK that comes later does not
// take that back.
//
// For MissesNow, an entry is trimmed when a trim passes it, even if the trim spares it (trim_spare.go). That is wrong
// only for a group that has yet to read the entry. Such a group is corrected when the entry is spared, and again when it is deleted.

// deletionCause says why a finder deletes entries.
type deletionCause uint8

// The causes of a deletion.
const (
	byClient     deletionCause = iota // it has named them, so no group misses them
	ByLimit                           // a trim or a deadline
	byCompaction                      // the groups get a newer entry in its place
)

// CountLost counts that g loses n entries now. It does not count as a move of the group.
func CountLost(tx *store.Tx, h *store.Head, g *store.Group, n uint64) {
	if n == 0 || tx.Level < level.LossesAreCounted {
		return
	}
	if !g.Misses.Kept {
		g.Misses = g.FirstMisses(h)
	}
	g.Misses.Missed += n
	g.Misses.LostMS = uint64(tx.NowMS)
	tx.ChangedGroup(h, g)
}

// missPending counts that f deletes the pending entry id of g, whose record is e.
func (f *Finder) missPending(g *store.Group, id streamid.ID, e store.PendingEntry) {
	switch {
	case f.Cause == ByLimit:
		MissHeldEntry(f.Tx, f.H, g, id)
	case f.Cause == byCompaction && awaitsRetry(g, e, f.Tx.NowMS): // also after a move backwards, because it is no loss as an unread entry
		CountLost(f.Tx, f.H, g, 1)
	}
}

// MissHeldEntry counts that g loses its pending or parked entry id. After a move backwards, the entry may count as unread instead.
func MissHeldEntry(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID) {
	if !g.Delivered.Less(id) {
		CountLost(tx, h, g, 1)
	}
}

// missParked counts that f deletes the parked entry id of g.
func (f *Finder) missParked(g *store.Group, id streamid.ID) {
	switch {
	case f.Cause != ByLimit:
	case f.Tx.Level < level.LossesAreCounted:
		f.Tx.AddMissed(f.H, g, 1)
	default:
		MissHeldEntry(f.Tx, f.H, g, id)
	}
}

// DropGone removes the pending entry id from g, because the entry was deleted or its time is over. In the second case,
// _DUE has yet to delete it, and would not find it in g.
func DropGone(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID) error {
	if tx.Level >= level.LossesAreCounted && h.Ends.Count > 0 {
		raw, exists, err := tx.GetEntry(h, id)
		if err != nil {
			return err
		}
		if exists && tx.Ended(h, raw) {
			MissHeldEntry(tx, h, g, id)
		}
	}
	return tx.DropPending(h, g, id)
}

// MissEnded reports whether the time of the entry with the record raw is over. Then g passes over it, and has missed it.
func MissEnded(tx *store.Tx, h *store.Head, g *store.Group, raw []byte) bool {
	ended := h.Ends.Over(raw, tx.NowMS)
	if ended {
		CountLost(tx, h, g, 1)
	}
	return ended
}

// maxCountedHeld bounds the runs and parked IDs that missHeld reads.
const maxCountedHeld = maxTrimWork / 2

// missHeld counts that the groups lose their pending and parked entries within ids, where a trim deletes n entries. If that takes too
// long, it assumes that a group loses all that it holds.
func missHeld(tx *store.Tx, h *store.Head, groups []*store.Group, ids store.Span, n uint64) error {
	left := maxCountedHeld
	for _, g := range groups {
		read := store.Span{From: ids.From, To: streamid.Lesser(ids.To, g.Delivered)}
		pending, err := countPendingWithin(tx, h, g, read, &left)
		if err != nil {
			return err
		}
		parked, err := countParkedWithin(tx, h, g, read, &left)
		if err != nil {
			return err
		}
		CountLost(tx, h, g, min(pending+parked, n))
	}
	return tx.Step(maxCountedHeld - left)
}

// countPendingWithin returns the number of pending entries of g within ids. It takes one from left for each run, and returns the number
// of all if that is not enough.
func countPendingWithin(tx *store.Tx, h *store.Head, g *store.Group, ids store.Span, left *int) (n uint64, err error) {
	bounds := store.Span{From: g.MinPending, To: g.MaxPending}
	switch {
	case g.Pending == 0 || !ids.Meets(bounds):
		return 0, nil
	case ids.Covers(bounds):
		return g.Pending, nil
	}
	var r store.Run
	lo, hi := store.PendingBounds(h, g)
	err = tx.ScanRuns(h, g, lo, hi, store.AppendPendingKey(nil, h.Prefix, g.GID, ids.From), func(key, record []byte) (bool, error) {
		start := store.IDOfKey(key)
		if ids.To.Less(start) {
			return false, nil
		}
		if *left--; *left < 0 {
			n = g.Pending
			return false, nil
		}
		if err := r.Decode(start, record); err != nil {
			return false, err
		}
		if !g.Hides(r.PendingEntry) {
			first, _ := r.Find(ids.From)
			end, _ := r.Find(streamid.Following(ids.To))
			n += uint64(end - first)
		}
		return true, nil
	})
	return n, err
}

// countParkedWithin is countPendingWithin for the parked entries.
func countParkedWithin(tx *store.Tx, h *store.Head, g *store.Group, ids store.Span, left *int) (n uint64, err error) {
	if g.Parked() > 0 && ids.Covers(store.Span{From: g.Order.First, To: g.Order.Last}) {
		return g.Parked(), nil
	}
	err = eachParkedWithin(tx, h, g, ids, func(streamid.ID) bool {
		n++
		if *left--; *left < 0 {
			n = g.Parked()
		}
		return *left >= 0
	})
	return n, err
}

// countSpared precedes the sparing of n entries that end with last. The zone must end right before them.
func (f *Finder) countSpared(last streamid.ID, n uint64) {
	for _, g := range f.Holders.all {
		if g.Delivered.Less(last) || !g.Misses.Kept {
			g.Misses = g.MissesNow(f.H)
			g.Misses.Seen.Trimmed += n
			g.Misses.Behind -= min(n, g.Misses.Behind)
			f.Tx.ChangedGroup(f.H, g)
		}
	}
	f.H.Removed.Trimmed += n
}

// MissSpared counts the deletion of the n spared entries within ids, for the groups that have not read them. If the position is
// inside a cold block, the number is not known.
func (f *Finder) MissSpared(ids store.Span, n uint64) {
	for _, g := range f.Holders.all {
		switch {
		case g.Delivered.Less(ids.From):
			CountLost(f.Tx, f.H, g, n)
		case g.Delivered.Less(ids.To):
			CountLost(f.Tx, f.H, g, 1)
		}
	}
}

// countUnspared prepares g for a head in which the spared entries are ordinary ones again.
func countUnspared(tx *store.Tx, h *store.Head, g *store.Group) {
	if g.Delivered.Less(h.First) {
		return
	}
	g.Misses = g.MissesNow(h)
	g.Misses.Behind = min(g.Misses.Behind+h.Spared.Count, store.UnknownBehind)
	if h.TombstoneFrom(g.Delivered) { // nothing else will tell of the gaps ahead
		g.EntriesRead = protocol.UnknownRead
	}
	tx.ChangedGroup(h, g)
}

// countDeletion precedes the deletion of the entry id by a deadline or by compaction. It keeps the counts exact that MissesNow could
// not derive afterwards, because it does not know on which side of a position the deleted entries were.
func (f *Finder) countDeletion(id streamid.ID) {
	tx, h := f.Tx, f.H
	for _, g := range f.Holders.all {
		isUnread := g.Delivered.Less(id)
		hadUnread := g.Delivered.Less(h.MaxDeleted)
		if isUnread != hadUnread {
			g.Misses = g.MissesNow(h)
			if !isUnread && !h.Spared.Has(id) {
				g.Misses.Behind -= min(1, g.Misses.Behind)
			}
			tx.ChangedGroup(h, g)
		}
		if isUnread && f.Cause == ByLimit {
			CountLost(tx, h, g, 1)
		}
	}
}

// awaitsRetry reports whether a delivery of the pending entry e has failed. Only then is it a loss if compaction replaces the entry,
// which it often does while a worker has it.
func awaitsRetry(g *store.Group, e store.PendingEntry, nowMS int64) bool {
	if e.State == protocol.TurnUnfiltered { // it was never delivered
		return false
	}
	hasTimeout := g.Retry.On() && g.Retry.AckTimeoutMS > 0
	timedOut := hasTimeout && e.Time+g.Retry.AckTimeoutMS <= uint64(nowMS)
	return e.CID == 0 || timedOut
}
