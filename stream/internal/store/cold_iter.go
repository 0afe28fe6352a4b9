package store

import (
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// coldIter walks the live cold entries of a stream for an EntryIter. It needs a block only if that has a live entry
// within its bounds, as far as the manifest and the gaps tell. When a move returns false, Err tells whether the entries ended.
type coldIter struct {
	tx       *Tx
	h        *Head
	number   uint64      // of the manifest, which a command may release while the iterator is open
	From, to streamid.ID // both included

	refs  []cold.Ref  // of the segment in hand
	Row   int         // index in refs of the block in hand
	Gaps  Gaps        // of that block
	block *cold.Block // nil until its entries are needed
	At    int         // index in block
	loads int         // blocks whose entries it has got so far
	Err   error
}

// ColdIter returns an iterator over the cold entries of h, which has some, from from to to.
func (tx *Tx) ColdIter(h *Head, from, to streamid.ID) *coldIter {
	return &coldIter{tx: tx, h: h, number: h.Tier.Number, From: from, to: streamid.Lesser(to, h.Tier.Last)}
}

// Ref returns the block in hand.
func (c *coldIter) Ref() *cold.Ref { return &c.refs[c.Row] }

// ID returns the ID of the entry at which c stands.
func (c *coldIter) ID() streamid.ID { return c.block.IDs[c.At] }

// Value returns the record of that entry.
func (c *coldIter) Value() []byte { return c.block.Values[c.At] }

// least returns the lower bound, which a trim may have raised since the iterator was opened.
func (c *coldIter) least() streamid.ID { return streamid.Greater(c.From, c.h.First) }

func (c *coldIter) usable() bool { return c.Err == nil && c.h.HasCold() && c.h.Tier.Number == c.number }

// BlockFrom moves to the first block whose last live entry is id or later, if it begins within the bounds.
func (c *coldIter) BlockFrom(id streamid.ID) bool {
	for id = streamid.Greater(id, c.least()); c.usable() && !c.to.Less(id) && c.RowFrom(id); {
		if !c.Gaps.None() && !c.Gaps.Live.To.Less(id) {
			return !c.to.Less(c.Gaps.Live.From)
		}
		last := c.Ref().Last
		if !last.Less(c.to) {
			break
		}
		if id = streamid.Following(last); c.Gaps.None() {
			id = c.skipDeadFrom(id)
		}
	}
	return false
}

// BlockUpTo moves to the last block whose first live entry is id or earlier, if it ends within the bounds.
func (c *coldIter) BlockUpTo(id streamid.ID) bool {
	for id = streamid.Lesser(id, c.to); c.usable() && !id.Less(c.least()) && c.rowUpTo(id); {
		if !c.Gaps.None() && !id.Less(c.Gaps.Live.From) {
			return !c.Gaps.Live.To.Less(c.least())
		}
		id, _ = c.Ref().First.Pred() // no error, because no entry has the ID 0-0
		if c.Gaps.None() && !id.Less(c.least()) {
			id = c.skipDeadUpTo(id)
		}
	}
	return false
}

// A dead block has no live entry. It stays in the manifest until its segment is rewritten, and a trim with ACKED can leave any
// number of them side by side. Only live blocks have chunks, so one search among the chunks passes them all.
//
// The result is only a bound, and the gaps decide: a command that deletes the last entry of a block removes the chunk later.

// skipDeadFrom returns a lower bound of the live entries from id on, which follows a dead block. It searches up to c.to.
func (c *coldIter) skipDeadFrom(id streamid.ID) streamid.ID {
	next := c.h.Tail.First // the last chunk has no record
	lo, hi := c.h.IDSpan(KindChunk, id, c.to)
	c.Err = c.tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		next = IDOfKey(key)
		return false, nil
	})
	return streamid.Greater(id, next)
}

