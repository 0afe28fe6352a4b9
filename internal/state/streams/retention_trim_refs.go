package streams

import (
	"cmp"

	"millrace/internal/state/keyspace"
)

// trimRefs is trim with DELREF or ACKED on a stream that has groups. It works entry by entry
// up to the threshold, approximate or not, through the chunks that may go as a whole and the
// chunk after them. With DELREF it also removes the pending entries of each deleted entry.
// With ACKED it skips entries that a group still needs. The rule is that of streamTrim in
// redis src/t_stream.c.
//
// It walks the entries forward once, and in step with them the pending entries of each
// group. With ACKED it jumps over the entries that an earlier trim has found to be held; see retention_trim_held.go.
//
// It stops when it has made about maxTrimWork operations, because nothing else runs in the shard
// meanwhile. The rest is left to the next trim: XTRIM answers how many entries it has deleted, and
// the next XADD with MAXLEN goes on.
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
	if err := w.f.listHolders(); err != nil {
		return 0, w.f.close(err)
	}
	if t.refs == ackedRef {
		w.unread = w.f.holders.unread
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
	unread  ID     // some group has not read the entries after it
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

// done reports whether the trim has made as many operations as it may.
func (w *refTrim) done() bool { return w.work() >= cmp.Or(w.t.work, maxTrimWork) }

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
		case w.done():
			return n, true, nil
		case t.by == trimMaxLen && h.Length <= t.maxLen, t.by == trimMinID && !id.Less(t.minID), w.unread.Less(id):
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
// jump over a chunk at which the trim might have to end.
func (w *refTrim) jump(it *entryIter) bool {
	h, t := w.f.h, w.t
	if t.refs != ackedRef || h.held.upTo.IsZero() || w.inBlock {
		return true
	}
	c := chunk{Live: h.held.liveN}
	if t.work == 0 && t.by == trimMaxLen && !t.whole(&c, h.Length) || c.Live > w.limit-w.deleted {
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
