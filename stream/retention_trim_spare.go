package streams

import (
	"cmp"

	"millrace/internal/keyspace"
)

// A cap knows nothing of jobs, so it would delete one that waits for its retry. Therefore a trim without ACKED spares:
//
//   - The pending entries of a group with retries. They come again, or become dead letters.
//   - The parked and pending entries of an ordered group, if the trim is careful: its MINID is at most the successor of the group's
//     position. In Redis, all entries before such a MINID would have been delivered before the one at the position.
//
// The trim goes on behind a spared entry, and takes no newer one in its place. For example, 1-0 waits for its retry:
//
//	command                   entries           spared
//	XADD s MAXLEN 2 3-0 …     1-0 2-0 3-0       1-0
//	XADD s MAXLEN 2 4-0 …     1-0 3-0 4-0       1-0
//	XACK s g 1-0              1-0 3-0 4-0       1-0, and let go
//	XADD s MAXLEN 2 5-0 …     4-0 5-0
//
// A stream may have thousands of groups, so most trims must not look at them. The head has a lower bound of the entries that groups
// hold (sparedHead). Up to there, Tx.dropStart deletes whole chunks. A trim that reaches the bound computes it anew, and if it has
// really come to an entry that it must spare, a sparingTrim goes on entry by entry. While entries are spared, each trim begins where
// the last one has ended, and returns only to those that a group has let go. retention_trim_evict.go bounds the spared entries, and
// retention_trim_behind.go deletes the entries behind them that no group holds.
//
// A cold block with such an entry stays whole. A sparingTrim never goes into a cold block.

// trimAround alternates between the two ways to trim, until t is done or has reached its bound of work.
func (tx *Tx) trimAround(h *Head, t *trimArgs) (deleted uint64, err error) {
	bound := t.worked + cmp.Or(t.work, t.stepWork, tx.state.TrimBound, maxTrimChunks)
	for step := *t; ; {
		n, again, err := tx.trimStretch(h, &step)
		deleted += n
		t.worked = step.worked
		t.stopped = step.stopped
		if err != nil || !again || t.stopped || t.idle(h) {
			return deleted, err
		}
		if step, again = t.after(deleted, tx.Settings().ChunkMaxEntries); !again {
			return deleted, nil
		}
		if t.worked >= bound {
			t.stopped = true
			return deleted, nil
		}
	}
}

// trimStretch trims in one of the two ways. again means that the other way may get further.
func (tx *Tx) trimStretch(h *Head, t *trimArgs) (n uint64, again bool, err error) {
	if h.spared.count > 0 {
		return tx.trimSparing(h, t)
	}
	front, err := tx.frontChunk(h)
	if err != nil {
		return 0, false, err
	}
	least := h.First // the trim deletes the entries up to it, or none
	if t.chunksOnly() || t.blocksOnly() && h.isCold(front.First) {
		if !t.whole(&front, h.Length) {
			return 0, false, nil
		}
		least = front.Last
	}
	barrier := h.spared.retryFrom
	mayBeCareful := t.carefulID() != MaxID && h.spared.heldFrom.Less(t.minID)
	if !least.Less(barrier) || mayBeCareful {
		if barrier, err = tx.findHeld(h, t, h.First); err != nil {
			return 0, false, err
		}
	}
	if !least.Less(barrier) && barrier != MaxID {
		return tx.trimSparing(h, t)
	}
	if barrier != MaxID {
		t.until = minID(cmp.Or(t.until, MaxID), barrier)
	}
	before := span{h.First, h.LastEntry}
	if n, err = tx.dropCounted(h, t); err != nil || n == 0 {
		return n, false, err
	}
	if t.refs == keepRef { // DELREF has counted the entries that it took from the groups
		err = tx.countTaken(h, t, before, n)
	}
	return n, barrier != MaxID, err
}

// carefulID returns the MINID that a client has given, or MaxID for any other trim. TRIM-MAXAGE is a limit, and not a claim
// that the entries are finished.
func (t *trimArgs) carefulID() ID {
	if t.by != trimMinID || t.work > 0 {
		return MaxID
	}
	return maxID(t.minID, t.givenMinID)
}

// isCarefulFor reports whether t spares the entries that the order of g has held back.
func (t *trimArgs) isCarefulFor(g *group) bool {
	id := t.carefulID()
	return g.ordered() && id != MaxID && !following(g.delivered).Less(id)
}

