package streams

import (
	"fmt"
	"math"

	"millrace/internal/keyspace"
)

// Trims take cold entries by whole blocks, which needs only the chunks and the pending entries. So up to one block too
// many remains. Only an exact XTRIM goes into the block in which it ends, and needs that one loaded.
//
// With DELREF, all pending and parked entries within the IDs of a block go with it, also those whose entries were deleted before.
// With ACKED, a block stays whole while a group needs any of it, and the trim goes on behind it. MAXLEN counts such a block as
// deleted, because otherwise its acknowledged entries would cost the stream as many of its newest.

const (
	// maxHeldBlocks bounds the blocks that one run of a trim with ACKED passes. An XTRIM goes on behind them. The trims of XADD
	// and of policies come too often for that, so there the entries behind them wait until a group lets one of them go.
	maxHeldBlocks = 64
	// trimBlockWork is the number of operations for the deletion of a cold block.
	trimBlockWork = 32
	// referencesAtOnce is the number of pending or parked entries that a trim lists before it removes them.
	referencesAtOnce = 128
)

// passedBlocks describes the held blocks that the earlier runs of a trim have passed.
type passedBlocks struct {
	before  ID     // the next run begins here
	entries uint64 // in these blocks
}

// blocksOnly reports whether the trim must not need a cold block.
func (t *trimArgs) blocksOnly() bool { return t.approx || t.work > 0 || t.byAdd }

// chunkFrom returns the first chunk of h that ends at id or later, and whether there is one.
func (tx *Tx) chunkFrom(h *Head, id ID) (c chunk, ok bool, err error) {
	if h.Length == 0 || h.Tail.Last.Less(id) {
		return c, false, nil
	}
	if _, err := tx.frontChunk(h); err != nil { // so that chunkOf finds a chunk for an ID before all
		return c, false, err
	}
	if h.Chunks == 1 {
		return h.Tail, true, nil
	}
	if c, err = tx.chunkOf(h, id); err != nil || !c.Last.Less(id) {
		return c, err == nil, err
	}
	return tx.chunkRecordFrom(h, id)
}

// nextChunk is chunkFrom for an id that follows the end of a chunk, which may be deleted. It never searches backward,
// because a trim would cross the tombstones of all chunks that it has deleted, again for each further one.
func (tx *Tx) nextChunk(h *Head, id ID) (c chunk, ok bool, err error) {
	if h.Length == 0 || h.Tail.Last.Less(id) {
		return c, false, nil
	}
	if c, err = tx.frontChunk(h); err != nil || !c.Last.Less(id) {
		return c, err == nil, err
	}
	return tx.chunkRecordFrom(h, id)
}

// chunkRecordFrom returns the first chunk record of h at id or later, or else the last chunk.
func (tx *Tx) chunkRecordFrom(h *Head, id ID) (c chunk, ok bool, err error) {
	if c = h.Tail; !id.Less(c.First) {
		return c, true, nil
	}
	lo, hi := h.idSpan(kindChunk, id, h.Tail.First)
	err = tx.Scan(lo, hi[:len(hi)-1], func(key, value []byte) (_ bool, err error) {
		c, err = decodeChunk(idOfKey(key), value)
		return false, err
	})
	return c, err == nil, err
}

// eachColdChunk calls f on the cold chunks of h in order, until f returns false or an error. f may delete its chunk.
// passed means that f has not ended the walk, and that hot entries follow.
func (tx *Tx) eachColdChunk(h *Head, f func(c chunk) (bool, error)) (passed bool, err error) {
	return tx.eachColdChunkFrom(h, h.First, f)
}

// eachColdChunkFrom is eachColdChunk for the chunks that end at an ID or later.
func (tx *Tx) eachColdChunkFrom(h *Head, from ID, f func(c chunk) (bool, error)) (passed bool, err error) {
	for find := (*Tx).chunkFrom; ; find = (*Tx).nextChunk {
		c, ok, err := find(tx, h, from)
		if !ok || !h.isCold(c.First) {
			return ok, err
		}
		if more, err := f(c); !more || err != nil || c.Last == MaxID {
			return false, err
		}
		if err := tx.Step(1); err != nil {
			return false, err
		}
		from = following(c.Last)
	}
}

// references returns up to most IDs within the chunk c that are pending in g, or else parked there.
func (tx *Tx) references(h *Head, g *group, c *chunk, most int) (ids []ID, err error) {
	from := maxID(c.First, h.First)
	err = tx.eachPending(h, g, from, c.Last, func(id ID, _ pendingEntry) (bool, error) {
		ids = append(ids, id)
		return len(ids) < most, nil
	})
	if err != nil || len(ids) > 0 {
		return ids, err
	}
	err = tx.eachParkedWithin(h, g, span{from, c.Last}, func(id ID) bool {
		ids = append(ids, id)
		return len(ids) < most
	})
	return ids, err
}

// holdsAny reports whether an entry within the chunk c is pending or parked in a group.
func (f *finder) holdsAny(c *chunk) (bool, error) {
	for _, g := range f.holders.groups {
		if ids, err := f.tx.references(f.h, g, c, 1); err != nil || len(ids) > 0 {
			return err == nil, err
		}
	}
	return false, f.tx.Step(len(f.holders.groups) / groupsUnit)
}

