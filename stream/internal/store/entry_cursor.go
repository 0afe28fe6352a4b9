package store

import (
	"fmt"

	"millrace/stream/streamid"
)

// EntryCursor looks up entries of a stream by their IDs. Where the IDs rise, most look-ups stay in a block or
// cost one step of an iterator.
type EntryCursor struct {
	Tx *Tx
	H  *Head
	// Narrow makes each look-up open an iterator for its ID alone. Otherwise the cursor sees the entries as they were at
	// its first look-up.
	Narrow bool
	// prepaid says that the caller has counted the block, because other replicas may find the entry in a cache.
	prepaid bool
	it      *EntryIter // nil until the first look-up
}

// cursorSteps is the number of steps that a cursor takes before it searches.
const cursorSteps = 4

// EntryCursor returns a cursor over the entries of h. The caller closes it.
func (tx *Tx) EntryCursor(h *Head) *EntryCursor { return &EntryCursor{Tx: tx, H: h} }

// Get returns the value of the entry id, and whether there is one. The value is valid until the next look-up.
func (c *EntryCursor) Get(id streamid.ID) (raw []byte, ok bool, err error) {
	if ok, err = c.find(id); !ok {
		return nil, false, err
	}
	raw = c.it.Value()
	if c.it.Alone() {
		err = c.it.stored.Error()
	}
	return raw, err == nil, err
}

// find moves c.it to the entry id, and reports whether there is one.
func (c *EntryCursor) find(id streamid.ID) (ok bool, err error) {
	from, to := streamid.ID{}, streamid.Max
	if c.Narrow {
		from, to, err = id, id, c.Close()
	}
	if c.it == nil && err == nil {
		c.it, err = c.Tx.EntryIter(c.H, from, to)
	}
	if err != nil {
		return false, err
	}
	c.it.metered = !c.prepaid
	if ok = c.it.find(id); c.it.Err != nil {
		return false, c.Close()
	}
	return ok, nil
}

// ExistsWithoutBlock reports whether the entry id, which was once added, is still there. It needs no cold block.
func (c *EntryCursor) ExistsWithoutBlock(id streamid.ID) (bool, error) {
	if !c.H.IsCold(id) {
		return c.find(id)
	}
	blocks := c.Tx.ColdIter(c.H, id, id)
	exists := blocks.RowFrom(id) && !blocks.Gaps.Has(id)
	return exists, blocks.Err
}

// maxWalkBlockBytes bounds the blocks that a call reads for pending entries that its arguments do not name. Each of them may
// lie in another block: otherwise one XAUTOCLAIM that looks at 100,000 would read 3 GiB.
const maxWalkBlockBytes = 32 << 20

// Exhausted reports whether a walk over pending entries has to end before its next look-up. It allows each walk one
// look-up, so that all commands of an EXEC and all streams of an XREADGROUP make progress.
func (c *EntryCursor) Exhausted() bool { return c.it != nil && c.Tx.blockBytes >= maxWalkBlockBytes }

// Erase deletes the stored entry id, which is live. The caller updates the counts and the ends of the stream.
// Erase moves Head.First if id is there and the next live entry is in the same block.
func (c *EntryCursor) Erase(id streamid.ID) error {
	tx, h := c.Tx, c.H
	h.Spared.Front = nil
	if h.IsCold(id) {
		return c.eraseCold(id)
	}
	if h.Tier != nil {
		h.Tier.Upload.NoteDeleted(id)
	}
	if h.Open != nil && h.Open.Spans(id) {
		if err := tx.Seal(h); err != nil {
			return err
		}
	}
	if h.Span.None() {
		return tx.Batch.Delete(tx.IDKey(h, KindEntry, id))
	}
	if err := c.findStored(id); err != nil {
		return err
	}
	it := c.it
	if it.Alone() {
		return tx.Batch.Delete(tx.IDKey(h, KindEntry, id))
	}
	b, last := it.In, it.In.Last()
	if it.modified != h.Modified {
		var err error
		if it.Holes, err = tx.holesOf(h, last); err != nil {
			return err
		}
	}
	live, _ := b.search(h.First)
	for live < len(b.IDs) && (live == it.At || it.Holes.Has(live)) {
		live++
	}
	switch {
	case live == len(b.IDs):
		return tx.DropBlock(h, last, it.Holes)
	case id == h.First:
		h.First = b.IDs[live]
		return tx.ReclaimLater(h)
	}
	it.Holes.Set(it.At)
	return tx.PutHoles(h, last, it.Holes)
}

// findStored moves c.it to the entry id, which is live and in no open block.
func (c *EntryCursor) findStored(id streamid.ID) error {
	if c.it != nil && c.it.find(id) && c.it.In == &c.it.Decoded {
		return nil
	}
	if err := c.Close(); err != nil { // it may be older than the block
		return err
	}
	ok, err := c.find(id)
	if err == nil && !ok {
		err = fmt.Errorf("stream: the entry %v of %q is not stored", id, c.H.Name)
	}
	return err
}

// Erased tells c that Head.Modified has changed only for its own deletion, so that the holes it knows are current.
func (c *EntryCursor) Erased() {
	if c.it != nil {
		c.it.modified = c.H.Modified
	}
}

// Close closes the iterator. The next look-up opens another.
func (c *EntryCursor) Close() error {
	it := c.it
	if c.it = nil; it == nil {
		return nil
	}
	return it.Close()
}
