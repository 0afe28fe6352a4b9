package streams

import (
	"cmp"
	"encoding/binary"
	"slices"

	"millrace/internal/keyspace"
)

// trimRefs is trim with DELREF or ACKED on a stream that has groups. It works entry by entry
// up to the threshold, approximate or not, through the chunks that may go as a whole and the
// chunk after them. With DELREF it also removes the pending entries of each deleted entry.
// With ACKED it skips entries that a group still needs. The rule is that of streamTrim in
// redis src/t_stream.c.
//
// It walks the entries forward once, and in step with them the pending entries of each
// group. With ACKED it jumps over the entries that an earlier trim has found to be held; see heldHead.
//
// It stops when it has made about maxTrimWork operations, because nothing else runs in the shard
// meanwhile. retention_trim_rest.go says what becomes of the rest.
func (tx *Tx) trimRefs(h *Head, t *trimArgs) (deleted uint64, err error) {
	if _, err := tx.frontChunk(h); err != nil {
		return 0, err
	}
	n := uint64(minFinderIDs)
	if t.by == trimMaxLen {
		n = min(n, h.Length-t.maxLen)
	}
	w := refTrim{
		f: tx.finder(h, int(n)), t: t, limit: t.effectiveLimit(tx.Settings().ChunkMaxEntries), unread: MaxID,
		pending: h.Pending,
	}
	w.f.cause = byLimit
	if err := w.f.listHolders(); err != nil {
		return 0, w.f.close(err)
	}
	if t.refs == ackedRef {
		w.unread = w.f.holders.unread
	}
	if last, err := t.end.Pred(); err == nil { // or ACKED would take newer entries in place of held ones
		w.unread = minID(w.unread, last)
	}
	if last, err := t.until.Pred(); err == nil {
		w.unread = minID(w.unread, last)
	}
	rest := span{h.First, h.LastEntry}
	if h.isCold(h.First) {
		if rest, err = w.trimCold(); err != nil || rest.to.IsZero() {
			t.worked += w.work()
			return w.deleted, w.f.close(err)
		}
	}
	it, err := tx.entryIter(h, rest.from, rest.to)
	if err != nil {
		return 0, w.f.close(err)
	}
	err = w.run(it)
	if err == nil && t.refs == ackedRef && !w.inBlock {
		w.remember(it)
	}
	t.worked += w.work()
	return w.deleted, keyspace.FirstError(w.f.close(err), it.close())
}

// The operations of one trimRefs on the key space.
const (
	maxTrimWork   = 100_000
	trimEntryWork = 3 // for an entry, and for its deletion
	trimLookWork  = 2 // to look for it in a group that may hold it
	trimDropWork  = 7 // to remove it from a group
)

// trimWork is the bound of XTRIM, and of an XADD that trims. Trims without DELREF and ACKED read
// records of chunks instead.
var trimWork = keyspace.Work{Fixed: 100 + max(3*maxTrimWork/2, 3*maxTrimChunks+rangeDeleteMin)}

// refTrim is one run of trimRefs.
type refTrim struct {
	f       *finder
	t       *trimArgs
	limit   uint64 // entries that may go
	unread  ID     // the entries after it stay: some group has not read them, or they are newer than the trim
	deleted uint64
	looked  int    // entries so far
	pending uint64 // Head.Pending at the start

	blocks  int  // whole cold blocks that it has deleted; see retention_trim_cold.go
	inBlock bool // whether it goes through the entries of a cold block, of which Head.held says nothing

	liveN   uint64 // greatest number of live entries of a chunk that was visited
	skipped bool   // whether the trim has jumped over held entries
	stop    ID     // first entry of the chunk at which the trim ended; 0-0: where the iterator stands
	last    ID     // latest entry that was looked at
}

// work returns about how many operations the trim has made.
func (w *refTrim) work() int {
	return trimEntryWork*w.looked + trimLookWork*w.f.looks + trimDropWork*int(w.pending-w.f.h.Pending) + w.f.visits +
		trimBlockWork*w.blocks
}

// done reports whether the trim has made as many operations as it may. With stepWork, it may go on until it has achieved something.
func (w *refTrim) done() bool {
	achieved := w.looked > 0 || w.deleted > 0 || w.blocks > 0 || w.pending != w.f.h.Pending
	if w.t.stepWork > 0 && !achieved {
		return false
	}
	return w.work() >= w.bound()
}

