package retention

import (
	"cmp"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A chunk has the count and the size of a range of entries, so a trim can subtract it without reading an entry. A trim finds its cut
// by reading chunks from the start. If it must delete more chunks than it may read, it tries from the end: XTRIM MAXLEN 100 on a
// stream of a billion entries keeps only a few chunks.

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

// chunkCut is the place where a trim cuts a stream.
type chunkCut struct {
	first   store.Chunk // the first chunk that stays; empty if all go
	deleted uint64      // entries before it
	chunks  uint64      // chunks before it
	size    uint64      // what Head.SizeOf says of the chunks before it
	cold    uint64      // the part of size that is cold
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
