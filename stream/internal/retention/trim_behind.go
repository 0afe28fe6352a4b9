package retention

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// One job that waits for its retry keeps Head.First in place for a long time. Meanwhile, trims delete the entries behind the zone of
// spared ones, and they must keep up with the writers. Most of these entries are held by no group, so a trim need not look them up:
//
//   - It deletes whole chunks by their counts, and the entries of these by the range of their keys.
//   - It deletes the other entries by a list that it has read ahead (store.ZoneFront), because an exact cap takes one for each XADD.
//
// For example, the chunks have 100 entries, 1-0 is spared, and 550-0 is pending in a group with retries. XTRIM MINID 820 takes:
//
//	entries          how
//	2-0 to 100-0     by the list
//	101-0 to 500-0   as whole chunks
//	501-0 to 549-0   by the list
//	550-0 to 600-0   by a look at the groups, in sparingTrim.walk
//	601-0 to 800-0   as whole chunks
//	801-0 to 819-0   by the list

// dropUnheld deletes the hot entries behind the zone, up to one that the trim has to look up in the groups.
func (w *sparingTrim) dropUnheld() error {
	h, s := w.f.H, &w.f.H.Spared
	if err := w.f.Close(nil); err != nil { // its iterators would not see these deletions
		return err
	}
	for s.Count > 0 && h.Unspared() > 0 && !h.IsCold(s.Zone.UpTo) && w.reaches(s.Zone.UpTo, 1) {
		c, err := chunkBehindZone(w.f.Tx, h)
		if err != nil {
			return err
		}
		takesAll := w.takesAll(&c)
		mayTakePart := !w.t.ChunksOnly() && !w.t.UnheldOnly && w.reaches(s.Front.First, 1)
		if !takesAll && !mayTakePart || w.mustStop() {
			return nil
		}
		barrier, err := w.barrier()
		if err != nil {
			return err
		}
		before := w.deleted
		isUntouched := !s.Has(c.First) && c.First != h.Tail.First
		if takesAll && isUntouched && c.Last.Less(barrier) {
			err = w.dropChunks(c.First, barrier)
		} else {
			err = w.dropEntries(c)
		}
		if err != nil || w.deleted == before {
			return err
		}
	}
	return nil
}

// takesAll reports whether the trim names all entries of c, the next chunk behind the zone.
func (w *sparingTrim) takesAll(c *store.Chunk) bool {
	return w.reaches(c.Last, c.Live) && c.Live <= w.limit-w.deleted
}

// barrier returns an ID before which whole chunks behind the zone may go.
func (w *sparingTrim) barrier() (barrier streamid.ID, err error) {
	f, s := w.f, &w.f.H.Spared
	barrier = s.RetryFrom
	mayBeCareful := w.t.CarefulID() != streamid.Max && s.HeldFrom.Less(w.end)
	if s.Has(s.HeldFrom) || mayBeCareful {
		f.visits += len(f.Holders.Groups) + len(f.Holders.all)/GroupsUnit
		barrier, err = findHeld(f.Tx, f.H, w.t, s.Zone.UpTo)
	}
	if w.t.Refs == protocol.DelRef {
		barrier = s.HeldFrom
	}
	return barrier, err
}

// dropEntries deletes up to store.MaxBlockEntries entries of c, the next chunk behind the zone. It leaves the last entry of the stream.
func (w *sparingTrim) dropEntries(c store.Chunk) error {
	f, h, s := w.f, w.f.H, &w.f.H.Spared
	f.chunk, f.held = c, true
	for n := 0; n < store.MaxBlockEntries && w.reaches(s.Zone.UpTo, 1); n++ {
		z, err := zoneFront(f.Tx, h)
		if err != nil {
			return err
		}
		id := z.First
		if c.Last.Less(id) || id == h.LastEntry || !id.Less(s.HeldFrom) || !w.reaches(id, 1) {
			break
		}
		w.looked++
		if err := f.Tx.Step(1); err != nil {
			return err
		}
		if err := eraseFirstOfZone(z, f.Tx, h); err != nil {
			return fmt.Errorf("trim entry %v of %q: %w", id, h.Name, err)
		}
		if err := w.remove(store.Span{From: id, To: id}, 1, func() error { return f.countErased(id, false) }); err != nil {
			return err
		}
		if c.First != h.Tail.First {
			z.Chunk = f.chunk
		}
	}
	return f.storeChunk()
}