// bound returns the number of operations after which the trim ends.
func (w *refTrim) bound() int {
	return cmp.Or(w.t.work, w.t.stepWork, w.f.tx.state.TrimBound, maxTrimWork)
}

// run trims the entries at it, chunk by chunk.
func (w *refTrim) run(it *entryIter) error {
	h := w.f.h
	for ok := it.first(); ok && h.Length > 0; ok = it.valid {
		first := it.id()
		if err := w.f.hold(first); err != nil {
			return err
		}
		c := w.f.chunk
		if w.t.by == trimMaxLen && h.Length <= w.t.maxLen || c.Live > w.limit-w.deleted {
			return nil
		}
		// XTRIM ends in a chunk that does not go as a whole, as in Redis. A policy goes on behind held entries.
		whole := w.t.work > 0 || w.t.whole(&c, h.Length)
		n, reached, err := w.trimChunk(it, c.Last)
		w.deleted += n
		if err != nil {
			return err
		}
		if h.Length == 0 && !whole {
			if err := w.f.storeChunk(); err != nil {
				return err
			}
			c.drop(n)
			h.keepDead(c)
		}
		if !whole && !w.done() {
			w.stop = first
		} else {
			w.liveN = max(w.liveN, c.Live)
		}
		if reached || !whole {
			return nil
		}
	}
	return it.err
}

// trimChunk trims the entries at it up to last, the end of a chunk. It returns their number.
// reached means that the trim ends in the chunk.
func (w *refTrim) trimChunk(it *entryIter, last ID) (n uint64, reached bool, err error) {
	h, t := w.f.h, w.t
	for ok := true; ok; ok = it.next() {
		if ok = w.jump(it); !ok {
			break
		}
		id := it.id()
		switch {
		case last.Less(id):
			return n, false, nil
		case t.by == trimMaxLen && h.Length <= t.maxLen, t.by == trimMinID && !id.Less(t.minID), w.unread.Less(id):
			return n, true, nil
		case w.done():
			t.stopped = !w.inBlock || t.refs == delRef || w.deleted+n > 0 // Head.held does not note the looks into a block
			return n, true, nil
		}
		w.looked++
		w.last = id
		if err := w.f.tx.Step(1); err != nil {
			return n, true, err
		}
		if t.refs == delRef {
			err = w.f.dropReferences(id, nil)
		} else if held, e := w.f.referenced(id, nil); held || e != nil {
			if e != nil {
				return n, false, e
			}
			continue
		}
		if err == nil {
			err = w.f.dropEntry(id, false)
		}
		if err != nil {
			return n, false, err
		}
		n++
	}
	return n, false, it.err
}

// jump moves it to the next entry that may not be held, and reports whether there is one. It does not
// jump over a chunk at which the trim might have to end, unless the trim is resumed and would otherwise never get further.
func (w *refTrim) jump(it *entryIter) bool {
	h, t := w.f.h, w.t
	if t.refs != ackedRef || h.held.upTo.IsZero() || w.inBlock {
		return true
	}
	c := chunk{Live: h.held.liveN}
	mayEnd := t.work == 0 && t.by == trimMaxLen && !t.whole(&c, h.Length) || c.Live > w.limit-w.deleted
	if mayEnd && !t.resumed {
		return true
	}
	id := it.id()
	next := h.held.next(id)
	if next == id {
		return true
	}
	w.skipped = true
	return it.seek(next)
}

// remember notes in the head which entries the next trim need not look at.
func (w *refTrim) remember(it *entryIter) {
	h := w.f.h
	w.f.tx.dirty(h)
	if h.Length == 0 {
		h.held = heldHead{}
		return
	}
	upTo := w.stop
	switch {
	case !upTo.IsZero():
	case it.valid:
		upTo = it.id()
	default:
		upTo, _ = maxID(w.last, h.held.upTo).Succ() // no error, because an entry after it could not be added
	}
	h.held.looked(upTo, w.liveN, w.skipped)
}

