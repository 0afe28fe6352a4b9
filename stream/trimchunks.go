package stream

import "fmt"

// maxTrimChunks bounds the records of chunks that a trim reads from the start of a stream, and then from
// its end, to find the first chunk that stays. If that lies deeper on both sides, the trim deletes the
// chunks that it has read from the start, and the next trim goes on. A chunk has up to 100 entries, so this
// happens only in streams of millions of entries, or of very large ones.
const maxTrimChunks = 1 << 15

// chunkCut is the place where a trim cuts a stream.
type chunkCut struct {
	first   chunk  // the first chunk that stays; empty if all go
	deleted uint64 // entries before it
	chunks  uint64 // chunks before it
	size    uint64 // what Head.sizeOf says of the chunks before it
}

// dropChunks deletes the first chunks of h that may go as a whole, with their entries.
// front is the first chunk, which may go. It returns the first chunk that stays and the
// number of deleted entries.
func (tx *Tx) dropChunks(h *Head, front chunk, t *trimArgs, limit uint64) (cut chunk, deleted uint64, err error) {
	c, found, err := tx.cutFromStart(h, front, t, limit)
	t.worked += int(c.chunks) + 1
	if err == nil && !found && limit >= h.Length && t.work == 0 {
		var better chunkCut
		if better, found, err = tx.cutFromEnd(h, t); found {
			c, h.following = better, nil
			if h.policy != nil {
				h.policy.sizes = sizesHead{} // they have to be added up again
			}
		}
	}
	if err != nil {
		return chunk{}, 0, fmt.Errorf("trim chunks of %q: %w", h.Name, err)
	}
	if c.chunks == h.Chunks {
		return chunk{}, c.deleted, tx.dropAll(h)
	}
	if c.chunks == 1 {
		err = tx.batch.Delete(tx.idKey(h, kindChunk, front.First))
	} else {
		err = tx.deleteSpan(h, kindChunk, front.First, c.first.First, c.chunks)
	}
	if err != nil {
		return chunk{}, 0, fmt.Errorf("trim chunks of %q: %w", h.Name, err)
	}
	if h.policy != nil {
		h.policy.sizes.bytes -= c.size
	}
	h.Chunks -= c.chunks
	h.front, h.frontDirty = chunk{}, false
	if h.Chunks > 1 {
		h.front = c.first
	}
	if len(h.following) > chunksAhead {
		h.following = nil
	}
	return c.first, c.deleted, tx.leaveEntries(h, c.deleted, &c.first)
}

// cutFromStart reads the chunks of h from the start. found is false if it has read maxTrimChunks of them
// and all may go.
func (tx *Tx) cutFromStart(h *Head, front chunk, t *trimArgs, limit uint64) (cut chunkCut, found bool, err error) {
	length, most := h.Length, uint64(maxTrimChunks)
	if t.work > 0 {
		most = uint64(t.work)
	}
	for cut.first = front; cut.chunks < most; {
		c := &cut.first
		if t.by == trimMaxLen && length <= t.maxLen || c.Live > limit-cut.deleted || !t.whole(c, length) {
			return cut, true, nil
		}
		length -= c.Live
		cut.size += h.sizeOf(c)
		cut.deleted += c.Live
		cut.chunks++
		switch h.Chunks - cut.chunks {
		case 0:
			return cut, true, nil
		case 1:
			cut.first = h.Tail
		default:
			// Twice as many each time, so that a long trim needs few iterators.
			if cut.first, err = tx.chunkAfter(h, c, max(chunksAhead, cut.chunks)); err != nil {
				return cut, false, err
			}
		}
	}
	return cut, false, nil
}

// cutFromEnd reads the chunks of h from the end. found is false if it has read maxTrimChunks of them and
// all stay.
func (tx *Tx) cutFromEnd(h *Head, t *trimArgs) (cut chunkCut, found bool, err error) {
	kept, chunks := uint64(0), uint64(0)
	stays := func(c *chunk) bool {
		if t.by == trimMaxLen && kept >= t.maxLen || t.by == trimMinID && c.Last.Less(t.minID) {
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
	it, err := tx.kv.Iter(tx.bounds(h, kindChunk, h.First, h.Tail.First))
	if err != nil {
		return cut, false, err
	}
	c, ok, err := chunkAt(it, it.Last())
	for ok && err == nil && !found && chunks < maxTrimChunks {
		if c.First != h.Tail.First && !stays(&c) {
			found = true
			break
		}
		c, ok, err = chunkAt(it, it.Prev())
	}
	cut.deleted, cut.chunks = h.Length-kept, h.Chunks-chunks
	return cut, found, firstError(err, it.Close())
}
