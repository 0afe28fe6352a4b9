package streams

import (
	"fmt"

	"millrace/internal/keyspace"
)

// One job that waits for its retry keeps Head.First in place for a long time. Meanwhile, trims delete the entries behind the zone of
// spared ones, and they must keep up with the writers. Most of these entries are held by no group, so a trim need not look them up:
//
//   - It deletes whole chunks by their counts, and the entries of these by the range of their keys.
//   - It deletes the other entries by a list that it has read ahead (zoneFront), because an exact cap takes one for each XADD.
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

// zoneFront caches the first entries behind the zone, which must be hot. Any other deletion drops it. Replicas may differ in what they
// hold here, so no result, no write and no unit depends on it.
type zoneFront struct {
	from     ID        // the end of the zone for which it is valid
	first    ID        // the first entry from there on; 0-0: it has to be read
	erasures []erasure // of first and the next entries; empty if first was in the open block
	chunk    chunk     // the chunk of first, or an earlier one; never Head.Tail, because that grows
}

// An erasure says how to delete a stored entry, once those before it in zoneFront are deleted.
type erasure struct {
	id      ID
	last    ID    // of its block
	holes   holes // of its block afterwards, or before if the block goes
	isAlone bool
	empties bool // whether it is the last live entry of its block
}

// zoneFront returns the entries behind the zone of h, of which there must be one.
func (tx *Tx) zoneFront(h *Head) (*zoneFront, error) {
	s := &h.spared
	if s.front == nil || s.front.from != s.zone.upTo {
		s.front = &zoneFront{from: s.zone.upTo}
	}
	if !s.front.first.IsZero() {
		return s.front, nil
	}
	return s.front, s.front.read(tx, h)
}

// read sets first and erasures.
func (z *zoneFront) read(tx *Tx, h *Head) error {
	it, err := tx.entryIter(h, z.from, MaxID)
	if err != nil {
		return err
	}
	if !it.first() {
		return keyspace.FirstError(it.close(), fmt.Errorf("stream: %q has no entry from %v on", h.Name, z.from))
	}
	depth := int(tx.state.askDepth(h, h.unspared()))
	z.first = it.id()
	z.erasures = make([]erasure, 0, depth)
	var e erasure
	live := 0
	for ok := true; ok && it.in == &it.decoded; ok = len(z.erasures) < depth && it.next() {
		if last := it.in.last(); last != e.last {
			e = erasure{last: last, holes: it.holes, isAlone: it.alone()}
			live = it.liveWithin(span{h.First, MaxID})
		}
		live--
		e.id = it.id()
		if e.empties = live == 0; !e.empties {
			e.holes.set(it.at)
		}
		z.erasures = append(z.erasures, e)
	}
	return it.close()
}

// liveWithin returns how many entries within ids the block at it has, without its holes.
func (it *entryIter) liveWithin(ids span) (n int) {
	for i, id := range it.in.ids {
		if ids.covers(span{id, id}) && !it.holes.has(i) {
			n++
		}
	}
	return n
}

// eraseFirst is entryCursor.erase for z.first.
func (z *zoneFront) eraseFirst(tx *Tx, h *Head) error {
	if len(z.erasures) == 0 {
		if h.open != nil && h.open.spans(z.first) {
			if err := tx.seal(h); err != nil {
				return err
			}
		}
		if err := z.read(tx, h); err != nil {
			return err
		}
	}
	e := z.erasures[0]
	z.erasures = z.erasures[1:]
	z.from = following(e.id)
	z.first = ID{}
	if len(z.erasures) > 0 {
		z.first = z.erasures[0].id
	}
	if h.tier != nil {
		h.tier.upload.noteDeleted(e.id)
	}
	switch {
	case e.isAlone:
		return tx.Batch.Delete(tx.idKey(h, kindEntry, e.id))
	case e.empties:
		return tx.dropBlock(h, e.last, e.holes)
	}
	return tx.putHoles(h, e.last, e.holes)
}

