package streams

import "millrace/internal/base/level"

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
	case e.spent(nowMS):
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
	case a.justID && e.cid == c.cid:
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
	t.owner = e.cid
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