// findHeld makes the bounds of the held entries of h exact, for the entries from an ID on. It returns the first of
// these that t must look at, or MaxID.
func (tx *Tx) findHeld(h *Head, t *trimArgs, from ID) (barrier ID, err error) {
	groups, err := tx.visitGroups(h, t)
	if err != nil {
		return ID{}, err
	}
	held, retried, barrier := MaxID, MaxID, MaxID
	for _, g := range groups {
		isCareful := t.isCarefulFor(g)
		hasUnfiltered, err := tx.mayHaveUnfiltered(h, g)
		if err != nil {
			return ID{}, err
		}
		stopsTrims := g.retry.on() || hasUnfiltered
		to := held // a later entry of g changes no result
		switch {
		case stopsTrims:
			to = retried
		case isCareful:
			to = barrier
		}
		pending, parked, err := tx.firstHeld(h, g, span{from, to})
		if err != nil {
			return ID{}, err
		}
		held = minID(held, minID(pending, parked))
		if stopsTrims {
			retried = minID(retried, pending)
			barrier = minID(barrier, pending)
		}
		if isCareful {
			barrier = minID(barrier, minID(pending, parked))
		}
	}
	h.spared.heldFrom = held
	h.spared.retryFrom = retried
	tx.dirty(h)
	return barrier, nil
}

// visitGroups is listGroups for the trim t, and counts the work.
func (tx *Tx) visitGroups(h *Head, t *trimArgs) ([]*group, error) {
	groups, err := tx.listGroups(h)
	if err != nil {
		return nil, err
	}
	t.worked += len(groups) / groupsUnit
	return groups, tx.Step(len(groups) / groupsUnit)
}

// countTaken follows a trim with KEEPREF that has deleted the first n entries within before. The groups have missed those that were
// pending or parked.
func (tx *Tx) countTaken(h *Head, t *trimArgs, before span, n uint64) error {
	if err := tx.settle(h); err != nil {
		return err
	}
	taken := span{maxID(before.from, h.spared.heldFrom), before.to}
	if h.Length > 0 {
		taken.to, _ = h.First.Pred() // no entry has the ID 0-0
	}
	if taken.to.Less(taken.from) {
		return nil
	}
	groups, err := tx.visitGroups(h, t)
	if err != nil {
		return err
	}
	if err := tx.missHeld(h, groups, taken, n); err != nil {
		return err
	}
	_, err = tx.findHeld(h, t, following(taken.to))
	return err
}

// A sparingTrim is one run of a trim that goes entry by entry, because it has come to a spared one.
type sparingTrim struct {
	refTrim
	end   ID   // the trim takes nothing from here on
	moved bool // whether it has got past an entry that no trim had passed
	// paused says that walk has ended before a chunk that dropUnheld may take.
	paused bool
}

// trimSparing is the second way of trimStretch.
func (tx *Tx) trimSparing(h *Head, t *trimArgs) (n uint64, again bool, err error) {
	w := sparingTrim{
		refTrim: refTrim{f: tx.finder(h, minFinderIDs), t: t, limit: t.effectiveLimit(tx.Settings().ChunkMaxEntries), pending: h.Pending},
		end:     minID(cmp.Or(t.until, MaxID), cmp.Or(t.end, MaxID)),
	}
	if t.by == trimMinID {
		w.end = minID(w.end, t.minID)
	}
	w.f.cause = byLimit
	err = w.f.close(w.run())
	t.worked += w.work()
	if err != nil {
		return 0, false, err
	}
	if err := tx.settle(h); err != nil {
		return 0, false, err
	}
	if w.moved && h.spared.heldFrom.Less(following(w.last)) {
		if _, err := tx.findHeld(h, t, following(w.last)); err != nil {
			return 0, false, err
		}
	}
	tx.noteGaps(h)
	if _, isOver := h.excessSpared(); isOver {
		err = tx.wake(h, tx.NowMS)
	}
	return w.deleted, h.spared.count == 0 && w.deleted > 0, err
}

// run first returns to the spared entries that groups have let go, and then goes on behind the zone.
func (w *sparingTrim) run() error {
	h, s := w.f.h, &w.f.h.spared
	if w.t.unheldOnly {
		return w.dropUnheld()
	}
	if s.count > 0 {
		if err := w.letGoOfOrdered(); err != nil {
			return err
		}
		all, err := w.revisit()
		if err != nil || !all || s.count == 0 {
			return err
		}
	}
	from, least := h.unsparedFrom(), uint64(1)
	if w.t.chunksOnly() || h.isCold(from) {
		least = max(least, s.zone.liveN)
	}
	if !w.reaches(from, least) {
		return nil
	}
	if s.carefulUpTo == MaxID { // the zone has only retries now, and this trim would have passed all of them itself
		s.carefulUpTo = ID{}
		w.f.tx.dirty(h)
	}
	return w.goOn()
}

// goOn trims the entries behind the zone.
func (w *sparingTrim) goOn() error {
	for {
		if err := w.dropUnheld(); err != nil {
			return err
		}
		from := w.f.h.unsparedFrom()
		if w.t.stopped || !w.reaches(from, 1) {
			return nil
		}
		w.paused = false
		if _, err := w.walk(span{from, MaxID}); err != nil || !w.paused {
			return err
		}
	}
}

