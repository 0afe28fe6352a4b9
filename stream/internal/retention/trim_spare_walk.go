package retention

import (
	"cmp"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// The spared entries of a stream lie at its start, in the zone (store.SparedHead). A trim that has come to such an entry (trim_spare.go)
// works in two steps:
//
//  1. It returns to the entries in the zone that groups have let go, and deletes those that no group needs any more.
//  2. It goes on behind the zone. There it deletes each entry that it names, or spares it, which makes the zone longer.

// A sparingTrim is one run of a trim that goes entry by entry, because it has come to a spared one.
type sparingTrim struct {
	refTrim
	end   streamid.ID // the trim takes nothing from here on
	moved bool        // whether it has got past an entry that no trim had passed
	// paused says that walk has ended before a chunk that dropUnheld may take.
	paused bool
}

// trimSparing is the second way of trimStretch.
func trimSparing(tx *store.Tx, h *store.Head, t *protocol.TrimArgs) (n uint64, again bool, err error) {
	w := sparingTrim{
		f: NewFinder(tx, h, minFinderIDs), t: t, limit: effectiveLimit(t, tx.Settings().ChunkMaxEntries), pending: h.Pending,
		end: streamid.Lesser(cmp.Or(t.Until, streamid.Max), cmp.Or(t.End, streamid.Max)),
	}
	if t.By == protocol.TrimMinID {
		w.end = streamid.Lesser(w.end, t.MinID)
	}
	w.f.Cause = ByLimit
	err = w.f.Close(w.run())
	t.Worked += w.work()
	if err != nil {
		return 0, false, err
	}
	if err := tx.Settle(h); err != nil {
		return 0, false, err
	}
	if w.moved && h.Spared.HeldFrom.Less(streamid.Following(w.last)) {
		if _, err := findHeld(tx, h, t, streamid.Following(w.last)); err != nil {
			return 0, false, err
		}
	}
	tx.NoteGaps(h)
	if _, isOver := ExcessSpared(h); isOver {
		err = tx.Wake(h, tx.NowMS)
	}
	return w.deleted, h.Spared.Count == 0 && w.deleted > 0, err
}

// run first returns to the spared entries that groups have let go, and then goes on behind the zone.
func (w *sparingTrim) run() error {
	h, s := w.f.H, &w.f.H.Spared
	if w.t.UnheldOnly {
		return w.dropUnheld()
	}
	if s.Count > 0 {
		if err := w.letGoOfOrdered(); err != nil {
			return err
		}
		all, err := w.revisit()
		if err != nil || !all || s.Count == 0 {
			return err
		}
	}
	from, least := h.UnsparedFrom(), uint64(1)
	if w.t.ChunksOnly() || h.IsCold(from) {
		least = max(least, s.Zone.LiveN)
	}
	if !w.reaches(from, least) {
		return nil
	}
	if s.CarefulUpTo == streamid.Max { // the zone has only retries now, and this trim would have passed all of them itself
		s.CarefulUpTo = streamid.ID{}
		w.f.Tx.Dirty(h)
	}
	return w.goOn()
}

// goOn trims the entries behind the zone.
func (w *sparingTrim) goOn() error {
	for {
		if err := w.dropUnheld(); err != nil {
			return err
		}
		from := w.f.H.UnsparedFrom()
		if w.t.Stopped || !w.reaches(from, 1) {
			return nil
		}
		w.paused = false
		if _, err := w.walk(store.Span{From: from, To: streamid.Max}); err != nil || !w.paused {
			return err
		}
	}
}

// letGoOfOrdered lets go of the entries that careful trims have spared, in the groups for which this trim is not careful.
func (w *sparingTrim) letGoOfOrdered() error {
	tx, h, s := w.f.Tx, w.f.H, &w.f.H.Spared
	if s.CarefulUpTo.IsZero() || !s.CarefulUpTo.Less(w.t.CarefulID()) {
		return nil
	}
	if err := w.f.ListHolders(); err != nil {
		return err
	}
	s.CarefulUpTo = streamid.Max
	tx.Dirty(h)
	for _, g := range w.f.Holders.Groups {
		switch {
		case isCarefulFor(w.t, g):
			s.CarefulUpTo = streamid.Lesser(s.CarefulUpTo, streamid.Following(g.Delivered))
		case g.Ordered():
			s.Zone.LetGo(g.MinPending, g.MaxPending)
			s.Zone.LetGo(g.Order.First, g.Order.Last)
		}
	}
	return nil
}

// revisit trims the spared entries that groups have let go, and reports whether it has got past all of them.
func (w *sparingTrim) revisit() (all bool, err error) {
	s := &w.f.H.Spared
	free := s.Zone.Free
	if len(free) == 0 {
		return true, nil
	}
	w.f.Tx.Dirty(w.f.H)
	s.Zone.Free = nil // DELREF adds the entries that it deletes
	last, _ := s.Zone.UpTo.Pred()
	for len(free) > 0 && s.Count > 0 {
		stop, err := w.walk(store.Span{From: free[0].From, To: streamid.Lesser(free[0].To, last)})
		if err != nil {
			return false, err
		}
		if !stop.IsZero() {
			free[0].From = stop
			break
		}
		free = free[1:]
	}
	if s.Count > 0 {
		s.Zone.Free = free
	}
	return len(free) == 0, nil
}

// reaches reports whether the trim names the next n entries, which end with last.
func (w *sparingTrim) reaches(last streamid.ID, n uint64) bool {
	h, t := w.f.H, w.t
	length := h.Unspared()
	if h.Spared.Has(last) {
		length = h.Length
	}
	leavesEnough := t.By != protocol.TrimMaxLen || length-min(n, length) >= t.MaxLen
	return leavesEnough && last.Less(w.end) && w.deleted < w.limit
}

// mustStop reports whether the trim has reached its bound of work, and notes that.
func (w *sparingTrim) mustStop() bool {
	w.t.Stopped = (w.looked+w.blocks > 0 || w.deleted > 0) && w.done()
	return w.t.Stopped
}

// walk trims the entries within ids. stop is the ID at which it has ended, or 0-0 if it has got past all.
func (w *sparingTrim) walk(ids store.Span) (stop streamid.ID, err error) {
	tx, h := w.f.Tx, w.f.H
	ids.From = streamid.Greater(ids.From, h.First)
	if h.IsCold(ids.From) {
		hotFrom := streamid.Following(h.Tier.Last)
		if stop, err = w.walkCold(ids); err != nil || !stop.IsZero() {
			return stop, err
		}
		ids.From = streamid.Greater(hotFrom, h.First)
	}
	if h.Length == 0 || streamid.Lesser(ids.To, h.LastEntry).Less(ids.From) {
		return streamid.ID{}, nil
	}
	it, err := tx.EntryIter(h, ids.From, ids.To)
	if err != nil {
		return streamid.ID{}, err
	}
	stop, err = w.walkHot(it)
	return stop, keyspace.FirstError(err, it.Close())
}

// walkHot is walk for the entries at it.
func (w *sparingTrim) walkHot(it *store.EntryIter) (stop streamid.ID, err error) {
	var chunkEnd streamid.ID
	for ok := it.First(); ok; ok = it.Next() {
		id := it.ID()
		if !w.reaches(id, 1) || w.mustStop() {
			return id, nil
		}
		if err := w.f.hold(id); err != nil {
			return id, err
		}
		if c := w.f.chunk; chunkEnd.Less(id) {
			s := &w.f.H.Spared
			isNew := !s.Has(id)
			w.paused = isNew && !chunkEnd.IsZero() && s.Count > 0 && w.takesAll(&c)
			if w.paused || isNew && !w.enters(&c, w.t.ChunksOnly()) {
				return id, nil
			}
			chunkEnd = c.Last
		}
		if err := w.trimEntry(id); err != nil {
			return id, err
		}
	}
	return streamid.ID{}, nil
}

// enters reports whether the trim goes on with the chunk c, which it has not passed before. whole says that it takes all of c or nothing.
func (w *sparingTrim) enters(c *store.Chunk, whole bool) bool {
	s := &w.f.H.Spared
	switch {
	case s.Count == 0 && w.deleted > 0: // dropStart can go on
		return false
	case !whole:
		return true
	case w.reaches(c.Last, c.Live):
		return w.deleted == 0 || c.Live <= w.limit-w.deleted
	case s.Count > 0 && s.Zone.LiveN != c.Live:
		s.Zone.LiveN = c.Live
		w.f.Tx.Dirty(w.f.H)
	}
	return false
}

// trimEntry spares or deletes the entry id, whose chunk the finder has in hand.
func (w *sparingTrim) trimEntry(id streamid.ID) error {
	f, h := w.f, w.f.H
	w.looked++
	if err := f.Tx.Step(1); err != nil {
		return err
	}
	ids, wasSpared := store.Span{From: id, To: id}, h.Spared.Has(id)
	if wasSpared || !id.Less(h.Spared.HeldFrom) {
		spares, err := w.spare(&f.chunk, ids, 1)
		if err != nil || spares {
			return err
		}
		if err := f.TakeReferences(id, w.t.Refs); err != nil {
			return err
		}
	}
	return w.remove(ids, 1, func() error { return f.DropEntry(id, false) })
}

// walkCold is walk for the cold blocks.
func (w *sparingTrim) walkCold(ids store.Span) (stop streamid.ID, err error) {
	h := w.f.H
	_, err = eachColdChunkFrom(w.f.Tx, h, ids.From, func(c store.Chunk) (bool, error) {
		if ids.To.Less(c.First) {
			return false, nil
		}
		stop = streamid.Greater(c.First, ids.From)
		goesOn := w.reaches(c.Last, c.Live)
		if !h.Spared.Has(c.Last) {
			goesOn = w.enters(&c, true)
		}
		if !goesOn || w.mustStop() {
			return false, nil
		}
		if err := w.trimBlock(c); err != nil || w.t.Stopped {
			return false, err
		}
		stop = streamid.ID{}
		return true, nil
	})
	return stop, err
}

// trimBlock spares or deletes the cold chunk c. With DELREF, it may reach the bound of work before.
func (w *sparingTrim) trimBlock(c store.Chunk) error {
	f, h := w.f, w.f.H
	ids := store.Span{From: streamid.Greater(c.First, h.First), To: c.Last}
	spares, err := w.spare(&c, ids, c.Live)
	if err != nil {
		return err
	}
	if spares {
		w.blocks++
		return nil
	}
	if w.t.Refs == protocol.KeepRef {
		err = w.leaveReferences(ids, c.Live)
	} else {
		var all bool
		all, err = w.dropAllReferences(&c)
		w.t.Stopped = !all
	}
	if err != nil || w.t.Stopped {
		return err
	}
	w.blocks++
	w.limit = max(w.limit, w.deleted+c.Live)
	return w.remove(ids, c.Live, func() error { return DropColdBlock(f.Tx, h, c) })
}

// leaveReferences is Finder.TakeReferences with KEEPREF for the n entries of a cold block. It may reach the bound of work before.
func (w *sparingTrim) leaveReferences(ids store.Span, n uint64) error {
	f := w.f
	for _, g := range f.Holders.Groups {
		unfiltered, err := unfilteredWithin(f.Tx, f.H, g, ids)
		if err != nil {
			return err
		}
		for _, id := range unfiltered {
			if w.mustStop() {
				return nil
			}
			w.looked++
			if err := f.dropReference(g, id); err != nil {
				return err
			}
		}
	}
	return missHeld(f.Tx, f.H, f.Holders.Groups, ids, n)
}

// spare reports whether a group needs one of the n entries within ids, which are in the chunk c. Then they join the zone.
func (w *sparingTrim) spare(c *store.Chunk, ids store.Span, n uint64) (bool, error) {
	f, h, s := w.f, w.f.H, &w.f.H.Spared
	g, err := w.needingGroup(ids)
	if g == nil {
		return false, err
	}
	f.Tx.Dirty(h)
	if isCarefulFor(w.t, g) {
		s.CarefulUpTo = streamid.Lesser(cmp.Or(s.CarefulUpTo, streamid.Max), streamid.Following(g.Delivered))
	}
	if s.Has(ids.To) {
		return true, nil
	}
	s.Zone.UpTo = ids.From
	f.countSpared(ids.To, n)
	s.Count += n
	s.Bytes += store.ShareOf(c.Bytes, n, c.Total)
	w.pass(ids.To)
	return true, nil
}

// needingGroup returns a group for which the trim spares an entry within ids, or nil. It prefers one for which the trim is careful.
func (w *sparingTrim) needingGroup(ids store.Span) (needs *store.Group, err error) {
	if err := w.f.ListHolders(); err != nil {
		return nil, err
	}
	for _, g := range w.f.Holders.Groups {
		isCareful := isCarefulFor(w.t, g)
		if !isCareful && (needs != nil || !g.Retry.On()) {
			continue
		}
		pending, parked, err := w.f.holds(g, ids)
		switch {
		case err != nil:
			return nil, err
		case isCareful && (pending || parked):
			return g, nil
		case pending:
			needs = g
		}
	}
	return needs, nil
}

// remove deletes the n entries within ids by calling drop, and counts them.
func (w *sparingTrim) remove(ids store.Span, n uint64, drop func() error) error {
	h := w.f.H
	wasSpared := h.Spared.Has(ids.To)
	if err := drop(); err != nil {
		return err
	}
	w.deleted += n
	if wasSpared {
		w.f.MissSpared(ids, n)
		return nil
	}
	h.Removed.Trimmed += n
	w.pass(ids.To)
	return nil
}

// pass notes that the trim is done with the entries up to last.
func (w *sparingTrim) pass(last streamid.ID) {
	w.last = last
	w.moved = true
	if s := &w.f.H.Spared; s.Count > 0 {
		s.Zone.UpTo = streamid.Following(last)
		s.Zone.LiveN = 0
	}
}
