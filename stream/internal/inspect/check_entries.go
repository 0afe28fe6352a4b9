package inspect

import (
	"encoding/binary"
	"fmt"
	"iter"
	"maps"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// entriesCheck collects the entries of one stream as they are stored.
type entriesCheck struct {
	// packed has the blocks in the order of their keys. A stream may have billions of entries, so a block is only its number
	// of entries, and for each the varints by which ms, seq and the deadline differ from those of the entry before.
	packed []byte
	last   store.EntryEnd // the last one in packed; AtMS is zero for an entry without a deadline
	holes  map[streamid.ID]store.Holes
}

// addBlock takes an entry or a block. rest is its key after the kind.
func (c *entriesCheck) addBlock(rest, value []byte) error {
	b, err := checkedBlock(rest, value)
	if err != nil {
		return err
	}
	c.packed = binary.AppendUvarint(c.packed, uint64(len(b.IDs)))
	for i, id := range b.IDs {
		e := store.EntryEnd{AtMS: store.EndOf(b.Values[i]), ID: id}
		c.packed = binary.AppendVarint(c.packed, int64(e.ID.MS-c.last.ID.MS))
		c.packed = binary.AppendVarint(c.packed, int64(e.ID.Seq-c.last.ID.Seq))
		c.packed = binary.AppendVarint(c.packed, e.AtMS-c.last.AtMS)
		c.last = e
	}
	return nil
}

// checkedBlock decodes an entry or a block, and checks the format of each entry. rest is its key after the kind.
func checkedBlock(rest, value []byte) (b store.Block, err error) {
	last, several, ok := store.ParseEntryKey(rest)
	switch {
	case !ok:
		err = fmt.Errorf("stream: %d bytes after the kind", len(rest))
	case several:
		err = b.Decode(last, value)
	default:
		b.Add(last, value)
	}
	for i := 0; err == nil && i < len(b.Values); i++ {
		_, err = protocol.EntryWords(b.Values[i])
	}
	return b, err
}

func (c *entriesCheck) addHoles(rest, value []byte) (err error) {
	if len(rest) != streamid.Size {
		return fmt.Errorf("stream: %d bytes after the kind", len(rest))
	}
	if c.holes == nil {
		c.holes = make(map[streamid.ID]store.Holes)
	}
	c.holes[store.IDOfKey(rest)], err = store.DecodeHoles(value)
	return err
}

// blocks yields the entries of each block. They are valid until the next one.
func (c *entriesCheck) blocks(yield func([]store.EntryEnd) bool) {
	var b []store.EntryEnd
	var e store.EntryEnd
	for r := keyspace.NewReader(c.packed); len(r.Rest) > 0; b = b[:0] {
		for range r.Uvarint() {
			e.ID.MS += uint64(r.Varint())
			e.ID.Seq += uint64(r.Varint())
			e.AtMS += r.Varint()
			b = append(b, e)
		}
		if !yield(b) {
			return
		}
	}
}

// liveIn removes the entries of a block that are trimmed or deleted.
func (c *entriesCheck) liveIn(b []store.EntryEnd, h *store.Head) []store.EntryEnd {
	dead, live := c.holes[b[len(b)-1].ID], b[:0]
	for i, e := range b {
		if !e.ID.Less(h.First) && !dead.Has(i) {
			live = append(live, e)
		}
	}
	return live
}

// live returns the entries that are neither trimmed nor deleted.
func (c *entriesCheck) live(h *store.Head) iter.Seq[store.EntryEnd] {
	return func(yield func(store.EntryEnd) bool) {
		for b := range c.blocks {
			for _, e := range c.liveIn(b, h) {
				if !yield(e) {
					return
				}
			}
		}
	}
}

// finish verifies the blocks and their holes against h.
func (c *entriesCheck) finish(err *keyspace.Findings, h *store.Head) {
	g, before, trimmed := h.Garbage, streamid.ID{}, uint64(0)
	for last := range c.holes {
		err.That(g.DueMS != 0 && g.MayHaveHoles(last), "the holes of %v are outside %+v", last, g)
		err.That(!h.Last.Less(last), "the holes of %v are beyond the greatest ID", last)
	}
	unused := maps.Clone(c.holes)
	for b := range c.blocks {
		first, last := b[0].ID, b[len(b)-1].ID
		err.That(before.IsZero() || before.Less(first), "the block %v overlaps the one before", last)
		err.That(!h.Last.Less(last), "the block %v is beyond the greatest ID", last)
		before = last
		delete(unused, last)
		if last.Less(h.First) {
			err.That(h.Trimmed.Count > 0 && !last.Less(h.Trimmed.From), "the trimmed entry %v is outside %+v", last, h.Trimmed)
			trimmed++
			continue
		}
		err.That(!h.Span.End(first).Less(last), "the block from %v to %v is wider than %+v", first, last, h.Span)
		live := len(c.liveIn(b, h))
		err.That(live > 0, "the block %v has no live entry", last)
		err.That(live == len(b) || g.DueMS != 0, "the block %v has deleted entries, and nothing is due", last)
	}
	for last := range unused {
		err.That(h.Length == 0 || last.Less(h.First), "the holes of %v have no block", last)
	}
	if h.Span.None() {
		err.Count("trimmed entries", h.Trimmed.Count, trimmed)
	}
}
