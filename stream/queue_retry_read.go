package streams

import (
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// maxGoneRetries bounds the pending entries that an XREADGROUP drops because the stream has them no more, or gives up.
const maxGoneRetries = 1000

// deliverRetries gives c pending entries whose next turn has come, those that are due for the longest time first. While new
// entries wait too, at most half of COUNT is retries. They may fill the reply all the same, as a last delivery does. If more are
// due then, the next read begins with the new entries.
// Entries that were deleted from the stream leave the group.
func (tx *Tx) deliverRetries(r *groupRead, c *consumer, extra int, take *readTake) error {
	most, freshWait := take.left, tx.hasFresh(r)
	if freshWait {
		most = (most + 1) / 2
	}
	gone, entries := maxGoneRetries, tx.entryCursor(r.h)
	passes, firstPassed := 0, claimPlace{}
	lasts, firstLast := 0, claimPlace{}
	deliver := func(id ID, p pendingEntry) (bool, error) {
		crowdedOut := freshWait && take.full() && len(take.entries) > 0
		if crowdedOut && tx.Level >= level.RetriesTakeTurns {
			r.g.retry.freshFirst = true
			tx.changedGroup(r.h, r.g)
		}
		if most == 0 || gone == 0 || take.full() || entries.exhausted() {
			return false, nil
		}
		if take.limit.isolation.barsLast && tx.comesAlone(r.g, p) {
			if lasts++; lasts == 1 {
				firstLast = claimPlace{due: p.due()}
			}
			r.g.retry.lastFirst = true
			tx.changedGroup(r.h, r.g)
			return lasts < maxLastsPassed, nil
		}
		raw, exists, passed, err := tx.getOrPass(r, take.limit, entries, id)
		switch {
		case passed:
			if passes++; passes == 1 {
				firstPassed = claimPlace{due: p.due()}
			}
			return passes != maxPassed, nil
		case err != nil:
			return false, tx.cutAt(r, take.limit, err)
		case !exists || r.h.ends.over(raw, tx.NowMS):
			gone--
			return true, tx.dropGone(r.h, r.g, id)
		case tx.Level >= level.Three && r.g.retry.usedUp(p): // MAX-DELIVERIES was lowered just now
			gone--
			return true, tx.giveUp(r.h, r.g, id, p)
		case tx.comesAlone(r.g, p) && !take.limit.admitsLast():
			r.g.retry.lastFirst = true
			tx.changedGroup(r.h, r.g)
			return false, nil
		}
		v, err := entryValueWith(id, raw, extra)
		if err != nil {
			return false, err
		}
		if extra > 0 {
			v.Elems[2], v.Elems[3] = resp.Int(p.idleMS(tx.NowMS)), resp.Int(int64(p.deliveries))
		}
		take.addAgain(id, v)
		most--
		if r.g.delivered.Less(id) {
			r.noteRetried(id)
		}
		p.time = uint64(tx.NowMS)
		p.delivered()
		c.activeMS = tx.NowMS
		r.g.retry.redeliveries++
		tx.count(Redelivered, 1)
		return true, tx.movePending(r.h, r.g, id, c, p)
	}
	next, err := tx.eachReady(r.h, r.g, deliver)
	if err == nil && passes == maxPassed {
		from := maxPlace(r.g.local.retry, r.g.retry.from)
		r.g.local.retry, err = tx.eachLocalTurn(r.h, r.g, turnRange{from, claimPlace{due: readyBelow(tx.NowMS)}}, &take.limit.skips, deliver)
	}
	if err = keyspace.FirstError(err, entries.close()); err != nil {
		return fmt.Errorf("retries of group %q of %q: %w", r.g.name, r.h.Name, err)
	}
	if passes > 0 {
		next = firstPassed
	}
	if lasts > 0 && firstLast.less(next) {
		next = firstLast
	}
	take.limit.dropped = take.limit.dropped || gone == 0
	tx.readyFrom(r.h, r.g, next)
	return nil
}

// noteRetried makes the position of the group pass over id.
func (r *groupRead) noteRetried(id ID) {
	if r.retried == nil {
		r.retried = map[ID]bool{}
	}
	r.retried[id] = true
}

// eachReady is eachTurn for the entries that are to be delivered again now.
func (tx *Tx) eachReady(h *Head, g *group, f func(id ID, p pendingEntry) (bool, error)) (next claimPlace, err error) {
	return tx.eachTurn(h, g, g.retry.from, claimPlace{due: readyBelow(tx.NowMS)}, f)
}

// eachTurn calls f on the pending entries of g between two places, in the order of their turns, until f
// returns false or an error. It returns a place before which there is no such entry, as long as f leaves only entries of which it
// returned false.
func (tx *Tx) eachTurn(h *Head, g *group, from, below claimPlace, f func(id ID, p pendingEntry) (bool, error)) (next claimPlace, err error) {
	return tx.eachTurnBut(h, g, turnRange{from, below}, skippedRuns{}, f)
}

// skippedRuns names the runs that a walk leaves out without reading them.
type skippedRuns struct {
	before ID   // they start before it
	left   *int // how many more it may leave out; it ends at the next one
}

// turnRange is the turns from one place on, and below another.
type turnRange struct{ from, below claimPlace }

// eachTurnBut is eachTurn without some runs.
func (tx *Tx) eachTurnBut(h *Head, g *group, within turnRange, skip skippedRuns, f func(id ID, p pendingEntry) (bool, error)) (next claimPlace, err error) {
	from, below := within.from, within.below
	if !from.less(below) {
		return from, nil
	}
	next = below
	lo := appendDueKey(nil, h.Prefix, g.gid, from.due, from.id)
	hi := appendDueKey(nil, h.Prefix, g.gid, below.due, ID{})
	runs, r := tx.runCursor(h, g), run{}
	err = tx.scanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		start := idOfKey(key)
		if start.Less(skip.before) {
			if *skip.left <= 0 {
				next = claimPlace{dueOfKey(key), start}
				return false, nil
			}
			*skip.left--
			return true, tx.Step(1)
		}
		record, err := runs.indexed(start)
		if err = keyspace.FirstError(err, r.decode(start, record)); err != nil || g.hides(r.pendingEntry) {
			return err == nil, err
		}
		for _, id := range r.ids {
			if err := tx.Step(1); err != nil {
				return false, err
			}
			if more, err := f(id, r.pendingEntry); err != nil || !more {
				next = claimPlace{r.due(), start}
				return false, err
			}
		}
		return true, nil
	})
	return next, keyspace.FirstError(err, runs.close())
}