// dropChunks deletes the chunk that begins with from, and as many of the next ones before barrier as may go. Head.Tail stays.
func (w *sparingTrim) dropChunks(from, barrier streamid.ID) error {
	f, tx, h := w.f, w.f.Tx, w.f.H
	most := uint64(min(max(w.bound()-w.work(), 1), protocol.MaxTrimChunks))
	var cut chunkCut
	ids := store.Span{From: from, To: from}
	lo, hi := tx.Bounds(h, store.KindChunk, from, h.Tail.First)
	err := tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		c, err := store.DecodeChunk(store.IDOfKey(key), value)
		all := store.Chunk{Last: c.Last, Live: cut.deleted + c.Live}
		if err != nil || c.First == h.Tail.First || !c.Last.Less(barrier) || !w.takesAll(&all) {
			return false, err
		}
		ids.To = c.Last
		cut.deleted += c.Live
		cut.size += h.SizeOf(&c)
		cut.chunks++
		return cut.chunks < most, nil
	})
	if err != nil {
		return err
	}
	if heldFrom := h.Spared.HeldFrom; !ids.To.Less(heldFrom) {
		if err := f.ListHolders(); err != nil {
			return err
		}
		if err := missHeld(tx, h, f.Holders.Groups, store.Span{From: streamid.Greater(ids.From, heldFrom), To: ids.To}, cut.deleted); err != nil {
			return err
		}
	}
	return w.remove(ids, cut.deleted, func() error { return f.dropChunksWithin(ids, cut) })
}

// dropChunksWithin deletes the hot chunks within ids, which cut counts. Live entries lie before and after them.
func (f *Finder) dropChunksWithin(ids store.Span, cut chunkCut) error {
	tx, h := f.Tx, f.H
	if err := f.eraseWithin(ids, cut.deleted); err != nil {
		return fmt.Errorf("trim entries of %q: %w", h.Name, err)
	}
	if err := deleteSpan(tx, h, store.KindChunk, ids.From, streamid.Following(ids.To), cut.chunks); err != nil {
		return fmt.Errorf("trim chunks of %q: %w", h.Name, err)
	}
	f.visits += int(cut.chunks)
	if h.Policy != nil {
		h.Policy.Sizes.Bytes -= cut.size
	}
	if h.Tier != nil && !h.Tier.Upload.To.Less(ids.From) {
		h.Tier.Upload.NoteDeleted(ids.From)
		h.Tier.Upload.NoteDeleted(streamid.Lesser(ids.To, h.Tier.Upload.To))
	}
	h.Length -= cut.deleted
	h.Chunks -= cut.chunks
	h.Ahead = h.Ahead[:0]
	h.Following = nil
	h.Spared.Front = nil
	h.Next.Reset()
	tx.Modify(&h.Key)
	touchStopped(tx, h)
	return nil
}

// eraseWithin deletes the n stored entries within ids. The blocks at both ends get holes if they have other live entries.
func (f *Finder) eraseWithin(ids store.Span, n uint64) error {
	tx, h := f.Tx, f.H
	if h.Open != nil && !ids.To.Less(h.Open.IDs[0]) {
		if err := tx.Seal(h); err != nil {
			return err
		}
	}
	it, err := tx.EntryIter(h, ids.From, streamid.Max)
	if err != nil {
		return err
	}
	from, end, err := punchEnds(it, ids)
	if err = keyspace.FirstError(it.Close(), err); err != nil || !from.Less(end) {
		return err
	}
	if g := &h.Garbage; (store.Span{From: g.From, To: g.To}).Meets(store.Span{From: from, To: end}) {
		if err := f.deleteRecords(store.KindHoles, from, end, n); err != nil {
			return err
		}
	}
	return f.deleteRecords(store.KindEntry, from, end, n)
}

// deleteRecords is deleteSpan for the records of n entries. It counts its work, which depends on the sizes of their blocks.
func (f *Finder) deleteRecords(kind byte, from, end streamid.ID, n uint64) error {
	tx, h := f.Tx, f.H
	if n >= store.RangeDeleteMin {
		return deleteSpan(tx, h, kind, from, end, n)
	}
	it, err := tx.KV.Iter(from.AppendBytes(h.NamedKey(kind, nil)), end.AppendBytes(h.NamedKey(kind, nil)))
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		f.visits++
		err = tx.Batch.Delete(it.Key())
	}
	return keyspace.FirstError(err, it.Error(), it.Close())
}

// punchEnds deletes the entries within ids from the two blocks that may have other live entries. The blocks that end
// in [from, end) have no such entries.
func punchEnds(it *store.EntryIter, ids store.Span) (from, end streamid.ID, err error) {
	if !it.First() {
		return from, end, fmt.Errorf("stream: no entry from %v on", ids.From)
	}
	from = ids.From
	if liveWithin(it, store.Span{From: it.H.First, To: ids.To}) > liveWithin(it, ids) {
		from = streamid.Following(it.In.Last())
		if err := punchBlock(it, ids); err != nil {
			return from, end, err
		}
	}
	if !it.Seek(streamid.Following(ids.To)) {
		return from, end, fmt.Errorf("stream: no entry after %v", ids.To)
	}
	return from, it.ID(), punchBlock(it, ids)
}

