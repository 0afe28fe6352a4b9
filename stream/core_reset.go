package streams

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

// After the shard's time was set back (see state.State.ResetTime), streams have events that seem to lie in the future. An entry that
// was delivered at 20:00 could not be claimed at 12:01, for example. So _DUE walks over all streams, and lets such events
// count as if they had happened now. Periods that were under way begin again: they end a little late, and never early.
//
// Clients write during the walk, and a stream may be visited twice. So each rule leaves alone all that a command can have stored since the reset.

// resetNames bounds the keys at which one step of the walk looks.
const resetNames = 256

// resetPasses bounds the passes of the walk, because an application may rename streams all the time. A stream that dodges each pass
// with a new name keeps its late times.
const resetPasses = 8

// resetPart is a kind of records of a stream. The walk takes them in this order. The numbers are stored.
type resetPart uint8

const (
	resetHead resetPart = iota
	resetRepeating
	resetIIDs
	resetGroup // this part and those after it are repeated for each group
	resetConsumers
	resetPending
)

// resetCursor is where the walk goes on. Its zero value is the beginning, and is stored as no bytes.
//
//	+---------------+----------------+-------------+-------------------------------------+
//	| place uvarint | pass, part: u8 | gid uvarint | prefix, from: length uvarint, bytes |
//	+---------------+----------------+-------------+-------------------------------------+
type resetCursor struct {
	pass   uint8 // the number of passes that are done
	place  keyspace.Place
	prefix []byte // of the records of the stream that was begun; empty: none was
	part   resetPart
	gid    uint64 // the groups with lower numbers are done
	from   []byte // the end of the key of the next record of the part; empty: the first
}

func (c *resetCursor) encode() string {
	b := append(binary.AppendUvarint(nil, uint64(c.place)), c.pass, byte(c.part))
	return string(wire.AppendBytes(wire.AppendBytes(binary.AppendUvarint(b, c.gid), c.prefix), c.from))
}

func decodeResetCursor(s string) (resetCursor, error) {
	if s == "" {
		return resetCursor{}, nil
	}
	r := keyspace.NewReader([]byte(s))
	c := resetCursor{place: keyspace.Place(r.Uvarint()), pass: r.U8(), part: resetPart(r.U8()), gid: r.Uvarint(), prefix: r.Bytes(), from: r.Bytes()}
	r.Require(c.part <= resetPending)
	return c, r.Err("cursor of a reset", nil)
}

// resetWalk is one step of the walk.
type resetWalk struct {
	tx     *Tx
	fromMS int64 // the shard's time before the reset
	at     resetCursor
	left   int // units that it may still spend
}

// walkAfterReset does a step of about most units.
func (tx *Tx) walkAfterReset(most int) error {
	sys := tx.state.Sys
	at, err := decodeResetCursor(sys.Reset.Cursor)
	if err != nil {
		return err
	}
	w := resetWalk{tx: tx, fromMS: sys.Reset.FromMS, at: at, left: most}
	if err := w.step(); err != nil {
		return err
	}
	sys.Reset.Cursor, sys.Dirty = "", true
	mayRepeat := at.pass+1 < resetPasses && tx.NowMS < sys.Reset.FromMS
	switch {
	case w.at.place < keyspace.EndPlace:
		sys.Reset.Cursor = w.at.encode()
	case sys.Reset.Again && mayRepeat:
		next := resetCursor{pass: at.pass + 1}
		sys.Reset.Cursor, sys.Reset.Again = next.encode(), false
	default:
		sys.Reset.FromMS, sys.Reset.Again = 0, false
	}
	return nil
}

// walkAgain notes that a stream has got a name, which a walk that is under way may have passed.
func (tx *Tx) walkAgain() {
	if sys := tx.state.Sys; sys.Reset.Walks() {
		sys.Reset.Again, sys.Dirty = true, true
	}
}

// placedHead is a stream with the place of its name.
type placedHead struct {
	*Head
	place keyspace.Place
}

// step visits the next streams, and moves the cursor.
func (w *resetWalk) step() error {
	heads, next, err := w.nextStreams()
	if err != nil {
		return err
	}
	wasBegun := func(h placedHead) bool { return h.place == w.at.place && bytes.Equal(h.Prefix, w.at.prefix) }
	for _, h := range heads[max(slices.IndexFunc(heads, wasBegun), 0):] {
		if !wasBegun(h) {
			w.at = resetCursor{pass: w.at.pass, place: h.place, prefix: h.Prefix}
		}
		if done, err := w.stream(h.Head); err != nil || !done {
			return err
		}
	}
	w.at = resetCursor{pass: w.at.pass, place: next}
	return nil
}

// nextStreams returns the streams among the next names, and the place after these names.
func (w *resetWalk) nextStreams() (heads []placedHead, next keyspace.Place, err error) {
	names, last, next := 0, keyspace.EndPlace, keyspace.EndPlace
	err = w.tx.EachKey(w.at.place, func(p keyspace.Place, name []byte) (bool, error) {
		if names >= resetNames && p != last {
			next = p
			return false, nil
		}
		names, last = names+1, p
		h, err := w.tx.loadHead(bytes.Clone(name))
		if h != nil && h.Type == keyspace.TypeStream {
			heads = append(heads, placedHead{h, p})
		}
		return true, err
	})
	return heads, next, err
}