// letGoOfOrdered lets go of the entries that careful trims have spared, in the groups for which this trim is not careful.
func (w *sparingTrim) letGoOfOrdered() error {
	tx, h, s := w.f.tx, w.f.h, &w.f.h.spared
	if s.carefulUpTo.IsZero() || !s.carefulUpTo.Less(w.t.carefulID()) {
		return nil
	}
	if err := w.f.listHolders(); err != nil {
		return err
	}
	s.carefulUpTo = MaxID
	tx.dirty(h)
	for _, g := range w.f.holders.groups {
		switch {
		case w.t.isCarefulFor(g):
			s.carefulUpTo = minID(s.carefulUpTo, following(g.delivered))
		case g.ordered():
			s.zone.letGo(g.minPending, g.maxPending)
			s.zone.letGo(g.order.first, g.order.last)
		}
	}
	return nil
}

// revisit trims the spared entries that groups have let go, and reports whether it has got past all of them.
func (w *sparingTrim) revisit() (all bool, err error) {
	s := &w.f.h.spared
	free := s.zone.free
	if len(free) == 0 {
		return true, nil
	}
	w.f.tx.dirty(w.f.h)
	s.zone.free = nil // DELREF adds the entries that it deletes
	last, _ := s.zone.upTo.Pred()
	for len(free) > 0 && s.count > 0 {
		stop, err := w.walk(span{free[0].from, minID(free[0].to, last)})
		if err != nil {
			return false, err
		}
		if !stop.IsZero() {
			free[0].from = stop
			break
		}
		free = free[1:]
	}
	if s.count > 0 {
		s.zone.free = free
	}
	return len(free) == 0, nil
}

// reaches reports whether the trim names the next n entries, which end with last.
func (w *sparingTrim) reaches(last ID, n uint64) bool {
	h, t := w.f.h, w.t
	length := h.unspared()
	if h.spared.has(last) {
		length = h.Length
	}
	leavesEnough := t.by != trimMaxLen || length-min(n, length) >= t.maxLen
	return leavesEnough && last.Less(w.end) && w.deleted < w.limit
}

// mustStop reports whether the trim has reached its bound of work, and notes that.
func (w *sparingTrim) mustStop() bool {
	w.t.stopped = (w.looked+w.blocks > 0 || w.deleted > 0) && w.done()
	return w.t.stopped
}

// walk trims the entries within ids. stop is the ID at which it has ended, or 0-0 if it has got past all.
func (w *sparingTrim) walk(ids span) (stop ID, err error) {
	tx, h := w.f.tx, w.f.h
	ids.from = maxID(ids.from, h.First)
	if h.isCold(ids.from) {
		hotFrom := following(h.tier.last)
		if stop, err = w.walkCold(ids); err != nil || !stop.IsZero() {
			return stop, err
		}
		ids.from = maxID(hotFrom, h.First)
	}
	if h.Length == 0 || minID(ids.to, h.LastEntry).Less(ids.from) {
		return ID{}, nil
	}
	it, err := tx.entryIter(h, ids.from, ids.to)
	if err != nil {
		return ID{}, err
	}
	stop, err = w.walkHot(it)
	return stop, keyspace.FirstError(err, it.close())
}

// walkHot is walk for the entries at it.
func (w *sparingTrim) walkHot(it *entryIter) (stop ID, err error) {
	var chunkEnd ID
	for ok := it.first(); ok; ok = it.next() {
		id := it.id()
		if !w.reaches(id, 1) || w.mustStop() {
			return id, nil
		}
		if err := w.f.hold(id); err != nil {
			return id, err
		}
		if c := w.f.chunk; chunkEnd.Less(id) {
			s := &w.f.h.spared
			isNew := !s.has(id)
			w.paused = isNew && !chunkEnd.IsZero() && s.count > 0 && w.takesAll(&c)
			if w.paused || isNew && !w.enters(&c, w.t.chunksOnly()) {
				return id, nil
			}
			chunkEnd = c.Last
		}
		if err := w.trimEntry(id); err != nil {
			return id, err
		}
	}
	return ID{}, nil
}

// enters reports whether the trim goes on with the chunk c, which it has not passed before. whole says that it takes all of c or nothing.
func (w *sparingTrim) enters(c *chunk, whole bool) bool {
	s := &w.f.h.spared
	switch {
	case s.count == 0 && w.deleted > 0: // Tx.dropStart can go on
		return false
	case !whole:
		return true
	case w.reaches(c.Last, c.Live):
		return w.deleted == 0 || c.Live <= w.limit-w.deleted
	case s.count > 0 && s.zone.liveN != c.Live:
		s.zone.liveN = c.Live
		w.f.tx.dirty(w.f.h)
	}
	return false
}

