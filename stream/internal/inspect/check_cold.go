package inspect

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/store"
	"millrace/stream/internal/tier"
	"millrace/stream/streamid"
)

// tierCheck collects the records of tiered storage; see [Check]. It reads no bucket. Manifests stand apart from their
// streams, so that both are kept until the end.
type tierCheck struct {
	streams  []coldStream
	segments map[string]cold.Segment // by their keys, until a stream claims them
	keys     []string                // of segments, in order
	orphans  []store.Orphans
	objects  map[string]bool // of manifests, uploads and garbage
	hints    map[string][]byte
	loaded   *store.LoadedList // nil: there was no list
	blocks   map[string]bool   // the references in the keys of loaded blocks
}

// coldStream is the part of a valueCheck that the manifest has to agree with.
type coldStream struct {
	head   *store.Head
	chunks []store.Chunk              // the cold ones
	gaps   map[streamid.ID]store.Gaps // by the last IDs of their blocks
}

func newTierCheck() tierCheck {
	return tierCheck{segments: map[string]cold.Segment{}, objects: map[string]bool{}, hints: map[string][]byte{}, blocks: map[string]bool{}}
}

// add takes a system key of tiered storage.
func (c *tierCheck) add(key, value []byte) error {
	if _, err := printTierValue(key, value); err != nil {
		return fmt.Errorf("%s: %w", store.PrintKey(key), err)
	}
	switch key[4] { // printTierValue has decoded each record before
	case kv.SystemSegment:
		s, _ := cold.DecodeSegment(value)
		c.segments[string(key)], c.keys = s, append(c.keys, string(key))
		return c.addObject(s.Object)
	case kv.SystemGarbage:
		g, _ := tier.DecodeGarbage(key, value)
		return c.addObject(g.Object)
	case kv.SystemOrphans:
		o, _ := tier.DecodeOrphans(key, value)
		c.orphans = append(c.orphans, o)
	case kv.SystemTierHint:
		c.hints[string(key)] = bytes.Clone(value)
	case kv.SystemLoaded:
		c.loaded, _ = store.DecodeLoaded(value)
	case kv.SystemBlock:
		c.blocks[string(key[tier.SystemKeyLen:])] = true
	}
	return nil
}

// addObject fails for an object that has a record already. For example, it must not be both garbage and in a manifest.
func (c *tierCheck) addObject(name string) error {
	if c.objects[name] {
		return fmt.Errorf("stream: the object %s has two records", name)
	}
	c.objects[name] = true
	return nil
}

// finish verifies that each record belongs to a stream or is an orphan, and that each loaded block is listed.
func (c *tierCheck) finish(sys *keyspace.System, firstSlot uint16) error {
	err := keyspace.Findings{}
	err.That(sys.Tiered || len(c.streams)+len(c.objects)+len(c.blocks) == 0, "stream: the shard has records of tiering, and does not say so")
	for _, s := range c.streams {
		if e := c.finishStream(&s, kv.SectionSlot(firstSlot, kv.Slot(s.head.Name))); e != nil {
			return fmt.Errorf("stream %q: %w", s.head.Name, e)
		}
	}
	for key := range c.segments {
		err.That(c.orphaned(key), "%s: a segment without a stream", store.PrintKey([]byte(key)))
	}
	for key := range c.hints {
		err.That(false, "%s: a hint without work", store.PrintKey([]byte(key)))
	}
	listed := 0
	if c.loaded != nil {
		listed = len(c.loaded.Blocks)
		for _, b := range c.loaded.Blocks {
			err.That(c.blocks[string(b.Ref.Append(nil))], "stream: the loaded block %v of %s is not stored", b.Ref.Last, b.Ref.Object)
		}
	}
	err.Count("loaded blocks", uint64(listed), uint64(len(c.blocks)))
	return err.First
}

// orphaned reports whether _TIERSWEEP will move the segment at key to the garbage list.
func (c *tierCheck) orphaned(key string) bool {
	return slices.ContainsFunc(c.orphans, func(o store.Orphans) bool {
		return string(o.From) <= key && key < string(store.SegmentKey(o.Home, o.Number+1, streamid.ID{}))
	})
}

// claim takes the record at key for a stream.
func (c *tierCheck) claim(err *keyspace.Findings, key string) cold.Segment {
	s, ok := c.segments[key]
	err.That(ok, "%s is missing", store.PrintKey([]byte(key)))
	err.That(!c.orphaned(key), "%s is in use and an orphan", store.PrintKey([]byte(key)))
	delete(c.segments, key)
	return s
}

