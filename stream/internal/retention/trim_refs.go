package retention

import (
	"cmp"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// trimRefs trims a stream that has groups with DELREF or ACKED. It works entry by entry
// up to the threshold, approximate or not, through the chunks that may go as a whole and the
// chunk after them. With DELREF it also removes the pending entries of each deleted entry.
// With ACKED it skips entries that a group still needs. The rule is that of streamTrim in
// redis src/t_stream.c.
//
// It walks the entries forward once, and in step with them the pending entries of each
// group. With ACKED it jumps over the entries that an earlier trim has found to be held; see store.HeldHead.
//
// It stops when it has made about maxTrimWork operations, because nothing else runs in the shard
// meanwhile. trim_rest.go says what becomes of the rest.
func trimRefs(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (deleted uint64, err error) {
	if _, err := tx.FrontChunk(h); err != nil {
		return 0, err
	}
	n := uint64(minFinderIDs)
	if t.By == protocol.TrimMaxLen {
		n = min(n, h.Length-t.MaxLen)
	}
	w := refTrim{
		f: NewFinder(tx, h, int(n)), t: t, limit: effectiveLimit(t, tx.Settings().ChunkMaxEntries), unread: streamid.Max,
		pending: h.Pending,
	}
	w.f.Cause = ByLimit
	if err := w.f.ListHolders(); err != nil {
		return 0, w.f.Close(err)
	}
	if t.Refs == protocol.AckedRef {
		w.unread = w.f.Holders.unread
	}
	if last, err := t.End.Pred(); err == nil { // or ACKED would take newer entries in place of held ones
		w.unread = streamid.Lesser(w.unread, last)
	}
	if last, err := t.Until.Pred(); err == nil {
		w.unread = streamid.Lesser(w.unread, last)
	}
	rest := store.Span{From: h.First, To: h.LastEntry}
	if h.IsCold(h.First) {
		if rest, err = w.trimCold(); err != nil || rest.To.IsZero() {
			t.Worked += w.work()
			return w.deleted, w.f.Close(err)
		}
	}
	it, err := tx.EntryIter(h, rest.From, rest.To)
	if err != nil {
		return 0, w.f.Close(err)
	}
	err = w.run(it)
	if err == nil && t.Refs == protocol.AckedRef && !w.inBlock {
		w.remember(it)
	}
	t.Worked += w.work()
	return w.deleted, keyspace.FirstError(w.f.Close(err), it.Close())
}

// The operations of one trimRefs on the key space.
const (
	maxTrimWork   = 100_000
	trimEntryWork = 3 // for an entry, and for its deletion
	trimLookWork  = 2 // to look for it in a group that may hold it
	trimDropWork  = 7 // to remove it from a group
)

// refTrim is one run of trimRefs.
type refTrim struct {
	f       *Finder
	t       *protocol.TrimArgs
	limit   uint64      // entries that may go
	unread  streamid.ID // the entries after it stay: some group has not read them, or they are newer than the trim
	deleted uint64
	looked  int    // entries so far
	pending uint64 // Head.Pending at the start

	blocks  int  // whole cold blocks that it has deleted; see trim_cold.go
	inBlock bool // whether it goes through the entries of a cold block, of which Head.Held says nothing

	liveN   uint64      // greatest number of live entries of a chunk that was visited
	skipped bool        // whether the trim has jumped over held entries
	stop    streamid.ID // first entry of the chunk at which the trim ended; 0-0: where the iterator stands
	last    streamid.ID // latest entry that was looked at
}

// work returns about how many operations the trim has made.
func (w *refTrim) work() int {
	return trimEntryWork*w.looked + trimLookWork*w.f.Looks + trimDropWork*int(w.pending-w.f.H.Pending) + w.f.visits +
		TrimBlockWork*w.blocks
}

// done reports whether the trim has made as many operations as it may. With StepWork, it may go on until it has achieved something.
func (w *refTrim) done() bool {
	achieved := w.looked > 0 || w.deleted > 0 || w.blocks > 0 || w.pending != w.f.H.Pending
	if w.t.StepWork > 0 && !achieved {
		return false
	}
	return w.work() >= w.bound()
}

// bound returns the number of operations after which the trim ends.
func (w *refTrim) bound() int {
	return cmp.Or(w.t.Work, w.t.StepWork, w.f.Tx.State.TrimBound, maxTrimWork)
}

// run trims the entries at it, chunk by chunk.
func (w *refTrim) run(it *store.EntryIter) error {
	h := w.f.H
	for ok := it.First(); ok && h.Length > 0; ok = it.Valid {
		first := it.ID()
		if err := w.f.hold(first); err != nil {
			return err
		}
		c := w.f.chunk
		if w.t.By == protocol.TrimMaxLen && h.Length <= w.t.MaxLen || c.Live > w.limit-w.deleted {
			return nil
		}
		// XTRIM ends in a chunk that does not go as a whole, as in Redis. A policy goes on behind held entries.
		whole := w.t.Work > 0 || takesWholeChunk(w.t, &c, h.Length)
		n, reached, err := w.trimChunk(it, c.Last)
		w.deleted += n
		if err != nil {
			return err
		}
		if h.Length == 0 && !whole {
			if err := w.f.storeChunk(); err != nil {
				return err
			}
			c.Drop(n)
			h.KeepDead(c)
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
	return it.Err
}

// trimChunk trims the entries at it up to last, the end of a chunk. It returns their number.
// reached means that the trim ends in the chunk.
func (w *refTrim) trimChunk(it *store.EntryIter, last streamid.ID) (n uint64, reached bool, err error) {
	h, t := w.f.H, w.t
	for ok := true; ok; ok = it.Next() {
		if ok = w.jump(it); !ok {
			break
		}
		id := it.ID()
		switch {
		case last.Less(id):
			return n, false, nil
		case t.By == protocol.TrimMaxLen && h.Length <= t.MaxLen, t.By == protocol.TrimMinID && !id.Less(t.MinID), w.unread.Less(id):
			return n, true, nil
		case w.done():
			t.Stopped = !w.inBlock || t.Refs == protocol.DelRef || w.deleted+n > 0 // Head.Held does not note the looks into a block
			return n, true, nil
		}
		w.looked++
		w.last = id
		if err := w.f.Tx.Step(1); err != nil {
			return n, true, err
		}
		if t.Refs == protocol.DelRef {
			err = w.f.DropReferences(id, nil)
		} else if held, e := w.f.Referenced(id, nil); held || e != nil {
			if e != nil {
				return n, false, e
			}
			continue
		}
		if err == nil {
			err = w.f.DropEntry(id, false)
		}
		if err != nil {
			return n, false, err
		}
		n++
	}
	return n, false, it.Err
}

// jump moves it to the next entry that may not be held, and reports whether there is one. It does not
// jump over a chunk at which the trim might have to end, unless the trim is resumed and would otherwise never get further.
func (w *refTrim) jump(it *store.EntryIter) bool {
	h, t := w.f.H, w.t
	if t.Refs != protocol.AckedRef || h.Held.UpTo.IsZero() || w.inBlock {
		return true
	}
	c := store.Chunk{Live: h.Held.LiveN}
	mayEnd := t.Work == 0 && t.By == protocol.TrimMaxLen && !takesWholeChunk(t, &c, h.Length) || c.Live > w.limit-w.deleted
	if mayEnd && !t.Resumed {
		return true
	}
	id := it.ID()
	next := h.Held.Next(id)
	if next == id {
		return true
	}
	w.skipped = true
	return it.Seek(next)
}

// remember notes in the head which entries the next trim need not look at.
func (w *refTrim) remember(it *store.EntryIter) {
	h := w.f.H
	w.f.Tx.Dirty(h)
	if h.Length == 0 {
		h.Held = store.HeldHead{}
		return
	}
	upTo := w.stop
	switch {
	case !upTo.IsZero():
	case it.Valid:
		upTo = it.ID()
	default:
		upTo, _ = streamid.Greater(w.last, h.Held.UpTo).Succ() // no error, because an entry after it could not be added
	}
	h.Held.Looked(upTo, w.liveN, w.skipped)
}