// stream goes on with h, and reports whether it has come to the end.
func (w *resetWalk) stream(h *Head) (done bool, err error) {
	if p := h.policy; p != nil && !p.noted {
		p.noted = true // so that applyPolicies leaves h to its duties
		defer func() { p.noted = false }()
	}
	for _, part := range []func(*Head) (bool, error){w.head, w.repeating, w.iids}[min(w.at.part, resetGroup):] {
		if done, err := part(h); err != nil || !done {
			return false, err
		}
		w.at.part, w.at.from = w.at.part+1, nil
	}
	groups, err := w.tx.listGroups(h)
	if err != nil {
		return false, err
	}
	for _, g := range slices.SortedFunc(slices.Values(groups), func(a, b *group) int { return cmp.Compare(a.gid, b.gid) }) {
		if g.gid < w.at.gid {
			continue
		}
		if g.gid > w.at.gid {
			w.at.gid, w.at.part, w.at.from = g.gid, resetGroup, nil
		}
		for _, part := range []func(*Head, *group) (bool, error){w.group, w.consumers, w.pending}[w.at.part-resetGroup:] {
			if done, err := part(h, g); err != nil || !done {
				return false, err
			}
			w.at.part, w.at.from = w.at.part+1, nil
		}
	}
	return true, nil
}

// spend takes units for one record, and returns false if none were left.
func (w *resetWalk) spend(units int) bool {
	if w.left <= 0 {
		return false
	}
	w.left -= units
	return true
}

// notAfter lowers each of some times to mostMS, and reports whether one has changed.
func notAfter[T int64 | uint64](mostMS int64, times ...*T) (changed bool) {
	for _, t := range times {
		if *t > T(mostMS) {
			*t, changed = T(mostMS), true
		}
	}
	return changed
}

// head brings back the times in h itself. All duties become due, and find their next times.
func (w *resetWalk) head(h *Head) (bool, error) {
	if !w.spend(1) {
		return false, nil
	}
	tx, nowMS := w.tx, w.tx.NowMS
	changed := notAfter(nowMS, &h.sched.stuckUntilMS)
	if h.tier != nil {
		changed = notAfter(nowMS, &h.tier.deletedMS) || changed
	}
	if h.part != nil {
		changed = notAfter(nowMS, &h.part.scaledMS) || changed
		changed = notAfter(nowMS+DraftLifeMS, &h.part.keptUntilMS) || changed
		changed = notAfter(nowMS, &h.part.family.cleared.sinceMS) || changed
	}
	if p := h.policy; p != nil {
		p.ages.reset(h.Last, nowMS)
		p.local.ages.reset(h.Last, nowMS)
		changed = true
	}
	if changed {
		tx.dirty(h)
	}
	err := tx.setReclaim(h, min(h.garbage.dueMS, nowMS+reclaimDelayMS))
	if err == nil && h.AgendaMS != 0 {
		err = tx.wakeGroups(h, nowMS)
	}
	return true, err
}

// repeating gives each repeating entry the first of its times after now.
func (w *resetWalk) repeating(h *Head) (done bool, err error) {
	if h.sched.repeating == 0 {
		return true, nil
	}
	tx, prefix := w.tx, h.namedKey(kindRepeating, nil)
	done = true
	err = tx.Scan(h.namedKey(kindRepeating, w.at.from), keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		name := bytes.Clone(key[len(prefix):])
		if done = w.spend(repeatUnits); !done {
			w.at.from = name
			return false, nil
		}
		ticket, s, err := tx.findScheduled(h, name)
		if err != nil || s == nil {
			return true, err
		}
		w.left -= len(s.entry) >> 10
		_, nextMS, err := s.runs(tx.NowMS, tx.NowMS)
		if err == nil && nextMS == 0 && tx.hasEnded(ticket, s) {
			return true, tx.unschedule(h, ticket, s)
		}
		if err != nil || nextMS == 0 || uint64(nextMS) >= ticket.MS {
			return true, err
		}
		return true, keyspace.FirstError(tx.unschedule(h, ticket, s), tx.schedule(h, ID{uint64(nextMS), ticket.Seq}, s))
	})
	return done, err
}

