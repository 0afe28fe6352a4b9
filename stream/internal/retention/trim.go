package retention

import (
	"math"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A trim deletes the oldest entries of a stream. Nothing else runs in a shard during a trim, so even a trim of millions of entries
// must be a short step. Whoever asks for a trim states a MAXLEN or a MINID, and TrimStart and dropStart choose the way:
//
//	the stream has   the trim has      way
//	no groups        any option        dropStart deletes whole chunks by their counts (trim_chunks.go), and then the first
//	                                   entries of the next chunk (trim_entries.go)
//	groups           ACKED             trimRefs looks each entry up in the groups, and keeps those that one needs (trim_refs.go)
//	groups           KEEPREF, DELREF   trimAround spares the entries whose jobs are under way (trim_spare.go). Up to the first
//	                                   of these it uses dropStart for KEEPREF, and trimRefs for DELREF
//
// A mirror's trim spares no jobs, and neither does a trim below level.TrimsSpareJobs.
//
// dropStart mostly just moves Head.First. The entries themselves go later, many with one range tombstone (store/trim_deferred.go).
// trimRefs has far more work for each entry, so it stops sooner. Each way has a bound, and trim_rest.go says what becomes of the
// entries beyond it.

// TrimStart deletes the entries at the start of h that t names, as far as its bound of work allows, and returns their number. It notes its
// work in t.Worked, and sets t.Stopped if it has reached the bound. It affects no other stream.
func TrimStart(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (uint64, error) {
	if trimsNothing(t, h) {
		return dropStart(tx, h, t)
	}
	spares := tx.Level >= level.TrimsSpareJobs && h.GroupCount > 0 && !tx.Mirroring
	if spares && t.Refs != protocol.AckedRef {
		return trimAround(tx, h, t)
	}
	if mayDropChunks := !spares || h.HasCold(); mayDropChunks && h.Spared.Count > 0 {
		if err := ForgetSpared(tx, h); err != nil {
			return 0, err
		}
	}
	return dropCounted(tx, h, t)
}

// trim is TrimStart for a trim that a client or a policy has asked for. If h is a partition, its origin learns of the cap.
func trim(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (uint64, error) {
	n, err := TrimStart(tx, h, t)
	if n > 0 && err == nil {
		err = noteCapped(tx, h, t, t.Refs)
	}
	return n, err
}

// dropCounted is dropStart, and counts the entries for the groups. Spared ones were counted before.
func dropCounted(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (uint64, error) {
	before := h.Unspared()
	n, err := dropStart(tx, h, t)
	if countsRemovals(tx, h) {
		h.Removed.Trimmed += before - h.Unspared()
	}
	return n, err
}

// dropStart deletes the entries of a trim that spares none. The rule is that of
// Redis's streamTrim. It works in two steps: first it deletes whole chunks, and then
// entries at the start of the next chunk, unless only whole chunks may go.
func dropStart(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (uint64, error) {
	if h.DeadTail() && t.By == protocol.TrimMinID && takesWholeChunk(t, &h.Tail, 0) {
		tx.Dirty(h)
		return 0, tx.DropTail(h)
	}
	if trimsNothing(t, h) {
		return 0, nil
	}
	if t.Refs != protocol.KeepRef && h.GroupCount > 0 {
		return trimRefs(tx, h, t)
	}
	touchStopped(tx, h)
	front, err := tx.FrontChunk(h)
	if err != nil {
		return 0, err
	}
	limit := effectiveLimit(t, tx.Settings().ChunkMaxEntries)
	if h.IsCold(front.First) { // or a LIMIT below the entries of a block would keep them for ever
		limit = max(limit, front.Live)
	}
	if front.Live > limit {
		return 0, nil
	}
	if takesAll(t, h) && limit >= h.Length {
		n := h.Length
		return n, dropAll(tx, h)
	}
	if !takesWholeChunk(t, &front, h.Length) {
		if t.ChunksOnly() {
			return 0, nil
		}
		return trimWithin(tx, h, front, t)
	}
	cut, deleted, err := dropChunks(tx, h, front, t, limit)
	ended := takesWholeChunk(t, &cut, h.Length) // early; see protocol.MaxTrimChunks
	t.Stopped = ended && h.Length > 0 && cut.Live <= limit-deleted
	if err != nil || h.Length == 0 || t.ChunksOnly() || deleted+cut.Live > limit || ended {
		return deleted, err
	}
	more, err := trimWithin(tx, h, cut, t)
	return deleted + more, err
}

// The default LIMIT of a trim with "~" is this many full chunks, or defaultTrimLimit
// entries when chunks have no greatest number of entries; at most maxTrimLimit.
const (
	defaultTrimChunks = 100
	defaultTrimLimit  = 10000
	maxTrimLimit      = 1000000
)

// effectiveLimit returns the largest number of entries that one call may delete. Exact
// trims have no limit, because they delete long runs with one tombstone.
func effectiveLimit(t *protocol.TrimArgs, chunkMaxEntries uint64) uint64 {
	switch {
	case !t.Approx && !t.LimitGiven: // only entries.refuseGrowth makes an exact trim with a limit
		return math.MaxUint64
	case t.LimitGiven && t.Limit == 0:
		return math.MaxUint64
	case t.LimitGiven:
		return t.Limit
	case chunkMaxEntries == 0:
		return defaultTrimLimit
	}
	return min(defaultTrimChunks*min(chunkMaxEntries, maxTrimLimit), maxTrimLimit)
}

// takesWholeChunk reports whether the trim may delete all of c, the first chunk of a stream with
// length entries.
func takesWholeChunk(t *protocol.TrimArgs, c *store.Chunk, length uint64) bool {
	if t.EndsBy(c.Last) {
		return false
	}
	if t.By == protocol.TrimMaxLen {
		return length >= c.Live && length-c.Live >= t.MaxLen
	}
	return c.Last.Less(t.MinID)
}

// takesAll reports whether the trim may delete h with all its chunks.
func takesAll(t *protocol.TrimArgs, h *store.Head) bool {
	if t.EndsBy(h.Tail.Last) {
		return false
	}
	if t.By == protocol.TrimMaxLen {
		return t.MaxLen == 0
	}
	return h.Tail.Last.Less(t.MinID)
}

// trimsNothing reports whether the trim deletes nothing from h.
func trimsNothing(t *protocol.TrimArgs, h *store.Head) bool {
	switch {
	case t.By == protocol.TrimNone || h.Length == 0:
		return true
	case t.By == protocol.TrimMaxLen:
		return h.Length <= t.MaxLen
	}
	return !h.First.Less(t.MinID)
}

// touchStopped wakes the blocked readers of h before a trim that does not look at the groups. It may take the parked entries at which
// a position has stopped, and only a read finds that out. If nothing is pending, such a group has ready entries, and no reader sleeps,
// unless its keys are held by an ancestor.
func touchStopped(tx *store.Tx, h *store.Head) {
	mayHaveHeldKeys := tx.Level >= level.HeldKeys && h.IsPartition()
	if tx.Level >= level.OrderedGroups && h.Pending > 0 || mayHaveHeldKeys {
		tx.TouchKey(&h.Key)
	}
}

// countsRemovals reports whether an entry that leaves h counts in Head.Removed.
func countsRemovals(tx *store.Tx, h *store.Head) bool {
	return h.GroupCount > 0 && tx.Level >= level.TrimsAreCounted
}

// noteCapped follows a trim t that has removed entries of h, which may be any stream. refs is the rule of the command or policy behind t.
// The first MAXLEN that takes effect in a partition is reported to its origin; see partitions/cap.go.
func noteCapped(tx *store.Tx, h *store.Head, t *protocol.TrimArgs, refs protocol.RefPolicy) error {
	isCap := t.By == protocol.TrimMaxLen && refs != protocol.AckedRef && !t.LimitGiven
	if !isCap || !h.IsPartition() || h.IsOrigin() || tx.Level < level.CapsReachTheOrigin || h.Part.Family.Capped != 0 || tx.MirrorOf(h.Name) != nil {
		return nil
	}
	h.Part.Family.Capped = protocol.Capping(refs) + 1
	tx.Dirty(h)
	l, err := tx.LoadLayout(h)
	if err != nil || !l.HasOrigin() {
		return err
	}
	capped := [][]byte{[]byte("_XCAPPED"), l.OriginName(), strconv.AppendUint(nil, l.Number, 10), strconv.AppendUint(nil, uint64(refs), 10)}
	_, err = txn.Begin(&tx.Tx, h.Name, intent.Intent{Parts: []intent.Part{{Slot: kv.Slot(l.OriginName()), Cmds: [][][]byte{capped}}}, Unattended: true})
	return err
}