// chunkBehindZone returns the chunk of the first entry behind the zone of h.
func (tx *Tx) chunkBehindZone(h *Head) (chunk, error) {
	z, err := tx.zoneFront(h)
	switch {
	case err != nil:
		return chunk{}, err
	case !z.first.Less(h.Tail.First):
		return h.Tail, nil
	case z.chunk.Last.Less(z.first):
		z.chunk, err = tx.chunkOf(h, z.first)
	}
	return z.chunk, err
}

// dropUnheld deletes the hot entries behind the zone, up to one that the trim has to look up in the groups.
func (w *sparingTrim) dropUnheld() error {
	h, s := w.f.h, &w.f.h.spared
	if err := w.f.close(nil); err != nil { // its iterators would not see these deletions
		return err
	}
	for s.count > 0 && h.unspared() > 0 && !h.isCold(s.zone.upTo) && w.reaches(s.zone.upTo, 1) {
		c, err := w.f.tx.chunkBehindZone(h)
		if err != nil {
			return err
		}
		takesAll := w.takesAll(&c)
		mayTakePart := !w.t.chunksOnly() && !w.t.unheldOnly && w.reaches(s.front.first, 1)
		if !takesAll && !mayTakePart || w.mustStop() {
			return nil
		}
		barrier, err := w.barrier()
		if err != nil {
			return err
		}
		before := w.deleted
		isUntouched := !s.has(c.First) && c.First != h.Tail.First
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
func (w *sparingTrim) takesAll(c *chunk) bool {
	return w.reaches(c.Last, c.Live) && c.Live <= w.limit-w.deleted
}

// barrier returns an ID before which whole chunks behind the zone may go.
func (w *sparingTrim) barrier() (barrier ID, err error) {
	f, s := w.f, &w.f.h.spared
	barrier = s.retryFrom
	mayBeCareful := w.t.carefulID() != MaxID && s.heldFrom.Less(w.end)
	if s.has(s.heldFrom) || mayBeCareful {
		f.visits += len(f.holders.groups) + len(f.holders.all)/groupsUnit
		barrier, err = f.tx.findHeld(f.h, w.t, s.zone.upTo)
	}
	if w.t.refs == delRef {
		barrier = s.heldFrom
	}
	return barrier, err
}

// dropEntries deletes up to maxBlockEntries entries of c, the next chunk behind the zone. It leaves the last entry of the stream.
func (w *sparingTrim) dropEntries(c chunk) error {
	f, h, s := w.f, w.f.h, &w.f.h.spared
	f.chunk, f.held = c, true
	for n := 0; n < maxBlockEntries && w.reaches(s.zone.upTo, 1); n++ {
		z, err := f.tx.zoneFront(h)
		if err != nil {
			return err
		}
		id := z.first
		if c.Last.Less(id) || id == h.LastEntry || !id.Less(s.heldFrom) || !w.reaches(id, 1) {
			break
		}
		w.looked++
		if err := f.tx.Step(1); err != nil {
			return err
		}
		if err := z.eraseFirst(f.tx, h); err != nil {
			return fmt.Errorf("trim entry %v of %q: %w", id, h.Name, err)
		}
		if err := w.remove(span{id, id}, 1, func() error { return f.countErased(id, false) }); err != nil {
			return err
		}
		if c.First != h.Tail.First {
			z.chunk = f.chunk
		}
	}
	return f.storeChunk()
}

// dropChunks deletes the chunk that begins with from, and as many of the next ones before barrier as may go. Head.Tail stays.
func (w *sparingTrim) dropChunks(from, barrier ID) error {
	f, tx, h := w.f, w.f.tx, w.f.h
	most := uint64(min(max(w.bound()-w.work(), 1), maxTrimChunks))
	var cut chunkCut
	ids := span{from, from}
	lo, hi := tx.bounds(h, kindChunk, from, h.Tail.First)
	err := tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		c, err := decodeChunk(idOfKey(key), value)
		all := chunk{Last: c.Last, Live: cut.deleted + c.Live}
		if err != nil || c.First == h.Tail.First || !c.Last.Less(barrier) || !w.takesAll(&all) {
			return false, err
		}
		ids.to = c.Last
		cut.deleted += c.Live
		cut.size += h.sizeOf(&c)
		cut.chunks++
		return cut.chunks < most, nil
	})
	if err != nil {
		return err
	}
	if heldFrom := h.spared.heldFrom; !ids.to.Less(heldFrom) {
		if err := f.listHolders(); err != nil {
			return err
		}
		if err := tx.missHeld(h, f.holders.groups, span{maxID(ids.from, heldFrom), ids.to}, cut.deleted); err != nil {
			return err
		}
	}
	return w.remove(ids, cut.deleted, func() error { return f.dropChunksWithin(ids, cut) })
}

