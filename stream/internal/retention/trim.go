package retention

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]: deletes
// entries from the start of a stream and answers their number.
var xtrim = keyspace.Command{
	Command: command.Command{
		Name: "xtrim", Arity: -4, Flags: command.Write,
		Tips:  []string{"nondeterministic_output"},
		Usage: "key trim:(strategy:(MAXLEN|MINID) operator:[equal==|approximately=~] threshold [LIMIT count:int]) condition:[KEEPREF|DELREF|ACKED]",
		History: []string{
			"6.2.0 `MINID` and `LIMIT` are new.",
			"8.2.0 `KEEPREF`, `DELREF`, `ACKED` are new.",
		},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
		Categories: []string{"write", "stream", "slow"},
		Since:      "5.0.0", Group: "stream",
		Summary:    "Removes the oldest entries of a stream.",
		Complexity: "O(C) for C chunks that go, plus the entries of one chunk; with DELREF or ACKED, O(N*G) for N entries and G groups.",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := protocol.ParseTrim(argv)
			return refusal
		},
	},
	Work: TrimWork,
	Run:  store.WithTx(runXTrim),
}

func runXTrim(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	last := argv[len(argv)-1]
	byAdd := string(last) == protocol.OfAddMark && tx.Level >= level.Four
	if byAdd || protocol.IsStepMark(last) {
		argv = argv[:len(argv)-1]
	}
	t, refusal := protocol.ParseTrim(argv)
	if refusal != nil {
		return *refusal, nil
	}
	t.ByAdd = byAdd
	h, refusal, err := tx.Stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case protocol.IsStepMark(last):
		return trimStep(tx, argv[1], h, t, last)
	case h == nil:
		return resp.Int(0), nil
	}
	n, err := TrimOrLeave(tx, h, t)
	return resp.Int(int64(n)), err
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