// skipDeadUpTo returns an upper bound of the live entries up to id, which precedes a dead block.
func (c *coldIter) skipDeadUpTo(id streamid.ID) streamid.ID {
	if !id.Less(c.h.Tail.First) {
		return streamid.Lesser(id, c.h.Tail.Last)
	}
	// Not Tx.chunkBefore, because an iterator may move while a caller holds a key in tx.KeyBuf.
	it, err := c.tx.KV.Iter(c.h.IDSpan(KindChunk, streamid.ID{}, id))
	if c.Err = err; err != nil {
		return streamid.ID{}
	}
	before, _, err := ChunkAt(it, it.Last()) // before.Last is 0-0 if there is none
	c.Err = keyspace.FirstError(err, it.Close())
	return streamid.Lesser(id, before.Last)
}

// inSegment reports whether id lies within the segment in hand.
func (c *coldIter) inSegment(id streamid.ID) bool {
	n := len(c.refs)
	return n > 0 && !id.Less(c.refs[0].First) && !c.refs[n-1].Last.Less(id)
}

// take makes s the segment in hand, and reports whether there is one.
func (c *coldIter) take(s cold.Segment, err error) bool {
	c.refs, c.Row, c.block, c.Err = s.Refs(), -1, nil, err
	return err == nil && len(c.refs) > 0
}

// RowFrom moves to the first block that ends at id or later, live or not.
func (c *coldIter) RowFrom(id streamid.ID) bool {
	if !c.inSegment(id) && !c.take(c.tx.SegmentFrom(c.h, id)) {
		return false
	}
	i, _ := slices.BinarySearchFunc(c.refs, id, func(r cold.Ref, id streamid.ID) int { return r.Last.Compare(id) })
	return c.enter(i)
}

// rowUpTo moves to the last block that begins at id or earlier, live or not.
func (c *coldIter) rowUpTo(id streamid.ID) bool {
	if !c.inSegment(id) {
		if c.take(c.tx.SegmentFrom(c.h, id)); c.Err != nil || !c.inSegment(id) && !c.take(c.tx.segmentBefore(c.h, id)) {
			return false
		}
	}
	i, found := slices.BinarySearchFunc(c.refs, id, func(r cold.Ref, id streamid.ID) int { return r.First.Compare(id) })
	if !found {
		i--
	}
	return c.enter(i)
}

func (c *coldIter) enter(row int) bool {
	if row != c.Row {
		c.Row, c.block = row, nil
		c.Gaps, c.Err = c.tx.GapsOf(c.h, &c.Ref().Row)
		if c.tx.changedGaps != nil { // the next deletion changes them in place
			c.Gaps.Between = slices.Clone(c.Gaps.Between)
		}
	}
	return c.Err == nil
}

// Load gets the entries of the block in hand. step is the direction of the walk: +1, -1, or 0 for a look-up.
func (c *coldIter) Load(step int) bool {
	if c.block == nil {
		if c.block, c.Err = c.tx.coldBlock(*c.Ref()); c.block == nil && c.Err == nil {
			c.Err = c.missed(step)
		}
		c.loads++
	}
	return c.Err == nil
}

// missed returns the error for the absence of the block in hand.
func (c *coldIter) missed(step int) error {
	m := &cold.Miss{Need: []cold.Ref{*c.Ref()}, Behind: c.loads}
	if step != 0 {
		ahead := *c
		if m.Ahead = ahead.further(step, cold.AheadBytes); ahead.Err != nil {
			return ahead.Err
		}
	}
	c.tx.Missing, c.tx.missHead = m, c.h
	return m
}

// MaxAheadBlocks bounds the blocks that a miss or a wish names beside the one that is needed.
const MaxAheadBlocks = 64

// further moves on from the block in hand, and returns the blocks that it passes, up to about so many plain bytes.
func (c *coldIter) further(step, bytes int) (refs []cold.Ref) {
	for bytes > 0 && len(refs) < MaxAheadBlocks && c.NextBlock(step) {
		refs = append(refs, *c.Ref())
		bytes -= int(c.Ref().Plain)
	}
	return refs
}