// dropChunksWithin deletes the hot chunks within ids, which cut counts. Live entries lie before and after them.
func (f *finder) dropChunksWithin(ids span, cut chunkCut) error {
	tx, h := f.tx, f.h
	if err := f.eraseWithin(ids, cut.deleted); err != nil {
		return fmt.Errorf("trim entries of %q: %w", h.Name, err)
	}
	if err := tx.deleteSpan(h, kindChunk, ids.from, following(ids.to), cut.chunks); err != nil {
		return fmt.Errorf("trim chunks of %q: %w", h.Name, err)
	}
	f.visits += int(cut.chunks)
	if h.policy != nil {
		h.policy.sizes.bytes -= cut.size
	}
	if h.tier != nil && !h.tier.upload.to.Less(ids.from) {
		h.tier.upload.noteDeleted(ids.from)
		h.tier.upload.noteDeleted(minID(ids.to, h.tier.upload.to))
	}
	h.Length -= cut.deleted
	h.Chunks -= cut.chunks
	h.ahead = h.ahead[:0]
	h.following = nil
	h.spared.front = nil
	h.next.reset()
	tx.Modify(&h.Key)
	tx.touchStopped(h)
	return nil
}

// eraseWithin deletes the n stored entries within ids. The blocks at both ends get holes if they have other live entries.
func (f *finder) eraseWithin(ids span, n uint64) error {
	tx, h := f.tx, f.h
	if h.open != nil && !ids.to.Less(h.open.ids[0]) {
		if err := tx.seal(h); err != nil {
			return err
		}
	}
	it, err := tx.entryIter(h, ids.from, MaxID)
	if err != nil {
		return err
	}
	from, end, err := it.punchEnds(ids)
	if err = keyspace.FirstError(it.close(), err); err != nil || !from.Less(end) {
		return err
	}
	if g := &h.garbage; (span{g.from, g.to}).meets(span{from, end}) {
		if err := f.deleteRecords(kindHoles, from, end, n); err != nil {
			return err
		}
	}
	return f.deleteRecords(kindEntry, from, end, n)
}

// punchEnds deletes the entries within ids from the two blocks that may have other live entries. The blocks that end
// in [from, end) have no such entries.
func (it *entryIter) punchEnds(ids span) (from, end ID, err error) {
	if !it.first() {
		return from, end, fmt.Errorf("stream: no entry from %v on", ids.from)
	}
	from = ids.from
	if it.liveWithin(span{it.h.First, ids.to}) > it.liveWithin(ids) {
		from = following(it.in.last())
		if err := it.punch(ids); err != nil {
			return from, end, err
		}
	}
	if !it.seek(following(ids.to)) {
		return from, end, fmt.Errorf("stream: no entry after %v", ids.to)
	}
	return from, it.id(), it.punch(ids)
}

// punch makes holes of the entries within ids in the block at it.
func (it *entryIter) punch(ids span) error {
	before := it.holes
	for i, id := range it.in.ids {
		if ids.covers(span{id, id}) {
			it.holes.set(i)
		}
	}
	if it.holes == before {
		return nil
	}
	return it.tx.putHoles(it.h, it.in.last(), it.holes)
}

// deleteRecords is Tx.deleteSpan for the records of n entries. It counts its work, which depends on the sizes of their blocks.
func (f *finder) deleteRecords(kind byte, from, end ID, n uint64) error {
	tx, h := f.tx, f.h
	if n >= rangeDeleteMin {
		return tx.deleteSpan(h, kind, from, end, n)
	}
	it, err := tx.KV.Iter(from.appendBytes(h.namedKey(kind, nil)), end.appendBytes(h.namedKey(kind, nil)))
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		f.visits++
		err = tx.Batch.Delete(it.Key())
	}
	return keyspace.FirstError(err, it.Error(), it.Close())
}