// punchBlock makes holes of the entries within ids in the block at it.
func punchBlock(it *store.EntryIter, ids store.Span) error {
	before := it.Holes
	for i, id := range it.In.IDs {
		if ids.Covers(store.Span{From: id, To: id}) {
			it.Holes.Set(i)
		}
	}
	if it.Holes == before {
		return nil
	}
	return it.Tx.PutHoles(it.H, it.In.Last(), it.Holes)
}

// liveWithin returns how many entries within ids the block at it has, without its holes.
func liveWithin(it *store.EntryIter, ids store.Span) (n int) {
	for i, id := range it.In.IDs {
		if ids.Covers(store.Span{From: id, To: id}) && !it.Holes.Has(i) {
			n++
		}
	}
	return n
}

// zoneFront returns the entries behind the zone of h, of which there must be one.
func zoneFront(tx *store.Tx, h *store.Head) (*store.ZoneFront, error) {
	s := &h.Spared
	if s.Front == nil || s.Front.From != s.Zone.UpTo {
		s.Front = &store.ZoneFront{From: s.Zone.UpTo}
	}
	if !s.Front.First.IsZero() {
		return s.Front, nil
	}
	return s.Front, readZoneFront(s.Front, tx, h)
}

// readZoneFront sets z.First and z.Erasures.
func readZoneFront(z *store.ZoneFront, tx *store.Tx, h *store.Head) error {
	it, err := tx.EntryIter(h, z.From, streamid.Max)
	if err != nil {
		return err
	}
	if !it.First() {
		return keyspace.FirstError(it.Close(), fmt.Errorf("stream: %q has no entry from %v on", h.Name, z.From))
	}
	depth := int(askDepth(tx.State, h, h.Unspared()))
	z.First = it.ID()
	z.Erasures = make([]store.Erasure, 0, depth)
	var e store.Erasure
	live := 0
	for ok := true; ok && it.In == &it.Decoded; ok = len(z.Erasures) < depth && it.Next() {
		if last := it.In.Last(); last != e.Last {
			e = store.Erasure{Last: last, Holes: it.Holes, IsAlone: it.Alone()}
			live = liveWithin(it, store.Span{From: h.First, To: streamid.Max})
		}
		live--
		e.ID = it.ID()
		if e.Empties = live == 0; !e.Empties {
			e.Holes.Set(it.At)
		}
		z.Erasures = append(z.Erasures, e)
	}
	return it.Close()
}

// eraseFirstOfZone is store.EntryCursor.Erase for z.First.
func eraseFirstOfZone(z *store.ZoneFront, tx *store.Tx, h *store.Head) error {
	if len(z.Erasures) == 0 {
		if h.Open != nil && h.Open.Spans(z.First) {
			if err := tx.Seal(h); err != nil {
				return err
			}
		}
		if err := readZoneFront(z, tx, h); err != nil {
			return err
		}
	}
	e := z.Erasures[0]
	z.Erasures = z.Erasures[1:]
	z.From = streamid.Following(e.ID)
	z.First = streamid.ID{}
	if len(z.Erasures) > 0 {
		z.First = z.Erasures[0].ID
	}
	if h.Tier != nil {
		h.Tier.Upload.NoteDeleted(e.ID)
	}
	switch {
	case e.IsAlone:
		return tx.Batch.Delete(tx.IDKey(h, store.KindEntry, e.ID))
	case e.Empties:
		return tx.DropBlock(h, e.Last, e.Holes)
	}
	return tx.PutHoles(h, e.Last, e.Holes)
}

// chunkBehindZone returns the chunk of the first entry behind the zone of h.
func chunkBehindZone(tx *store.Tx, h *store.Head) (store.Chunk, error) {
	z, err := zoneFront(tx, h)
	switch {
	case err != nil:
		return store.Chunk{}, err
	case !z.First.Less(h.Tail.First):
		return h.Tail, nil
	case z.Chunk.Last.Less(z.First):
		z.Chunk, err = tx.ChunkOf(h, z.First)
	}
	return z.Chunk, err
}

// firstUnsparedChunk returns the chunk of the first entry of h that is not spared, of which there must be one. It never searches
// backward from the end of the zone, because it would cross the tombstones of all chunks that trims have deleted there.
func firstUnsparedChunk(tx *store.Tx, h *store.Head) (store.Chunk, error) {
	if h.Spared.Count == 0 {
		return tx.FrontChunk(h)
	}
	first := h.Spared.Zone.UpTo
	if h.IsCold(first) {
		c, _, err := nextChunk(tx, h, first)
		return c, err
	}
	return chunkBehindZone(tx, h)
}
