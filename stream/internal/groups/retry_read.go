package groups

import (
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// maxGoneRetries bounds the pending entries that an XREADGROUP drops because the stream has them no more, or gives up.
const maxGoneRetries = 1000

// deliverRetries gives c pending entries whose next turn has come, those that are due for the longest time first. While new
// entries wait too, at most half of COUNT is retries. They may fill the reply all the same, as a last delivery does. If more are
// due then, the next read begins with the new entries.
// Entries that were deleted from the stream leave the group.
func deliverRetries(tx *store.Tx, r *store.GroupRead, c *store.Consumer, extra int, take *readTake) error {
	most, freshWait := take.Left, hasFresh(tx, r)
	if freshWait {
		most = (most + 1) / 2
	}
	gone, entries := maxGoneRetries, tx.EntryCursor(r.H)
	passes, firstPassed := 0, store.ClaimPlace{}
	lasts, firstLast := 0, store.ClaimPlace{}
	deliver := func(id streamid.ID, p store.PendingEntry) (bool, error) {
		crowdedOut := freshWait && take.Full() && len(take.Entries) > 0
		if crowdedOut && tx.Level >= level.RetriesTakeTurns {
			r.G.Retry.FreshFirst = true
			tx.ChangedGroup(r.H, r.G)
		}
		if most == 0 || gone == 0 || take.Full() || entries.Exhausted() {
			return false, nil
		}
		if take.Limit.Isolation.BarsLast && comesAlone(tx, r.G, p) {
			if lasts++; lasts == 1 {
				firstLast = store.ClaimPlace{Due: p.Due()}
			}
			r.G.Retry.LastFirst = true
			tx.ChangedGroup(r.H, r.G)
			return lasts < maxLastsPassed, nil
		}
		raw, exists, passed, err := getOrPass(tx, r, take.Limit, entries, id)
		switch {
		case passed:
			if passes++; passes == 1 {
				firstPassed = store.ClaimPlace{Due: p.Due()}
			}
			return passes != maxPassed, nil
		case err != nil:
			return false, tx.CutAt(r, take.Limit, err)
		case !exists || r.H.Ends.Over(raw, tx.NowMS):
			gone--
			return true, retention.DropGone(tx, r.H, r.G, id)
		case tx.Level >= level.Three && r.G.Retry.UsedUp(p): // MAX-DELIVERIES was lowered just now
			gone--
			return true, giveUp(tx, r.H, r.G, id, p)
		case comesAlone(tx, r.G, p) && !take.Limit.AdmitsLast():
			r.G.Retry.LastFirst = true
			tx.ChangedGroup(r.H, r.G)
			return false, nil
		}
		v, err := store.EntryValueWith(id, raw, extra)
		if err != nil {
			return false, err
		}
		if extra > 0 {
			v.Elems[2], v.Elems[3] = resp.Int(p.IdleMS(tx.NowMS)), resp.Int(int64(p.Deliveries))
		}
		take.addAgain(id, v)
		most--
		if r.G.Delivered.Less(id) {
			r.NoteRetried(id)
		}
		p.Time = uint64(tx.NowMS)
		p.Delivered()
		c.ActiveMS = tx.NowMS
		r.G.Retry.Redeliveries++
		tx.Count(protocol.Redelivered, 1)
		return true, tx.MovePending(r.H, r.G, id, c, p)
	}
	next, err := eachReady(tx, r.H, r.G, deliver)
	if err == nil && passes == maxPassed {
		from := store.MaxPlace(r.G.Local.Retry, r.G.Retry.From)
		r.G.Local.Retry, err = eachLocalTurn(tx, r.H, r.G, turnRange{from, store.ClaimPlace{Due: readyBelow(tx.NowMS)}}, &take.Limit.Skips, deliver)
	}
	if err = keyspace.FirstError(err, entries.Close()); err != nil {
		return fmt.Errorf("retries of group %q of %q: %w", r.G.Name, r.H.Name, err)
	}
	if passes > 0 {
		next = firstPassed
	}
	if lasts > 0 && firstLast.Less(next) {
		next = firstLast
	}
	take.Limit.Dropped = take.Limit.Dropped || gone == 0
	readyFrom(tx, r.H, r.G, next)
	return nil
}

// eachReady is eachTurn for the entries that are to be delivered again now.
func eachReady(tx *store.Tx, h *store.Head, g *store.Group, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	return eachTurn(tx, h, g, g.Retry.From, store.ClaimPlace{Due: readyBelow(tx.NowMS)}, f)
}

// eachTurn calls f on the pending entries of g between two places, in the order of their turns, until f
// returns false or an error. It returns a place before which there is no such entry, as long as f leaves only entries of which it
// returned false.
func eachTurn(tx *store.Tx, h *store.Head, g *store.Group, from, below store.ClaimPlace, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	return eachTurnBut(tx, h, g, turnRange{from, below}, skippedRuns{}, f)
}

// skippedRuns names the runs that a walk leaves out without reading them.
type skippedRuns struct {
	before streamid.ID // they start before it
	left   *int        // how many more it may leave out; it ends at the next one
}

// turnRange is the turns from one place on, and below another.
type turnRange struct{ from, below store.ClaimPlace }

// eachTurnBut is eachTurn without some runs.
func eachTurnBut(tx *store.Tx, h *store.Head, g *store.Group, within turnRange, skip skippedRuns, f func(id streamid.ID, p store.PendingEntry) (bool, error)) (next store.ClaimPlace, err error) {
	from, below := within.from, within.below
	if !from.Less(below) {
		return from, nil
	}
	next = below
	lo := store.AppendDueKey(nil, h.Prefix, g.GID, from.Due, from.ID)
	hi := store.AppendDueKey(nil, h.Prefix, g.GID, below.Due, streamid.ID{})
	runs, r := tx.RunCursor(h, g), store.Run{}
	err = tx.ScanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		start := store.IDOfKey(key)
		if start.Less(skip.before) {
			if *skip.left <= 0 {
				next = store.ClaimPlace{Due: store.DueOfKey(key), ID: start}
				return false, nil
			}
			*skip.left--
			return true, tx.Step(1)
		}
		record, err := runs.Indexed(start)
		if err = keyspace.FirstError(err, r.Decode(start, record)); err != nil || g.Hides(r.PendingEntry) {
			return err == nil, err
		}
		for _, id := range r.IDs {
			if err := tx.Step(1); err != nil {
				return false, err
			}
			if more, err := f(id, r.PendingEntry); err != nil || !more {
				next = store.ClaimPlace{Due: r.Due(), ID: start}
				return false, err
			}
		}
		return true, nil
	})
	return next, keyspace.FirstError(err, runs.Close())
}

