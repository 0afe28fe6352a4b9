package streams

import (
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
)

// coldIter walks the live cold entries of a stream for an entryIter. It needs a block only if that has a live entry
// within its bounds, as far as the manifest and the gaps tell. When a move returns false, err tells whether the entries ended.
type coldIter struct {
	tx       *Tx
	h        *Head
	number   uint64 // of the manifest, which a command may release while the iterator is open
	from, to ID     // both included

	refs  []cold.Ref  // of the segment in hand
	row   int         // index in refs of the block in hand
	gaps  gaps        // of that block
	block *cold.Block // nil until its entries are needed
	at    int         // index in block
	loads int         // blocks whose entries it has got so far
	err   error
}

// coldIter returns an iterator over the cold entries of h, which has some, from from to to.
func (tx *Tx) coldIter(h *Head, from, to ID) *coldIter {
	return &coldIter{tx: tx, h: h, number: h.tier.number, from: from, to: minID(to, h.tier.last)}
}

func (c *coldIter) ref() *cold.Ref { return &c.refs[c.row] }
func (c *coldIter) id() ID         { return ID(c.block.IDs[c.at]) }
func (c *coldIter) value() []byte  { return c.block.Values[c.at] }

// least returns the lower bound, which a trim may have raised since the iterator was opened.
func (c *coldIter) least() ID { return maxID(c.from, c.h.First) }

func (c *coldIter) usable() bool { return c.err == nil && c.h.hasCold() && c.h.tier.number == c.number }

// blockFrom moves to the first block whose last live entry is id or later, if it begins within the bounds.
func (c *coldIter) blockFrom(id ID) bool {
	for id = maxID(id, c.least()); c.usable() && !c.to.Less(id) && c.rowFrom(id); {
		if !c.gaps.none() && !c.gaps.live.to.Less(id) {
			return !c.to.Less(c.gaps.live.from)
		}
		last := ID(c.ref().Last)
		if !last.Less(c.to) {
			break
		}
		if id = following(last); c.gaps.none() {
			id = c.skipDeadFrom(id)
		}
	}
	return false
}