// trimEntry spares or deletes the entry id, whose chunk the finder has in hand.
func (w *sparingTrim) trimEntry(id ID) error {
	f, h := w.f, w.f.h
	w.looked++
	if err := f.tx.Step(1); err != nil {
		return err
	}
	ids, wasSpared := span{id, id}, h.spared.has(id)
	if wasSpared || !id.Less(h.spared.heldFrom) {
		spares, err := w.spare(&f.chunk, ids, 1)
		if err != nil || spares {
			return err
		}
		if err := f.takeReferences(id, w.t.refs); err != nil {
			return err
		}
	}
	return w.remove(ids, 1, func() error { return f.dropEntry(id, false) })
}

// walkCold is walk for the cold blocks.
func (w *sparingTrim) walkCold(ids span) (stop ID, err error) {
	h := w.f.h
	_, err = w.f.tx.eachColdChunkFrom(h, ids.from, func(c chunk) (bool, error) {
		if ids.to.Less(c.First) {
			return false, nil
		}
		stop = maxID(c.First, ids.from)
		goesOn := w.reaches(c.Last, c.Live)
		if !h.spared.has(c.Last) {
			goesOn = w.enters(&c, true)
		}
		if !goesOn || w.mustStop() {
			return false, nil
		}
		if err := w.trimBlock(c); err != nil || w.t.stopped {
			return false, err
		}
		stop = ID{}
		return true, nil
	})
	return stop, err
}

// trimBlock spares or deletes the cold chunk c. With DELREF, it may reach the bound of work before.
func (w *sparingTrim) trimBlock(c chunk) error {
	f, h := w.f, w.f.h
	ids := span{maxID(c.First, h.First), c.Last}
	spares, err := w.spare(&c, ids, c.Live)
	if err != nil {
		return err
	}
	if spares {
		w.blocks++
		return nil
	}
	if w.t.refs == keepRef {
		err = w.leaveReferences(ids, c.Live)
	} else {
		var all bool
		all, err = w.dropAllReferences(&c)
		w.t.stopped = !all
	}
	if err != nil || w.t.stopped {
		return err
	}
	w.blocks++
	w.limit = max(w.limit, w.deleted+c.Live)
	return w.remove(ids, c.Live, func() error { return f.tx.dropColdBlock(h, c) })
}

// leaveReferences is finder.takeReferences with KEEPREF for the n entries of a cold block. It may reach the bound of work before.
func (w *sparingTrim) leaveReferences(ids span, n uint64) error {
	f := w.f
	for _, g := range f.holders.groups {
		unfiltered, err := f.tx.unfilteredWithin(f.h, g, ids)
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
	return f.tx.missHeld(f.h, f.holders.groups, ids, n)
}

// spare reports whether a group needs one of the n entries within ids, which are in the chunk c. Then they join the zone.
func (w *sparingTrim) spare(c *chunk, ids span, n uint64) (bool, error) {
	f, h, s := w.f, w.f.h, &w.f.h.spared
	g, err := w.needingGroup(ids)
	if g == nil {
		return false, err
	}
	f.tx.dirty(h)
	if w.t.isCarefulFor(g) {
		s.carefulUpTo = minID(cmp.Or(s.carefulUpTo, MaxID), following(g.delivered))
	}
	if s.has(ids.to) {
		return true, nil
	}
	s.zone.upTo = ids.from
	f.countSpared(ids.to, n)
	s.count += n
	s.bytes += share(c.Bytes, n, c.Total)
	w.pass(ids.to)
	return true, nil
}

// needingGroup returns a group for which the trim spares an entry within ids, or nil. It prefers one for which the trim is careful.
func (w *sparingTrim) needingGroup(ids span) (needs *group, err error) {
	if err := w.f.listHolders(); err != nil {
		return nil, err
	}
	for _, g := range w.f.holders.groups {
		isCareful := w.t.isCarefulFor(g)
		if !isCareful && (needs != nil || !g.retry.on()) {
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
func (w *sparingTrim) remove(ids span, n uint64, drop func() error) error {
	h := w.f.h
	wasSpared := h.spared.has(ids.to)
	if err := drop(); err != nil {
		return err
	}
	w.deleted += n
	if wasSpared {
		w.f.missSpared(ids, n)
		return nil
	}
	h.removed.trimmed += n
	w.pass(ids.to)
	return nil
}

// pass notes that the trim is done with the entries up to last.
func (w *sparingTrim) pass(last ID) {
	w.last = last
	w.moved = true
	if s := &w.f.h.spared; s.count > 0 {
		s.zone.upTo = following(last)
		s.zone.liveN = 0
	}
}