// readyFrom notes that no entry before next is to be delivered again.
func readyFrom(tx *store.Tx, h *store.Head, g *store.Group, next store.ClaimPlace) {
	if g.Retry.From.Less(next) && g.Pending > 0 {
		if g.Retry.From = next; !next.Less(g.Local.Retry) {
			g.Local.Retry = store.ClaimPlace{}
		}
		tx.ChangedGroup(h, g)
	}
}

// CountDueRetries returns how many pending entries are to be delivered again now, or about store.MaxRun if there are more.
func CountDueRetries(tx *store.Tx, h *store.Head, g *store.Group) (n int, err error) {
	if !g.Retry.On() || g.Pending == 0 {
		return 0, nil
	}
	_, err = eachReady(tx, h, g, func(streamid.ID, store.PendingEntry) (bool, error) {
		n++
		return n < store.MaxRun, nil
	})
	return n, err
}

// giveBack releases pending entries of c, run by run, until their number has reached most. They are to be delivered again now,
// unless they are spent.
func giveBack(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer, most int) error {
	if c.Pending == 0 {
		return nil
	}
	place, n := g.Released, 0
	g.Released++
	tx.TouchKey(&h.Key)
	lo, hi := store.OwnedBounds(h, g, c)
	return tx.ScanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		if n >= most {
			return false, nil
		}
		if err := tx.BoundRuns(); err != nil {
			return false, err
		}
		i, err := tx.RunAt(h, g, store.IDOfKey(key))
		if err != nil {
			return false, err
		}
		r := g.Runs[i]
		if err := tx.LoosenRun(h, g, r); err != nil {
			return false, err
		}
		tx.NoteGroup(h, g, protocol.SectionHeld, r.Start, r.IDs[len(r.IDs)-1])
		n += len(r.IDs)
		tx.NoteOwnerless(h, g, len(r.IDs))
		if c.Pending -= uint64(len(r.IDs)); c.Pending == 0 {
			c.NoPending()
		}
		r.CID, r.Time, r.Turn = 0, place, g.Retry.Abandoned(r.PendingEntry, tx.NowMS)
		g.NewPlace(r.Due(), r.Start, r.Start)
		tx.ChangedRun(h, g, r)
		tx.ChangedConsumer(h, g, c)
		return true, tx.AwaitTurn(h, r.Turn)
	})
}

