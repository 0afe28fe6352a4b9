package retention

import (
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
	// TrimBlockWork is the number of operations for the deletion of a cold block.
	TrimBlockWork = 32
	// referencesAtOnce is the number of pending or parked entries that a trim lists before it removes them.
	referencesAtOnce = 128
)

// references returns up to most IDs within the chunk c that are pending in g, or else parked there.
func references(tx *store.Tx, h *store.Head, g *store.Group, c *store.Chunk, most int) (ids []streamid.ID, err error) {
	from := streamid.Greater(c.First, h.First)
	err = tx.EachPending(h, g, from, c.Last, func(id streamid.ID, _ store.PendingEntry) (bool, error) {
		ids = append(ids, id)
		return len(ids) < most, nil
	})
	if err != nil || len(ids) > 0 {
		return ids, err
	}
	err = eachParkedWithin(tx, h, g, store.Span{From: from, To: c.Last}, func(id streamid.ID) bool {
		ids = append(ids, id)
		return len(ids) < most
	})
	return ids, err
}

// holdsAny reports whether an entry within the chunk c is pending or parked in a group.
func (f *Finder) holdsAny(c *store.Chunk) (bool, error) {
	for _, g := range f.Holders.Groups {
		if ids, err := references(f.Tx, f.H, g, c, 1); err != nil || len(ids) > 0 {
			return err == nil, err
		}
	}
	return false, f.Tx.Step(len(f.Holders.Groups) / GroupsUnit)
}

// trimCold trims the whole cold blocks. It returns the entries through which the trim goes on one by one: the hot ones, or
// those of the cold block in which it ends. They are 0-0 if there are none.
func (w *refTrim) trimCold() (rest store.Span, err error) {
	tx, h, t, held := w.f.Tx, w.f.H, w.t, 0
	maxLen, isBehindHeld := t.MaxLen, h.First.Less(t.Passed.Before)
	t.MaxLen += t.Passed.Entries
	passed, err := eachColdChunkFrom(tx, h, streamid.Greater(h.First, t.Passed.Before), func(c store.Chunk) (bool, error) {
		first := streamid.Greater(c.First, h.First)
		switch {
		case trimsNothing(t, h) || t.By == protocol.TrimMinID && !first.Less(t.MinID) || w.unread.Less(first):
			return false, nil
		case w.deleted > 0 && c.Live > w.limit-w.deleted:
			return false, nil
		case held == maxHeldBlocks:
			t.Stopped, t.Passed = true, protocol.PassedBlocks{Before: c.First, Entries: t.MaxLen - maxLen}
			return false, nil
		case w.done():
			t.Stopped = true
			return false, nil
		case !takesWholeChunk(t, &c, h.Length) || w.unread.Less(c.Last):
			if w.inBlock = !t.BlocksOnly(); w.inBlock {
				rest = store.Span{From: first, To: c.Last}
			}
			return false, nil
		case t.Refs == protocol.DelRef:
			if all, err := w.dropAllReferences(&c); !all {
				t.Stopped = true
				return false, err
			}
		default:
			if needed, err := w.f.holdsAny(&c); needed || err != nil {
				held, t.MaxLen = held+1, t.MaxLen+c.Live
				return true, err
			}
		}
		w.deleted, w.blocks = w.deleted+c.Live, w.blocks+1
		w.limit = max(w.limit, w.deleted)
		if held > 0 || isBehindHeld {
			return true, DropColdBlock(tx, h, c)
		}
		// A trim of the front leaves no gaps, for which the segment would be rewritten.
		_, _, err := dropChunks(tx, h, c, &protocol.TrimArgs{By: protocol.TrimMaxLen, MaxLen: h.Length - c.Live, Work: 1}, math.MaxUint64)
		return true, err
	})
	if passed {
		rest = store.Span{From: h.HotFrom(), To: h.LastEntry}
	}
	return rest, err
}

// dropAllReferences removes the entries within the chunk c from all groups. all is false if the trim has reached its bound before.
func (w *refTrim) dropAllReferences(c *store.Chunk) (all bool, err error) {
	f := w.f
	if err := f.ListHolders(); err != nil { // for its units
		return false, err
	}
	for _, g := range f.Holders.Groups {
		for {
			ids, err := references(f.Tx, f.H, g, c, referencesAtOnce)
			if err != nil || len(ids) > 0 && w.done() {
				return false, err
			}
			if len(ids) == 0 {
				break
			}
			for _, id := range ids {
				if err := keyspace.FirstError(f.dropReference(g, id), f.Tx.Step(1)); err != nil {
					return false, err
				}
			}
		}
	}
	return true, nil
}

// coldEntriesOver returns the entries in the first cold blocks of h that together have at most so many bytes. It looks at
// twice maxHeldBlocks, so that a trim with ACKED gets past the held ones; the caller comes again for more.
func coldEntriesOver(tx *store.Tx, h *store.Head, overBytes uint64) (n uint64, err error) {
	blocks := 0
	_, err = eachColdChunk(tx, h, func(c store.Chunk) (bool, error) {
		if c.Size() > overBytes {
			return false, nil
		}
		n, overBytes, blocks = n+c.Live, overBytes-c.Size(), blocks+1
		return blocks < 2*maxHeldBlocks, nil
	})
	return n, err
}

// DropColdBlock deletes all entries of the cold chunk c of h, without its block. It is a trim: Head.MaxDeleted stays.
// First and LastEntry may be bounds afterwards.
func DropColdBlock(tx *store.Tx, h *store.Head, c store.Chunk) error {
	it := tx.ColdIter(h, c.First, c.Last)
	if !it.BlockFrom(c.First) {
		return keyspace.FirstError(it.Err, fmt.Errorf("stream: the cold chunk %v of %q has no block", c.First, h.Name))
	}
	if err := tx.PutGaps(h, &it.Ref().Row, &store.Gaps{}); err != nil {
		return err
	}
	h.Tier.Entries -= c.Live
	h.Length -= c.Live
	h.Spared.Forget(&c, c.Last, c.Live)
	ends := store.StreamEnds(0)
	if !h.First.Less(c.First) || h.Length == 0 {
		ends |= store.FirstEnd
	}
	if !c.Last.Less(h.LastEntry) {
		ends |= store.LastEnd
	}
	tx.Unsettle(h, ends)
	tx.Modify(&h.Key)
	c.Drop(c.Live)
	return tx.UpdateChunk(h, &c)
}
