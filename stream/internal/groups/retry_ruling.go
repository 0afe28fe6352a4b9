package groups

import (
	"millrace/internal/base/level"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A pending entry can be asked for by XCLAIM, by XAUTOCLAIM, by a read of its owner's history, and by ">" after XGROUP SETID has
// moved the group back. In a group with a retry policy, one rule answers all of them:
//
//	the entry                                the answer
//	is spent                                 it is not delivered
//	waits for the end of a pause of BACKOFF  it is not delivered
//	has had its last delivery                it is not delivered, and its owner has lost it: it is spent
//	otherwise                                it is delivered, and the delivery counts

// Ruling says whether a retry policy lets a pending entry be delivered.
type Ruling uint8

// The rulings on a pending entry.
const (
	RulingDeliver Ruling = iota // it may be delivered
	rulingWait                  // it waits for the end of a pause
	rulingSpent                 // the group has given it up
	RulingUsedUp                // it has had its last delivery, and is not spent yet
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
	if tx.Level < level.ClaimsObeyPolicy || a.restores() {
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
	case tx.Level < level.ClaimsObeyPolicy || a.restores():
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
	if tx.Level < level.ClaimsObeyPolicy {
		return g.Retry.UsedUp(e)
	}
	return rulingFor(g.Retry, e, tx.NowMS) != RulingDeliver
}

// passesPending reports whether ">" passes over id, which may still be pending because XGROUP SETID has moved the group back.
// The entry keeps its turn then. It is also passed over if the reply has it as a retry already.
func passesPending(tx *store.Tx, r *StreamRead, id streamid.ID) (bool, error) {
	if tx.Level < level.RewindsKeepRetries || !r.G.Retry.On() {
		return false, nil
	}
	e, ok, err := tx.GetPending(r.H, r.G, id)
	return ok && (r.Retried[id] || rulingFor(r.G.Retry, e, tx.NowMS) != RulingDeliver), err
}