// readyFrom notes that no entry before next is to be delivered again.
func (tx *Tx) readyFrom(h *Head, g *group, next claimPlace) {
	if g.retry.from.less(next) && g.pending > 0 {
		if g.retry.from = next; !next.less(g.local.retry) {
			g.local.retry = claimPlace{}
		}
		tx.changedGroup(h, g)
	}
}

// countReady returns how many pending entries are to be delivered again now, or about maxRun if there are more.
func (tx *Tx) countReady(h *Head, g *group) (n int, err error) {
	if !g.retry.on() || g.pending == 0 {
		return 0, nil
	}
	_, err = tx.eachReady(h, g, func(ID, pendingEntry) (bool, error) {
		n++
		return n < maxRun, nil
	})
	return n, err
}

// giveBack releases pending entries of c, run by run, until their number has reached most. They are to be delivered again now,
// unless they are spent.
func (tx *Tx) giveBack(h *Head, g *group, c *consumer, most int) error {
	if c.pending == 0 {
		return nil
	}
	place, n := g.released, 0
	g.released++
	tx.TouchKey(&h.Key)
	lo, hi := ownedBounds(h, g, c)
	return tx.scanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		if n >= most {
			return false, nil
		}
		if err := tx.boundRuns(); err != nil {
			return false, err
		}
		i, err := tx.runAt(h, g, idOfKey(key))
		if err != nil {
			return false, err
		}
		r := g.runs[i]
		if err := tx.loosenRun(h, g, r); err != nil {
			return false, err
		}
		tx.noteGroup(h, g, SectionHeld, r.start, r.ids[len(r.ids)-1])
		n += len(r.ids)
		tx.noteOwnerless(h, g, len(r.ids))
		if c.pending -= uint64(len(r.ids)); c.pending == 0 {
			c.noPending()
		}
		r.cid, r.time, r.turn = 0, place, g.retry.abandoned(r.pendingEntry, tx.NowMS)
		g.newPlace(r.due(), r.start, r.start)
		tx.changedRun(h, g, r)
		tx.changedConsumer(h, g, c)
		return true, tx.awaitTurn(h, r.turn)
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

// ruling is the answer of that rule.
type ruling uint8

const (
	rulingDeliver ruling = iota
	rulingWait
	rulingSpent
	rulingUsedUp
)

// ruling returns whether e may be delivered at nowMS. p may be nil.
func (p *retryPolicy) ruling(e pendingEntry, nowMS int64) ruling {
	e.turn = p.renew(e) // the walk after a change of the policy may not have come to e yet
	switch {
	case e.spent(nowMS), e.state == turnUnfiltered:
		return rulingSpent
	case p.waits(e, nowMS):
		return rulingWait
	case p.usedUp(e):
		return rulingUsedUp
	}
	return rulingDeliver
}

// claimRuling returns whether c may claim e. JUSTID delivers nothing, so it may move an entry in its last delivery,
// and the owner may use it as a heartbeat until the entry is spent.
func (tx *Tx) claimRuling(g *group, c *consumer, e pendingEntry, a *claimArgs) ruling {
	if tx.Level < level.Three || a.restores() {
		return rulingDeliver
	}
	r := g.retry.ruling(e, tx.NowMS)
	switch {
	case r == rulingSpent:
	case a.justID && (e.cid == c.cid || e.late && e.owner == c.cid):
		return rulingDeliver
	case g.paused():
		return rulingWait
	case r == rulingWait:
	case a.justID, !g.retry.usedUp(a.counted(e)):
		return rulingDeliver
	default:
		return rulingUsedUp
	}
	return r
}

// mayForce reports whether XCLAIM FORCE may make e pending. An entry that has left a group with DEAD-LETTER may
// have a letter, and would begin its deliveries anew.
func (tx *Tx) mayForce(h *Head, g *group, e *claimable, a *claimArgs) (bool, error) {
	switch {
	case tx.Level < level.Three || a.restores():
		return true, nil
	case g.paused(), tx.ended(h, e.raw), g.retry != nil && g.retry.deadLetter != "" && !a.justID && !g.delivered.Less(e.id):
		return false, nil
	}
	var limit readLimit // the budget of the call bounds the filter
	if a.filter == nil {
		var err error
		if a.filter, err = tx.groupFilter(g, &limit); err != nil {
			return false, err
		}
	}
	return tx.matches(a.filter, e.id, e.raw, &limit)
}

// withholds reports whether a read of the history leaves e out. A paused group still answers histories, because
// a consumer that is told of none would never finish its entries.
func (tx *Tx) withholds(g *group, e pendingEntry) bool {
	if tx.Level < level.Three {
		return g.retry.usedUp(e)
	}
	return g.retry.ruling(e, tx.NowMS) != rulingDeliver
}

// withdraw takes an entry from its owner, whose history has left it out. It is spent, or comes again in its turn.
func (tx *Tx) withdraw(h *Head, g *group, id ID, e pendingEntry) error {
	if g.retry.usedUp(e) {
		return tx.giveUp(h, g, id, e)
	}
	t := g.retry.taken(e)
	t.owner, t.late = e.cid, tx.timesOut(g)
	return tx.takeAway(h, g, id, e, t)
}

// passesPending reports whether ">" passes over id, which may still be pending because XGROUP SETID has moved the group back.
// The entry keeps its turn then. It is also passed over if the reply has it as a retry already.
func (tx *Tx) passesPending(r *groupRead, id ID) (bool, error) {
	if tx.Level < level.Three || !r.g.retry.on() {
		return false, nil
	}
	e, ok, err := tx.getPending(r.h, r.g, id)
	return ok && (r.retried[id] || r.g.retry.ruling(e, tx.NowMS) != rulingDeliver), err
}

// ended reports whether the entry with the record raw counts as deleted, because its time is over. _DUE deletes it soon.
func (tx *Tx) ended(h *Head, raw []byte) bool {
	return tx.Level >= level.Three && h.ends.over(raw, tx.NowMS)
}
