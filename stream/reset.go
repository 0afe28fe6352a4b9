package stream

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
	tx     *store.Tx
	fromMS int64 // the shard's time before the reset
	at     resetCursor
	left   int // units that it may still spend
}

// walkAfterReset does a step of about most units.
func walkAfterReset(tx *store.Tx, most int) error {
	sys := tx.State.Sys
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

// placedHead is a stream with the place of its name.
type placedHead struct {
	*store.Head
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
		h, err := w.tx.LoadHead(bytes.Clone(name))
		if h != nil && h.Type == keyspace.TypeStream {
			heads = append(heads, placedHead{h, p})
		}
		return true, err
	})
	return heads, next, err
}

// stream goes on with h, and reports whether it has come to the end.
func (w *resetWalk) stream(h *store.Head) (done bool, err error) {
	if p := h.Policy; p != nil && !p.Noted {
		p.Noted = true // so that retention.ApplyPolicies leaves h to its duties
		defer func() { p.Noted = false }()
	}
	for _, part := range []func(*store.Head) (bool, error){w.head, w.repeating, w.iids}[min(w.at.part, resetGroup):] {
		if done, err := part(h); err != nil || !done {
			return false, err
		}
		w.at.part, w.at.from = w.at.part+1, nil
	}
	groups, err := w.tx.ListGroups(h)
	if err != nil {
		return false, err
	}
	for _, g := range slices.SortedFunc(slices.Values(groups), func(a, b *store.Group) int { return cmp.Compare(a.GID, b.GID) }) {
		if g.GID < w.at.gid {
			continue
		}
		if g.GID > w.at.gid {
			w.at.gid, w.at.part, w.at.from = g.GID, resetGroup, nil
		}
		for _, part := range []func(*store.Head, *store.Group) (bool, error){w.group, w.consumers, w.pending}[w.at.part-resetGroup:] {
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

// head brings back the times in h itself. All duties become due, and find their next times.
func (w *resetWalk) head(h *store.Head) (bool, error) {
	if !w.spend(1) {
		return false, nil
	}
	tx, nowMS := w.tx, w.tx.NowMS
	changed := notAfter(nowMS, &h.Sched.StuckUntilMS)
	if h.Tier != nil {
		changed = notAfter(nowMS, &h.Tier.DeletedMS) || changed
	}
	if h.Part != nil {
		changed = notAfter(nowMS, &h.Part.ScaledMS) || changed
		changed = notAfter(nowMS+protocol.DraftLifeMS, &h.Part.KeptUntilMS) || changed
		changed = notAfter(nowMS, &h.Part.Family.Cleared.SinceMS) || changed
	}
	if p := h.Policy; p != nil {
		resetAges(&p.Ages, h.Last, nowMS)
		resetAges(&p.Local.Ages, h.Last, nowMS)
		notAfter(nowMS, &p.EmptySinceMS)
		changed = true
	}
	if changed {
		tx.Dirty(h)
	}
	err := tx.SetReclaim(h, min(h.Garbage.DueMS, nowMS+store.ReclaimDelayMS))
	if err == nil && h.AgendaMS != 0 {
		err = tx.WakeGroups(h, nowMS)
	}
	return true, err
}

// repeating gives each repeating entry the first of its times after now.
func (w *resetWalk) repeating(h *store.Head) (done bool, err error) {
	if h.Sched.Repeating == 0 {
		return true, nil
	}
	tx, prefix := w.tx, h.NamedKey(store.KindRepeating, nil)
	done = true
	err = tx.Scan(h.NamedKey(store.KindRepeating, w.at.from), keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		name := bytes.Clone(key[len(prefix):])
		if done = w.spend(entries.RepeatUnits); !done {
			w.at.from = name
			return false, nil
		}
		ticket, s, err := entries.FindScheduled(tx, h, name)
		if err != nil || s == nil {
			return true, err
		}
		w.left -= len(s.Entry) >> 10
		_, nextMS, err := s.Runs(tx.NowMS, tx.NowMS)
		if err == nil && nextMS == 0 && entries.HasEnded(tx, ticket, s) {
			return true, entries.Unschedule(tx, h, ticket, s)
		}
		if err != nil || nextMS == 0 || uint64(nextMS) >= ticket.MS {
			return true, err
		}
		return true, keyspace.FirstError(entries.Unschedule(tx, h, ticket, s), entries.Schedule(tx, h, streamid.ID{MS: uint64(nextMS), Seq: ticket.Seq}, s))
	})
	return done, err
}

// iids lets idempotent IDs count from now.
func (w *resetWalk) iids(h *store.Head) (done bool, err error) {
	tx, m := w.tx, &h.IDMP
	if m.IIDs == 0 || int64(m.NewestMS) <= tx.NowMS {
		return true, nil
	}
	lo := h.IIDAgeKey(m.OldestSeq)
	if len(w.at.from) > 0 {
		lo = h.NamedKey(store.KindIIDAge, w.at.from)
	}
	done = true
	err = tx.Scan(lo, keyspace.After(h.NamedKey(store.KindIIDAge, nil)), func(key, value []byte) (bool, error) {
		if done = w.spend(2); !done {
			w.at.from = bytes.Clone(key[len(key)-8:])
			return false, nil
		}
		recordedMS, pid, iid, err := store.DecodeIIDAge(h, value)
		if err != nil || recordedMS <= tx.NowMS {
			return true, err
		}
		stored, _, err := tx.KV.Get(h.IIDKey(pid, iid))
		rec, errDecode := store.DecodeIID(h, stored)
		if err = keyspace.FirstError(err, errDecode); err != nil {
			return false, err
		}
		rec.RecordedMS = tx.NowMS
		return true, keyspace.FirstError(
			tx.Batch.Set(h.IIDKey(pid, iid), rec.Encode()),
			tx.Batch.Set(h.IIDAgeKey(rec.Seq), store.EncodeIIDAge(rec.RecordedMS, pid, iid)))
	})
	if done && notAfter(tx.NowMS, &m.NewestMS) {
		tx.Dirty(h)
	}
	return done, err
}

// group brings back the times in the policy and the limits of g. The window of RATE needs nothing, because it has the steady clock.
func (w *resetWalk) group(h *store.Head, g *store.Group) (bool, error) {
	if !w.spend(1) {
		return false, nil
	}
	p, nowMS := g.Retry, w.tx.NowMS
	if p == nil {
		return true, nil
	}
	u := &p.Usage
	notAfter(nowMS, &p.StuckUntilMS, &p.ResumedMS, &p.Filtered.FailedMS, &p.Filtered.WorkedMS)
	notAfter(nowMS, &u.Allowances.AskedMS)
	if u.RecountMS != groups.CountIsExact {
		notAfter(nowMS, &u.RecountMS)
	}
	for k := range protocol.LimitKinds {
		notAfter(nowMS, &u.Loans[k].GrownMS, &u.Loans[k].AskedMS)
		notAfter(nowMS+groups.LedgerTurnMS, &u.Ledger.Turns[k].EndMS)
		if u.Allowances.Refused[k].LastMS > nowMS {
			u.Allowances.Refused[k] = store.RefusedClaims{}
		}
	}
	u.Timeouts = store.Timeouts{} // it would still leave out the jump ahead
	w.tx.ChangedGroup(h, g)
	return true, w.tx.WakeGroups(h, nowMS)
}

// consumers lets the idle times of the consumers of g count from now.
func (w *resetWalk) consumers(h *store.Head, g *store.Group) (bool, error) {
	cid, _ := binary.Uvarint(w.at.from)
	for cid = max(cid, 1); cid < g.NextCID; cid++ {
		if !w.spend(1) {
			w.at.from = binary.AppendUvarint(nil, cid)
			return false, nil
		}
		switch c, err := w.tx.ConsumerByCID(h, g, cid); {
		case errors.Is(err, store.ErrNoConsumer): // it was deleted
		case err != nil:
			return false, err
		case notAfter(w.tx.NowMS, &c.SeenMS, &c.ActiveMS):
			w.tx.ChangedConsumer(h, g, c)
		}
	}
	return true, nil
}

// pending brings back the times of the pending entries of g, run by run.
func (w *resetWalk) pending(h *store.Head, g *store.Group) (done bool, err error) {
	if g.Pending == 0 {
		return true, nil
	}
	tx := w.tx
	lo, hi := store.PendingBounds(h, g)
	if len(w.at.from) > 0 {
		from := streamid.Greater(g.MinPending, streamid.Lesser(store.IDOfKey(w.at.from), g.MaxPending))
		lo = store.AppendPendingKey(lo[:0], h.Prefix, g.GID, from)
	}
	var r store.Run
	done = true
	err = tx.ScanRuns(h, g, lo, hi, nil, func(key, record []byte) (bool, error) {
		start := store.IDOfKey(key)
		if done = w.spend(1); !done {
			w.at.from = start.AppendBytes(nil)
			return false, nil
		}
		if _, err := r.Describe(record); err != nil || g.Hides(r.PendingEntry) {
			return true, err
		}
		e := pendingAfterReset(g.Retry, r.PendingEntry, w.fromMS, tx.NowMS)
		if e == r.PendingEntry {
			return true, nil
		}
		tx.TouchKey(&h.Key) // a blocked XREADGROUP CLAIM waits for the old time
		return true, keyspace.FirstError(groups.RewriteRun(tx, h, g, start, e), tx.AwaitTimeout(h, g, e))
	})
	return done, err
}

// pendingAfterReset returns a pending entry with the times that it has after a reset from fromMS. p may be nil.
func pendingAfterReset(p *store.RetryPolicy, e store.PendingEntry, fromMS, nowMS int64) store.PendingEntry {
	if e.CID != 0 {
		if notAfter(nowMS, &e.Time) {
			e.Turn = p.Taken(e)
		}
		return e
	}
	if p == nil || e.State == protocol.TurnNone || e.Delayed {
		return e
	}
	pauseMS := int64(p.PauseMS(e.Deliveries))
	switch atMS := int64(e.At); {
	case e.Final():
		notAfter(nowMS, &e.At)
	case atMS <= nowMS+pauseMS: // it may have been released since the reset
	case atMS <= fromMS: // its pause was over
		e.At = uint64(nowMS)
	case atMS <= fromMS+pauseMS:
		e.At = uint64(nowMS + pauseMS)
	} // a later time is from XNACK DELAY, and stays like that of a delayed entry
	return e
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

// walkAgainAfterReset notes that a stream has got a name, which a walk that is under way may have passed.
func walkAgainAfterReset(tx *store.Tx) {
	if sys := tx.State.Sys; sys.Reset.Walks() {
		sys.Reset.Again, sys.Dirty = true, true
	}
}

// resetAges lets the entries count from nowMS whose marks or IDs say that they were added later. last is the greatest ID of the stream.
func resetAges(a *store.AgesHead, last streamid.ID, nowMS int64) {
	if !a.On {
		return
	}
	future := streamid.ID{MS: uint64(nowMS) + 1} // the first ID that is no time of the past and has no mark
	var marks []store.AgeMark
	cover := func(m store.AgeMark) {
		if n := len(marks); n > 0 && marks[n-1].AtMS == nowMS {
			marks[n-1].Last = m.Last
		} else {
			marks = append(marks, store.AgeMark{First: streamid.Lesser(m.First, future), Last: m.Last, AtMS: min(m.AtMS, nowMS)})
		}
		after, _ := m.Last.Succ() // no error that matters: the greatest ID stays
		future = streamid.Greater(future, after)
	}
	for _, m := range a.Marks {
		cover(m)
	}
	if !last.Less(future) {
		cover(store.AgeMark{First: future, Last: last, AtMS: nowMS})
	}
	a.Marks = marks
}