// blockUpTo moves to the last block whose first live entry is id or earlier, if it ends within the bounds.
func (c *coldIter) blockUpTo(id ID) bool {
	for id = minID(id, c.to); c.usable() && !id.Less(c.least()) && c.rowUpTo(id); {
		if !c.gaps.none() && !id.Less(c.gaps.live.from) {
			return !c.gaps.live.to.Less(c.least())
		}
		id, _ = ID(c.ref().First).Pred() // no error, because no entry has the ID 0-0
		if c.gaps.none() && !id.Less(c.least()) {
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
func (c *coldIter) skipDeadFrom(id ID) ID {
	next := c.h.Tail.First // the last chunk has no record
	lo, hi := c.h.idSpan(kindChunk, id, c.to)
	c.err = c.tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		next = idOfKey(key)
		return false, nil
	})
	return maxID(id, next)
}

// skipDeadUpTo returns an upper bound of the live entries up to id, which precedes a dead block.
func (c *coldIter) skipDeadUpTo(id ID) ID {
	if !id.Less(c.h.Tail.First) {
		return minID(id, c.h.Tail.Last)
	}
	// Not Tx.chunkBefore, because an iterator may move while a caller holds a key in tx.KeyBuf.
	it, err := c.tx.KV.Iter(c.h.idSpan(kindChunk, ID{}, id))
	if c.err = err; err != nil {
		return ID{}
	}
	before, _, err := chunkAt(it, it.Last()) // before.Last is 0-0 if there is none
	c.err = keyspace.FirstError(err, it.Close())
	return minID(id, before.Last)
}

// inSegment reports whether id lies within the segment in hand.
func (c *coldIter) inSegment(id ID) bool {
	n := len(c.refs)
	return n > 0 && !id.Less(ID(c.refs[0].First)) && !ID(c.refs[n-1].Last).Less(id)
}

// take makes s the segment in hand, and reports whether there is one.
func (c *coldIter) take(s cold.Segment, err error) bool {
	c.refs, c.row, c.block, c.err = s.Refs(), -1, nil, err
	return err == nil && len(c.refs) > 0
}

// rowFrom moves to the first block that ends at id or later, live or not.
func (c *coldIter) rowFrom(id ID) bool {
	if !c.inSegment(id) && !c.take(c.tx.segmentFrom(c.h, id)) {
		return false
	}
	i, _ := slices.BinarySearchFunc(c.refs, cold.ID(id), func(r cold.Ref, id cold.ID) int { return r.Last.Compare(id) })
	return c.enter(i)
}

// rowUpTo moves to the last block that begins at id or earlier, live or not.
func (c *coldIter) rowUpTo(id ID) bool {
	if !c.inSegment(id) {
		if c.take(c.tx.segmentFrom(c.h, id)); c.err != nil || !c.inSegment(id) && !c.take(c.tx.segmentBefore(c.h, id)) {
			return false
		}
	}
	i, found := slices.BinarySearchFunc(c.refs, cold.ID(id), func(r cold.Ref, id cold.ID) int { return r.First.Compare(id) })
	if !found {
		i--
	}
	return c.enter(i)
}

func (c *coldIter) enter(row int) bool {
	if row != c.row {
		c.row, c.block = row, nil
		c.gaps, c.err = c.tx.gapsOf(c.h, &c.ref().Row)
		if c.tx.changedGaps != nil { // the next deletion changes them in place
			c.gaps.between = slices.Clone(c.gaps.between)
		}
	}
	return c.err == nil
}

// load gets the entries of the block in hand. step is the direction of the walk: +1, -1, or 0 for a look-up.
func (c *coldIter) load(step int) bool {
	if c.block == nil {
		if c.block, c.err = c.tx.coldBlock(*c.ref()); c.block == nil && c.err == nil {
			c.err = c.missed(step)
		}
		c.loads++
	}
	return c.err == nil
}

// missed returns the error for the absence of the block in hand.
func (c *coldIter) missed(step int) error {
	m := &cold.Miss{Need: []cold.Ref{*c.ref()}, Behind: c.loads}
	if step != 0 {
		ahead := *c
		if m.Ahead = ahead.further(step, cold.AheadBytes); ahead.err != nil {
			return ahead.err
		}
	}
	c.tx.miss, c.tx.missHead = m, c.h
	return m
}

// maxAheadBlocks bounds the blocks that a miss or a wish names beside the one that is needed.
const maxAheadBlocks = 64

// further moves on from the block in hand, and returns the blocks that it passes, up to about so many plain bytes.
func (c *coldIter) further(step, bytes int) (refs []cold.Ref) {
	for bytes > 0 && len(refs) < maxAheadBlocks && c.nextBlock(step) {
		refs = append(refs, *c.ref())
		bytes -= int(c.ref().Plain)
	}
	return refs
}

// nextBlock moves to the next block with live entries in a direction.
func (c *coldIter) nextBlock(step int) bool {
	if step > 0 {
		next, err := ID(c.ref().Last).Succ()
		return err == nil && c.blockFrom(next)
	}
	before, err := ID(c.ref().First).Pred()
	return err == nil && c.blockUpTo(before)
}

// seek moves to the first entry from id on.
func (c *coldIter) seek(id ID) bool {
	if !c.blockFrom(id) || !c.load(+1) {
		return false
	}
	c.at, _ = c.block.Search(cold.ID(maxID(id, c.least())))
	c.at--
	return c.move(+1)
}

// last moves to the last entry.
func (c *coldIter) last() bool {
	if !c.blockUpTo(c.to) || !c.load(-1) {
		return false
	}
	var found bool
	if c.at, found = c.block.Search(cold.ID(c.to)); found {
		c.at++
	}
	return c.move(-1)
}

// find moves to the entry id, and reports whether there is one.
func (c *coldIter) find(id ID) (ok bool) {
	if !c.usable() || id.Less(c.least()) || c.to.Less(id) || !c.rowFrom(id) || c.gaps.has(id) || !c.load(0) {
		return false
	}
	c.at, ok = c.block.Search(cold.ID(id))
	return ok
}

// move moves to the next entry in a direction.
func (c *coldIter) move(step int) bool {
	for !c.moveWithin(step) {
		if !c.nextBlock(step) || !c.load(step) {
			return false
		}
		if c.at = -1; step < 0 {
			c.at = len(c.block.IDs)
		}
	}
	return !c.to.Less(c.id()) && !c.id().Less(c.least())
}

// moveWithin moves to the next live entry of the block in hand in a direction, whatever the bounds.
func (c *coldIter) moveWithin(step int) bool {
	for c.at += step; 0 <= c.at && c.at < len(c.block.IDs); c.at += step {
		if id := c.id(); !c.gaps.has(id) && !id.Less(c.h.First) {
			return true
		}
	}
	return false
}

// neighbour returns the next live entry of the block in hand in a direction, or 0-0.
func (c *coldIter) neighbour(step int) ID {
	if step < 0 && !maxID(c.gaps.live.from, c.h.First).Less(c.id()) {
		return ID{}
	}
	if n := *c; n.moveWithin(step) {
		return n.id()
	}
	return ID{}
}

// The methods below are those of an entryIter whose range has cold entries.

// inColdPart notes whether a move of the cold iterator has found an entry. It reports whether the move has ended there,
// with an entry or with an error.
func (it *entryIter) inColdPart(found bool) bool {
	it.inCold, it.err = found, keyspace.FirstError(it.err, it.cold.err)
	return found || it.err != nil
}

// firstID returns the ID of the first entry. It needs no cold block if the range begins with the first live entry of one, or before.
func (it *entryIter) firstID() (ID, bool) {
	if c := it.cold; c != nil && c.blockFrom(c.from) && !c.gaps.live.from.Less(c.least()) {
		return c.gaps.live.from, true
	}
	if !it.first() {
		return ID{}, false
	}
	return it.id(), true
}

// lastID returns the ID of the last entry. It needs no cold block if the range ends with the last live entry of one, or after.
func (it *entryIter) lastID() (ID, bool) {
	if it.lastHot() {
		return it.id(), true
	}
	if c := it.cold; c != nil && it.err == nil && c.blockUpTo(c.to) && !c.to.Less(c.gaps.live.to) {
		return c.gaps.live.to, true
	}
	if !it.lastCold() {
		return ID{}, false
	}
	return it.id(), true
}

// lastCold moves to the last cold entry, unless a move has failed.
func (it *entryIter) lastCold() bool {
	return it.cold != nil && it.err == nil && it.inColdPart(it.cold.last()) && it.inCold
}