// A trim with ACKED skips the entries that a group still needs. If a consumer keeps a million
// entries pending, each XADD with MAXLEN and ACKED would look at all of them again. So the head
// remembers the entries that a trim has found to be held, and where groups have let go of some of
// them since.
//
// For example, a trim has looked at the entries 1-0 to 1000-0, and all are pending. Then the
// consumer acknowledges 7-0. The next trim looks at 7-0 alone, and at the entries from 1001-0 on.

// heldHead is the part of a head about held entries.
//
//	+---------------------------+----------------------------------------------------+
//	| number of spans + 1, or 0 | only if that is not 0: upTo 16, liveN uvarint,      |
//	| if upTo is 0-0: uvarint   | and of each span: from 16, to 16                   |
//	+---------------------------+----------------------------------------------------+
type heldHead struct {
	upTo  ID     // the entries before it are pending in a group, unless they are in free
	free  []span // where a group has let go of pending entries since, in rising order
	liveN uint64 // upper bound of the live entries of a chunk before upTo
}

// span is a range of IDs, both included.
type span struct{ from, to ID }

// meets reports whether s and o have an ID in common, and covers whether s has all of o.
func (s span) meets(o span) bool  { return !minID(s.to, o.to).Less(maxID(s.from, o.from)) }
func (s span) covers(o span) bool { return !o.from.Less(s.from) && !s.to.Less(o.to) }

// maxFreeSpans bounds heldHead.free, because it stands in the head. Beyond it, the two spans with the least
// time between them become one.
const maxFreeSpans = 16

func (k *heldHead) append(b []byte) []byte {
	if k.upTo.IsZero() {
		return append(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(k.free)+1))
	b = binary.AppendUvarint(k.upTo.appendBytes(b), k.liveN)
	for _, s := range k.free {
		b = s.to.appendBytes(s.from.appendBytes(b))
	}
	return b
}

func readHeld(r *keyspace.Reader) (k heldHead) {
	n := r.Uvarint()
	if n == 0 {
		return k
	}
	k.upTo, k.liveN = readID(r), r.Uvarint()
	for ; n > 1 && !r.Bad; n-- {
		k.free = append(k.free, span{from: readID(r), to: readID(r)})
	}
	return k
}

// letGo notes that a group no longer holds the entries from from to to, or some of them.
func (k *heldHead) letGo(from, to ID) {
	if !from.Less(k.upTo) || to.Less(from) {
		return
	}
	i := 0 // the first span that does not end before from
	for i < len(k.free) && k.free[i].to.Less(from) {
		i++
	}
	s, n := span{from, to}, i
	for ; n < len(k.free) && !to.Less(k.free[n].from); n++ {
		s.from, s.to = minID(s.from, k.free[n].from), maxID(s.to, k.free[n].to)
	}
	k.free = slices.Replace(k.free, i, n, s)
	if len(k.free) > maxFreeSpans {
		k.joinNearest()
	}
}

// joinNearest makes one span of the two with the least time between them.
func (k *heldHead) joinNearest() {
	at := 1
	for i := range k.free[1:] {
		if k.gap(i+1) < k.gap(at) {
			at = i + 1
		}
	}
	k.free[at-1].to = k.free[at].to
	k.free = slices.Delete(k.free, at, at+1)
}

// gap returns the milliseconds between the spans i-1 and i.
func (k *heldHead) gap(i int) uint64 { return k.free[i].from.MS - k.free[i-1].to.MS }

// next returns the first ID from id on that may not be held.
func (k *heldHead) next(id ID) ID {
	if !id.Less(k.upTo) {
		return id
	}
	for _, s := range k.free {
		if !s.to.Less(id) {
			return minID(maxID(id, s.from), k.upTo)
		}
	}
	return k.upTo
}

// looked notes that a trim has looked at all entries before id that may not be held, and has deleted
// those that were not. The chunks that it visited have liveN live entries at most. skipped says whether
// there were others before id.
func (k *heldHead) looked(id ID, liveN uint64, skipped bool) {
	if !id.Less(k.upTo) {
		if skipped {
			liveN = max(liveN, k.liveN)
		}
		k.upTo, k.free, k.liveN = id, nil, liveN
		return
	}
	for len(k.free) > 0 && k.free[0].to.Less(id) {
		k.free = k.free[1:]
	}
	if len(k.free) > 0 {
		k.free[0].from = maxID(k.free[0].from, id)
	}
}