// A pending entry can be asked for by XCLAIM, by XAUTOCLAIM, by a read of its owner's history, and by ">" after XGROUP SETID has
// moved the group back. In a group with a retry policy, one rule answers all of them:
//
//	the entry                                the answer
//	is spent                                 it is not delivered
//	waits for the end of a pause of BACKOFF  it is not delivered
//	has had its last delivery                it is not delivered, and its owner has lost it: it is spent
//	otherwise                                it is delivered, and the delivery counts

// Ruling is the answer of that rule.
type Ruling uint8

const (
	RulingDeliver Ruling = iota
	rulingWait
	rulingSpent
	RulingUsedUp
)

// rulingFor returns whether e may be delivered at nowMS. p may be nil.
func rulingFor(p *store.RetryPolicy, e store.PendingEntry, nowMS int64) Ruling {
	e.Turn = p.Renew(e) // the walk after a change of the policy may not have come to e yet
	switch {
	case e.Spent(nowMS), e.State == protocol.TurnUnfiltered:
		return rulingSpent
	case p.Waits(e, nowMS):
		return rulingWait
	case p.UsedUp(e):
		return RulingUsedUp
	}
	return RulingDeliver
}

// ClaimRuling returns whether c may claim e. JUSTID delivers nothing, so it may move an entry in its last delivery,
// and the owner may use it as a heartbeat until the entry is spent.
func ClaimRuling(tx *store.Tx, g *store.Group, c *store.Consumer, e store.PendingEntry, a *ClaimArgs) Ruling {
	if tx.Level < level.Three || a.restores() {
		return RulingDeliver
	}
	r := rulingFor(g.Retry, e, tx.NowMS)
	switch {
	case r == rulingSpent:
	case a.JustID && (e.CID == c.CID || e.Late && e.Owner == c.CID):
		return RulingDeliver
	case g.Paused():
		return rulingWait
	case r == rulingWait:
	case a.JustID, !g.Retry.UsedUp(a.counted(e)):
		return RulingDeliver
	default:
		return RulingUsedUp
	}
	return r
}

// mayForce reports whether XCLAIM FORCE may make e pending. An entry that has left a group with DEAD-LETTER may
// have a letter, and would begin its deliveries anew.
func mayForce(tx *store.Tx, h *store.Head, g *store.Group, e *Claimable, a *ClaimArgs) (bool, error) {
	switch {
	case tx.Level < level.Three || a.restores():
		return true, nil
	case g.Paused(), tx.Ended(h, e.Raw), g.Retry != nil && g.Retry.DeadLetter != "" && !a.JustID && !g.Delivered.Less(e.ID):
		return false, nil
	}
	var limit protocol.ReadLimit // the budget of the call bounds the filter
	if a.filter == nil {
		var err error
		if a.filter, err = groupFilter(tx, g, &limit); err != nil {
			return false, err
		}
	}
	return entries.MatchesFilter(tx, a.filter, e.ID, e.Raw, &limit)
}

// HistoryWithholds reports whether a read of the history leaves e out. A paused group still answers histories, because
// a consumer that is told of none would never finish its entries.
func HistoryWithholds(tx *store.Tx, g *store.Group, e store.PendingEntry) bool {
	if tx.Level < level.Three {
		return g.Retry.UsedUp(e)
	}
	return rulingFor(g.Retry, e, tx.NowMS) != RulingDeliver
}

// withdraw takes an entry from its owner, whose history has left it out. It is spent, or comes again in its turn.
func withdraw(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID, e store.PendingEntry) error {
	if g.Retry.UsedUp(e) {
		return giveUp(tx, h, g, id, e)
	}
	t := g.Retry.Taken(e)
	t.Owner, t.Late = e.CID, tx.TimesOut(g)
	return takeAway(tx, h, g, id, e, t)
}

// passesPending reports whether ">" passes over id, which may still be pending because XGROUP SETID has moved the group back.
// The entry keeps its turn then. It is also passed over if the reply has it as a retry already.
func passesPending(tx *store.Tx, r *store.GroupRead, id streamid.ID) (bool, error) {
	if tx.Level < level.Three || !r.G.Retry.On() {
		return false, nil
	}
	e, ok, err := tx.GetPending(r.H, r.G, id)
	return ok && (r.Retried[id] || rulingFor(r.G.Retry, e, tx.NowMS) != RulingDeliver), err
}