// NextBlock moves to the next block with live entries in a direction.
func (c *coldIter) NextBlock(step int) bool {
	if step > 0 {
		next, err := c.Ref().Last.Succ()
		return err == nil && c.BlockFrom(next)
	}
	before, err := c.Ref().First.Pred()
	return err == nil && c.BlockUpTo(before)
}

// seek moves to the first entry from id on.
func (c *coldIter) seek(id streamid.ID) bool {
	if !c.BlockFrom(id) || !c.Load(+1) {
		return false
	}
	c.At, _ = c.block.Search(streamid.Greater(id, c.least()))
	c.At--
	return c.move(+1)
}

// last moves to the last entry.
func (c *coldIter) last() bool {
	if !c.BlockUpTo(c.to) || !c.Load(-1) {
		return false
	}
	var found bool
	if c.At, found = c.block.Search(c.to); found {
		c.At++
	}
	return c.move(-1)
}

// find moves to the entry id, and reports whether there is one.
func (c *coldIter) find(id streamid.ID) (ok bool) {
	if !c.usable() || id.Less(c.least()) || c.to.Less(id) || !c.RowFrom(id) || c.Gaps.Has(id) || !c.Load(0) {
		return false
	}
	c.At, ok = c.block.Search(id)
	return ok
}

// move moves to the next entry in a direction.
func (c *coldIter) move(step int) bool {
	for !c.MoveWithin(step) {
		if !c.NextBlock(step) || !c.Load(step) {
			return false
		}
		if c.At = -1; step < 0 {
			c.At = len(c.block.IDs)
		}
	}
	return !c.to.Less(c.ID()) && !c.ID().Less(c.least())
}

// MoveWithin moves to the next live entry of the block in hand in a direction, whatever the bounds.
func (c *coldIter) MoveWithin(step int) bool {
	for c.At += step; 0 <= c.At && c.At < len(c.block.IDs); c.At += step {
		if id := c.ID(); !c.Gaps.Has(id) && !id.Less(c.h.First) {
			return true
		}
	}
	return false
}

// neighbour returns the next live entry of the block in hand in a direction, or 0-0.
func (c *coldIter) neighbour(step int) streamid.ID {
	if step < 0 && !streamid.Greater(c.Gaps.Live.From, c.h.First).Less(c.ID()) {
		return streamid.ID{}
	}
	if n := *c; n.MoveWithin(step) {
		return n.ID()
	}
	return streamid.ID{}
}

// The methods below are those of an EntryIter whose range has cold entries.

// inColdPart notes whether a move of the cold iterator has found an entry. It reports whether the move has ended there,
// with an entry or with an error.
func (it *EntryIter) inColdPart(found bool) bool {
	it.inCold, it.Err = found, keyspace.FirstError(it.Err, it.cold.Err)
	return found || it.Err != nil
}

// FirstID returns the ID of the first entry. It needs no cold block if the range begins with the first live entry of one, or before.
func (it *EntryIter) FirstID() (streamid.ID, bool) {
	if c := it.cold; c != nil && c.BlockFrom(c.From) && !c.Gaps.Live.From.Less(c.least()) {
		return c.Gaps.Live.From, true
	}
	if !it.First() {
		return streamid.ID{}, false
	}
	return it.ID(), true
}

// lastID returns the ID of the last entry. It needs no cold block if the range ends with the last live entry of one, or after.
func (it *EntryIter) lastID() (streamid.ID, bool) {
	if it.lastHot() {
		return it.ID(), true
	}
	if c := it.cold; c != nil && it.Err == nil && c.BlockUpTo(c.to) && !c.to.Less(c.Gaps.Live.To) {
		return c.Gaps.Live.To, true
	}
	if !it.lastCold() {
		return streamid.ID{}, false
	}
	return it.ID(), true
}

// lastCold moves to the last cold entry, unless a move has failed.
func (it *EntryIter) lastCold() bool {
	return it.cold != nil && it.Err == nil && it.inColdPart(it.cold.last()) && it.inCold
}