// trimCold trims the whole cold blocks. It returns the entries through which the trim goes on one by one: the hot ones, or
// those of the cold block in which it ends. They are 0-0 if there are none.
func (w *refTrim) trimCold() (rest span, err error) {
	tx, h, t, held := w.f.tx, w.f.h, w.t, 0
	maxLen, isBehindHeld := t.maxLen, h.First.Less(t.passed.before)
	t.maxLen += t.passed.entries
	passed, err := tx.eachColdChunkFrom(h, maxID(h.First, t.passed.before), func(c chunk) (bool, error) {
		first := maxID(c.First, h.First)
		switch {
		case t.idle(h) || t.by == trimMinID && !first.Less(t.minID) || w.unread.Less(first):
			return false, nil
		case w.deleted > 0 && c.Live > w.limit-w.deleted:
			return false, nil
		case held == maxHeldBlocks:
			t.stopped, t.passed = true, passedBlocks{before: c.First, entries: t.maxLen - maxLen}
			return false, nil
		case w.done():
			t.stopped = true
			return false, nil
		case !t.whole(&c, h.Length) || w.unread.Less(c.Last):
			if w.inBlock = !t.blocksOnly(); w.inBlock {
				rest = span{first, c.Last}
			}
			return false, nil
		case t.refs == delRef:
			if all, err := w.dropAllReferences(&c); !all {
				t.stopped = true
				return false, err
			}
		default:
			if needed, err := w.f.holdsAny(&c); needed || err != nil {
				held, t.maxLen = held+1, t.maxLen+c.Live
				return true, err
			}
		}
		w.deleted, w.blocks = w.deleted+c.Live, w.blocks+1
		w.limit = max(w.limit, w.deleted)
		if held > 0 || isBehindHeld {
			return true, tx.dropColdBlock(h, c)
		}
		// A trim of the front leaves no gaps, for which the segment would be rewritten.
		_, _, err := tx.dropChunks(h, c, &trimArgs{by: trimMaxLen, maxLen: h.Length - c.Live, work: 1}, math.MaxUint64)
		return true, err
	})
	if passed {
		rest = span{h.hotFrom(), h.LastEntry}
	}
	return rest, err
}

// dropAllReferences removes the entries within the chunk c from all groups. all is false if the trim has reached its bound before.
func (w *refTrim) dropAllReferences(c *chunk) (all bool, err error) {
	f := w.f
	if err := f.listHolders(); err != nil { // for its units
		return false, err
	}
	for _, g := range f.holders.groups {
		for {
			ids, err := f.tx.references(f.h, g, c, referencesAtOnce)
			if err != nil || len(ids) > 0 && w.done() {
				return false, err
			}
			if len(ids) == 0 {
				break
			}
			for _, id := range ids {
				if err := keyspace.FirstError(f.dropReference(g, id), f.tx.Step(1)); err != nil {
					return false, err
				}
			}
		}
	}
	return true, nil
}

// coldEntriesOver returns the entries in the first cold blocks of h that together have at most so many bytes. It looks at
// twice maxHeldBlocks, so that a trim with ACKED gets past the held ones; the caller comes again for more.
func (tx *Tx) coldEntriesOver(h *Head, overBytes uint64) (n uint64, err error) {
	blocks := 0
	_, err = tx.eachColdChunk(h, func(c chunk) (bool, error) {
		if c.size() > overBytes {
			return false, nil
		}
		n, overBytes, blocks = n+c.Live, overBytes-c.size(), blocks+1
		return blocks < 2*maxHeldBlocks, nil
	})
	return n, err
}

// trimCold is room.trim for the cold entries, and reports whether the trim goes on behind them. Entries beyond MAXLEN count
// although they stay until their whole block goes. Otherwise a full stream would never get there. So FULL-BYTES can be exceeded by a block.
func (r *room) trimCold(f *finder, t *trimArgs) (passed bool, err error) {
	tx, h, blocks := r.tx, r.h, 0
	coldEntries := h.coldPart().entries
	if h.First.Less(r.from) {
		coldEntries -= h.spared.count
	}
	takesAll := t.by == trimMaxLen && r.length >= t.maxLen+coldEntries || t.by == trimMinID && !t.minID.Less(h.hotFrom())
	if r.onDisk && t.refs == keepRef && takesAll { // the blocks free nothing, so none needs a look, however many they are
		r.length -= coldEntries
		return true, nil
	}
	return tx.eachColdChunkFrom(h, r.from, func(c chunk) (bool, error) {
		if blocks++; blocks > maxHeldBlocks || r.enough() || t.by == trimMaxLen && r.length <= t.maxLen {
			return false, nil
		}
		whole, n := t.whole(&c, r.length), c.Live
		switch {
		case !whole && t.by == trimMinID:
			return false, nil
		case !whole:
			n = r.length - t.maxLen
		}
		if t.refs == ackedRef {
			if err := f.listHolders(); err != nil || f.holders.unread.Less(c.Last) {
				return false, err
			}
			if needed, err := f.holdsAny(&c); needed || err != nil {
				t.maxLen += c.Live
				return whole, err
			}
		}
		it := tx.coldIter(h, c.First, c.Last)
		if !it.blockFrom(c.First) {
			return false, keyspace.FirstError(it.err, fmt.Errorf("stream: the cold chunk %v of %q has no block", c.First, h.Name))
		}
		if !r.onDisk {
			r.freed += share(uint64(it.ref().Plain), n, uint64(it.ref().Count))
		}
		r.length -= n
		return whole, nil
	})
}