// finishStream compares a stream with its hint, its upload and its manifest.
func (c *tierCheck) finishStream(s *coldStream, home uint16) error {
	h, t, err := s.head, s.head.Tier, keyspace.Findings{}
	hintKey := string(append(kv.SystemKey(home, kv.SystemTierHint), h.Name...))
	err.That(bytes.Equal(c.hints[hintKey], t.Hint()), "the hint is %x, not %x", c.hints[hintKey], t.Hint())
	delete(c.hints, hintKey)
	if t.Upload.Object != "" {
		u := c.claim(&err, string(store.SegmentKey(home, h.Number, streamid.ID{})))
		err.That(u.Object == t.Upload.Object, "the upload is %q, but its record says %q", t.Upload.Object, u.Object)
	}
	if !h.HasCold() {
		return err.First
	}
	var rows []cold.Row
	from, _ := slices.BinarySearch(c.keys, string(store.SegmentKey(home, t.Number, streamid.ID{Seq: 1})))
	to, _ := slices.BinarySearch(c.keys, string(store.SegmentKey(home, t.Number+1, streamid.ID{})))
	for _, key := range c.keys[from:to] {
		rows = append(rows, c.claim(&err, key).Rows...)
	}
	err.Count("segments", t.Segments, uint64(to-from))
	s.checkRows(&err, rows)
	return err.First
}

// checkRows verifies that each block with live entries has one chunk, and that the head names the live ends.
func (s *coldStream) checkRows(err *keyspace.Findings, rows []cold.Row) {
	h, chunks, gapsFound := s.head, s.chunks, 0
	var first, last store.Span // the live entries of the first and the last block that has any
	for i := range rows {
		ids := store.SpanOf(&rows[i])
		err.That(!ids.From.Less(h.Tier.From) && h.IsCold(ids.To), "the block %v is outside the cold range", ids.To)
		err.That(i == 0 || rows[i-1].Last.Less(ids.From), "the cold block %v overlaps the one before", ids.To)
		g, deleted := s.gaps[ids.To]
		if deleted {
			gapsFound++
			err.That(g.None() || !g.Live.From.Less(ids.From) && !ids.To.Less(g.Live.To), "the gaps of %v are outside their block", ids.To)
		} else {
			g.Live = ids
		}
		if g.None() || g.Live.To.Less(h.First) {
			continue
		}
		if len(chunks) == 0 {
			err.That(false, "the cold block %v has no chunk", ids.To)
			return
		}
		c, whole := chunks[0], !deleted && !ids.From.Less(h.First)
		if last, chunks = g.Live, chunks[1:]; first.To.IsZero() {
			first = last
			err.That(!g.Has(h.First), "the first entry %v is not in the first cold block %v", h.First, ids.To)
		}
		err.That(!streamid.Greater(g.Live.From, h.First).Less(c.First) && !c.Last.Less(g.Live.To), "chunk %v is not that of the cold block %v", c.First, ids.To)
		count := uint64(rows[i].Count)
		err.That(c.Live == count || c.Live < count && !whole, "chunk %v has %d live entries, and its block %d", c.First, c.Live, count)
	}
	err.That(len(chunks) == 0, "%d cold chunks have no block", len(chunks))
	err.That(gapsFound == len(s.gaps), "%d gaps have no block", len(s.gaps)-gapsFound)
	err.That(!h.IsCold(h.LastEntry) || h.LastEntry == last.To, "last entry %v, not %v", h.LastEntry, last.To)
}

// addGaps takes the gaps of a cold block. rest is their key after the kind.
func (c *valueCheck) addGaps(rest, value []byte) (err error) {
	if len(rest) != streamid.Size {
		return fmt.Errorf("stream: %d bytes after the kind", len(rest))
	}
	if c.cold.gaps == nil {
		c.cold.gaps = make(map[streamid.ID]store.Gaps)
	}
	c.cold.gaps[store.IDOfKey(rest)], err = store.DecodeGaps(value)
	return err
}

// checkCold verifies the counts of the cold entries against their chunks, and that no cold entry is stored. It runs after
// checkChunks.
func (c *valueCheck) checkCold(err *keyspace.Findings) {
	h, t := c.head, c.head.Tier
	err.That(len(c.cold.gaps) == 0 || h.HasCold() && t.DeletedMS != 0, "there are gaps of cold blocks, and no rewrite is due")
	if t == nil {
		return
	}
	var entries, size uint64
	for _, n := range c.cold.chunks {
		entries, size = entries+n.Live, size+h.SizeOf(&n)
	}
	err.Count("cold entries", t.Entries, entries)
	err.Count("cold bytes", t.Bytes, size)
	err.That(h.HasCold() == (entries > 0), "the manifest number is %d, with %d cold entries", t.Number, entries)
	for b := range c.stored.blocks {
		err.That(!h.IsCold(b[0].ID), "an entry up to %v is both stored and cold", t.Last)
		break
	}
}