// iids lets idempotent IDs count from now.
func (w *resetWalk) iids(h *Head) (done bool, err error) {
	tx, m := w.tx, &h.IDMP
	if m.IIDs == 0 || int64(m.NewestMS) <= tx.NowMS {
		return true, nil
	}
	lo := h.iidAgeKey(m.OldestSeq)
	if len(w.at.from) > 0 {
		lo = h.namedKey(kindIIDAge, w.at.from)
	}
	done = true
	err = tx.Scan(lo, keyspace.After(h.namedKey(kindIIDAge, nil)), func(key, value []byte) (bool, error) {
		if done = w.spend(2); !done {
			w.at.from = bytes.Clone(key[len(key)-8:])
			return false, nil
		}
		recordedMS, pid, iid, err := decodeIIDAge(h, value)
		if err != nil || recordedMS <= tx.NowMS {
			return true, err
		}
		stored, _, err := tx.KV.Get(h.iidKey(pid, iid))
		rec, errDecode := decodeIID(h, stored)
		if err = keyspace.FirstError(err, errDecode); err != nil {
			return false, err
		}
		rec.recordedMS = tx.NowMS
		return true, keyspace.FirstError(
			tx.Batch.Set(h.iidKey(pid, iid), rec.encode()),
			tx.Batch.Set(h.iidAgeKey(rec.seq), encodeIIDAge(rec.recordedMS, pid, iid)))
	})
	if done && notAfter(tx.NowMS, &m.NewestMS) {
		tx.dirty(h)
	}
	return done, err
}

// group brings back the times in the policy and the limits of g. The window of RATE needs nothing, because it has the steady clock.
func (w *resetWalk) group(h *Head, g *group) (bool, error) {
	if !w.spend(1) {
		return false, nil
	}
	p, nowMS := g.retry, w.tx.NowMS
	if p == nil {
		return true, nil
	}
	u := &p.usage
	notAfter(nowMS, &p.stuckUntilMS, &p.resumedMS, &p.filtered.failedMS, &p.filtered.workedMS)
	notAfter(nowMS, &u.allowances.askedMS)
	if u.recountMS != countIsExact {
		notAfter(nowMS, &u.recountMS)
	}
	for k := range limitKinds {
		notAfter(nowMS, &u.loans[k].grownMS, &u.loans[k].askedMS)
		notAfter(nowMS+ledgerTurnMS, &u.ledger.turns[k].endMS)
		if u.allowances.refused[k].lastMS > nowMS {
			u.allowances.refused[k] = refusedClaims{}
		}
	}
	u.timeouts = timeouts{} // it would still leave out the jump ahead
	w.tx.changedGroup(h, g)
	return true, w.tx.wakeGroups(h, nowMS)
}

// consumers lets the idle times of the consumers of g count from now.
func (w *resetWalk) consumers(h *Head, g *group) (bool, error) {
	cid, _ := binary.Uvarint(w.at.from)
	for cid = max(cid, 1); cid < g.nextCID; cid++ {
		if !w.spend(1) {
			w.at.from = binary.AppendUvarint(nil, cid)
			return false, nil
		}
		switch c, err := w.tx.consumerByCID(h, g, cid); {
		case errors.Is(err, errNoConsumer): // it was deleted
		case err != nil:
			return false, err
		case notAfter(w.tx.NowMS, &c.seenMS, &c.activeMS):
			w.tx.changedConsumer(h, g, c)
		}
	}
	return true, nil
}

// pending brings back the times of the pending entries of g, run by run.
func (w *resetWalk) pending(h *Head, g *group) (done bool, err error) {
	if g.pending == 0 {
		return true, nil
	}
	tx := w.tx
	lo, hi := pendingBounds(h, g)
	if len(w.at.from) > 0 {
		from := maxID(g.minPending, minID(idOfKey(w.at.from), g.maxPending))
		lo = appendPendingKey(lo[:0], h.Prefix, g.gid, from)
	}
	var r run
	done = true
	err = tx.scanRuns(h, g, lo, hi, nil, func(key, record []byte) (bool, error) {
		start := idOfKey(key)
		if done = w.spend(1); !done {
			w.at.from = start.appendBytes(nil)
			return false, nil
		}
		if _, err := r.describe(record); err != nil || g.hides(r.pendingEntry) {
			return true, err
		}
		e := g.retry.afterReset(r.pendingEntry, w.fromMS, tx.NowMS)
		if e == r.pendingEntry {
			return true, nil
		}
		tx.TouchKey(&h.Key) // a blocked XREADGROUP CLAIM waits for the old time
		return true, keyspace.FirstError(tx.rewriteRun(h, g, start, e), tx.awaitTimeout(h, g, e))
	})
	return done, err
}

// afterReset returns a pending entry with the times that it has after a reset from fromMS. p may be nil.
func (p *retryPolicy) afterReset(e pendingEntry, fromMS, nowMS int64) pendingEntry {
	if e.cid != 0 {
		if notAfter(nowMS, &e.time) {
			e.turn = p.taken(e)
		}
		return e
	}
	if p == nil || e.state == turnNone || e.delayed {
		return e
	}
	pauseMS := int64(p.pauseMS(e.deliveries))
	switch atMS := int64(e.at); {
	case e.final():
		notAfter(nowMS, &e.at)
	case atMS <= nowMS+pauseMS: // it may have been released since the reset
	case atMS <= fromMS: // its pause was over
		e.at = uint64(nowMS)
	case atMS <= fromMS+pauseMS:
		e.at = uint64(nowMS + pauseMS)
	} // a later time is from XNACK DELAY, and stays like that of a delayed entry
	return e
}