// trim deletes entries from the start of h and returns their number.
func trim(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (uint64, error) {
	n, err := TrimStart(tx, h, t)
	if n > 0 && err == nil {
		err = noteCapped(tx, h, t, t.Refs)
	}
	return n, err
}

// TrimStart is trim for h alone.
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

// trimWithin deletes entries from the start of c, the first chunk of h, which does not go
// as a whole, and returns their number. With MINID it may still delete all live entries
// of c, when the last ID of c was deleted before and is not below the minimal ID.
func trimWithin(tx *store.Tx, h *store.Head, c store.Chunk, t *protocol.TrimArgs) (uint64, error) {
	// After dropChunks, First may be a deleted entry of c.
	if err := tx.Settle(h); err != nil {
		return 0, err
	}
	if h.IsCold(c.First) && (t.BlocksOnly() || trimsNothing(t, h)) {
		return 0, nil
	}
	count, upTo, err := countWithin(tx, h, t)
	if err != nil || count == 0 {
		return 0, err
	}
	if count == h.Length {
		c.Drop(count)
		err := dropAll(tx, h)
		h.KeepDead(c)
		return count, err
	}
	if err := dropEntries(tx, h, count, upTo); err != nil {
		return 0, err
	}
	c.Drop(count)
	return count, tx.UpdateChunk(h, &c)
}

// countWithin returns the number of entries of the first chunk of h that go, and the first
// entry of h that stays.
func countWithin(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (count uint64, upTo streamid.ID, err error) {
	if t.By == protocol.TrimMaxLen && t.Until.IsZero() {
		if h.Length <= t.MaxLen {
			return 0, streamid.ID{}, nil
		}
		count = h.Length - t.MaxLen
		upTo, err = entryAfter(tx, h, count)
		return count, upTo, err
	}
	err = eachFrontID(tx, h, func(id streamid.ID) (bool, error) {
		isNamed := id.Less(t.MinID)
		if t.By == protocol.TrimMaxLen {
			isNamed = h.Length-count > t.MaxLen
		}
		if isNamed && !t.EndsBy(id) {
			count++
			return true, tx.Step(1)
		}
		upTo = id
		return false, nil
	})
	return count, upTo, err
}

// dropEntries deletes the first count entries of h, which are those before the live entry upTo. The caller
// updates their chunks.
func dropEntries(tx *store.Tx, h *store.Head, count uint64, upTo streamid.ID) error {
	var err error
	fillsRanges := tx.Level >= level.TrimsDeleteRanges && h.Length/2 >= store.TrimmedRangeMin
	switch {
	case !h.Span.None() || h.HasCold() || fillsRanges:
		h.Ahead = slices.Delete(h.Ahead, 0, int(min(count, uint64(len(h.Ahead)))))
		return leaveBefore(tx, h, count, upTo)
	case count <= uint64(len(h.Ahead)):
		err = tx.Batch.Delete(tx.IDKey(h, store.KindEntry, h.First))
		for _, id := range h.Ahead[:count-1] {
			err = keyspace.FirstError(err, tx.Batch.Delete(tx.IDKey(h, store.KindEntry, id)))
		}
		h.Ahead = slices.Delete(h.Ahead, 0, int(count))
	default:
		h.Ahead = h.Ahead[:0]
		err = deleteSpan(tx, h, store.KindEntry, h.First, upTo, count)
	}
	if err != nil {
		return fmt.Errorf("trim entries of %q: %w", h.Name, err)
	}
	h.Length -= count
	h.First = upTo
	tx.Modify(&h.Key)
	return nil
}

// dropAll deletes all entries and chunks of h.
func dropAll(tx *store.Tx, h *store.Head) error {
	from := h.HotFrom()
	if h.Trimmed.Count > 0 {
		from = h.Trimmed.From
	}
	// Both ranges are narrow, so that they neither overlap nor cross the tombstones of other trims.
	last := streamid.Greater(from, h.Span.End(h.LastEntry))
	err := DeleteKeys(tx, from.AppendBytes(h.NamedKey(store.KindEntry, nil)), h.AppendEntriesEnd(nil, last), h.Trimmed.Count+h.Length)
	if err == nil && h.Chunks > 1 {
		err = deleteSpan(tx, h, store.KindChunk, h.Front.First, h.Tail.First, h.Chunks) // from 0-0 if the front is not cached
	}
	if err != nil {
		return fmt.Errorf("trim all of %q: %w", h.Name, err)
	}
	h.Length, h.Chunks = 0, 0
	h.First, h.LastEntry = streamid.ID{}, streamid.ID{}
	h.Trimmed, h.Open = store.TrimmedHead{}, nil
	h.Tail, h.Front, h.FrontDirty, h.Following = store.Chunk{}, store.Chunk{}, false, nil
	h.Ahead = h.Ahead[:0]
	if p := h.Policy; p != nil {
		p.Sizes.Bytes = 0
	}
	tx.Modify(&h.Key)
	if h.HasCold() {
		return tx.ReleaseCold(h)
	}
	return nil
}

// deleteSpan deletes h's records of kind with IDs in [from, end), of which there are about count.
func deleteSpan(tx *store.Tx, h *store.Head, kind byte, from, end streamid.ID, count uint64) error {
	// Not in tx.KeyBuf, because the scan below builds other keys there.
	return DeleteKeys(tx, from.AppendBytes(append(append([]byte(nil), h.Prefix...), kind)),
		end.AppendBytes(append(append([]byte(nil), h.Prefix...), kind)), count)
}

// DeleteKeys deletes the keys in [lo, hi), of which there are about count.
func DeleteKeys(tx *store.Tx, lo, hi []byte, count uint64) error {
	if count >= store.RangeDeleteMin {
		return tx.Batch.DeleteRange(lo, hi)
	}
	return tx.DeleteEach(lo, hi)
}

// chunkCut is the place where a trim cuts a stream.
type chunkCut struct {
	first   store.Chunk // the first chunk that stays; empty if all go
	deleted uint64      // entries before it
	chunks  uint64      // chunks before it
	size    uint64      // what Head.SizeOf says of the chunks before it
	cold    uint64      // the part of size that is cold
}

// dropChunks deletes the first chunks of h that may go as a whole, with their entries.
// front is the first chunk, which may go. It returns the first chunk that stays and the
// number of deleted entries.
func dropChunks(tx *store.Tx, h *store.Head, front store.Chunk, t *protocol.TrimArgs, limit uint64) (cut store.Chunk, deleted uint64, err error) {
	c, found, err := cutFromStart(tx, h, front, t, limit)
	t.Worked += int(c.chunks) + 1
	if err == nil && !found && limit >= h.Length && t.Work == 0 && t.StepWork == 0 {
		var better chunkCut
		if better, found, err = cutFromEnd(tx, h, t); found {
			c, h.Following = better, nil
			if h.Policy != nil {
				h.Policy.Sizes = store.SizesHead{} // they have to be added up again
			}
			if h.HasCold() {
				h.Tier.Bytes = 0
			}
		}
	}
	if err != nil {
		return store.Chunk{}, 0, fmt.Errorf("trim chunks of %q: %w", h.Name, err)
	}
	if c.chunks == h.Chunks {
		return store.Chunk{}, c.deleted, dropAll(tx, h)
	}
	if c.chunks == 1 {
		err = tx.Batch.Delete(tx.IDKey(h, store.KindChunk, front.First))
	} else {
		err = deleteSpan(tx, h, store.KindChunk, front.First, c.first.First, c.chunks)
	}
	if err != nil {
		return store.Chunk{}, 0, fmt.Errorf("trim chunks of %q: %w", h.Name, err)
	}
	if h.Policy != nil {
		h.Policy.Sizes.Bytes -= c.size
	}
	if h.HasCold() {
		h.Tier.Bytes -= c.cold
	}
	h.Chunks -= c.chunks
	h.Front, h.FrontDirty = store.Chunk{}, false
	if h.Chunks > 1 {
		h.Front = c.first
	}
	if c.chunks > frontDepth(h) { // a long trim has read further ahead than the cache may keep
		h.Following = nil
	}
	return c.first, c.deleted, leaveEntries(tx, h, c.deleted, &c.first)
}

// cutFromStart reads the chunks of h from the start. found is false if it has read protocol.MaxTrimChunks of them
// and all may go.
func cutFromStart(tx *store.Tx, h *store.Head, front store.Chunk, t *protocol.TrimArgs, limit uint64) (cut chunkCut, found bool, err error) {
	length, most := h.Length, uint64(cmp.Or(t.Work, t.StepWork, tx.State.TrimBound, protocol.MaxTrimChunks))
	for cut.first = front; cut.chunks < most; {
		c := &cut.first
		if t.By == protocol.TrimMaxLen && length <= t.MaxLen || c.Live > limit-cut.deleted || !takesWholeChunk(t, c, length) {
			return cut, true, nil
		}
		length -= c.Live
		cut.size += h.SizeOf(c)
		if h.IsCold(c.First) {
			cut.cold += h.SizeOf(c)
		}
		cut.deleted += c.Live
		cut.chunks++
		switch h.Chunks - cut.chunks {
		case 0:
			return cut, true, nil
		case 1:
			cut.first = h.Tail
		default:
			// Twice as many each time, so that a long trim needs few iterators.
			if cut.first, err = chunkAfter(tx, h, c, cut.chunks); err != nil {
				return cut, false, err
			}
		}
	}
	return cut, false, nil
}

// cutFromEnd reads the chunks of h from the end. found is false if it has read protocol.MaxTrimChunks of them and
// all stay.
func cutFromEnd(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (cut chunkCut, found bool, err error) {
	kept, chunks := uint64(0), uint64(0)
	stays := func(c *store.Chunk) bool {
		isNamed := t.By == protocol.TrimMaxLen && kept >= t.MaxLen || t.By == protocol.TrimMinID && c.Last.Less(t.MinID)
		if isNamed && !t.EndsBy(c.Last) {
			return false
		}
		cut.first = *c
		kept += c.Live
		chunks++
		return true
	}
	if !stays(&h.Tail) {
		return cut, false, nil // impossible, because then the whole stream goes
	}
	most := uint64(cmp.Or(tx.State.TrimBound, protocol.MaxTrimChunks))
	it, err := tx.KV.Iter(tx.Bounds(h, store.KindChunk, h.First, h.Tail.First))
	if err != nil {
		return cut, false, err
	}
	c, ok, err := store.ChunkAt(it, it.Last())
	for ok && err == nil && !found && chunks < most {
		if c.First != h.Tail.First && !stays(&c) {
			found = true
			break
		}
		c, ok, err = store.ChunkAt(it, it.Prev())
	}
	cut.deleted, cut.chunks = h.Length-kept, h.Chunks-chunks
	return cut, found, keyspace.FirstError(err, it.Close())
}
