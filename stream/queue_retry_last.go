package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// An entry that crashes its worker makes the rest of its batch fail too. The batch comes again as a whole, so all its entries
// would be spent together. Therefore the last delivery of an entry is alone in its reply. Say MAX-DELIVERIES is 3, and b is poison:
//
//	delivery   replies         result
//	1          a b c d         a is acknowledged
//	2          b c d
//	3          b, then c, d    b is spent; c and d are acknowledged
//
// That holds wherever the server chooses the entries: for ">", a history and XAUTOCLAIM. A reply that has entries ends before a last
// delivery, and one that begins with a last delivery ends after it. A router may join the replies of several calls; see
// router/xread_last.go. Further rules are in queue_retry_isolation.go.

// isolates reports whether last deliveries of g come alone. With MAX-DELIVERIES 1 they do not, because there would be no batches at all.
func (tx *Tx) isolates(g *group) bool {
	return g.retry != nil && g.retry.maxDeliveries >= 2 && tx.Level >= level.LastDeliveryAlone
}

// comesAlone reports whether the next delivery of p needs a reply of its own.
func (tx *Tx) comesAlone(g *group, p pendingEntry) bool {
	return tx.isolates(g) && p.deliveries == g.retry.maxDeliveries-1
}

// lastIsDeliverable is comesAlone for an entry that may still have to wait.
func (tx *Tx) lastIsDeliverable(g *group, p pendingEntry) bool {
	return tx.comesAlone(g, p) && g.retry.ruling(p, tx.NowMS) == rulingDeliver
}

// claimsAlone reports whether a claim would deliver e, in a reply of its own.
func (tx *Tx) claimsAlone(h *Head, g *group, c *consumer, e claimable, a *claimArgs) bool {
	if a.justID || !tx.comesAlone(g, e.pending) {
		return false
	}
	isLive := e.exists && !tx.ended(h, e.raw)
	return isLive && e.pending.claimable(tx.NowMS, a.minIdleMS) && tx.claimRuling(g, c, e.pending, a) == rulingDeliver
}

// admitsLast reports whether the reply can take a last delivery. If so, it is full after its next entry.
func (l *readLimit) admitsLast() bool {
	if l.entries > 0 || l.joined {
		return false
	}
	l.single = true
	return true
}

// admitsNew reports whether the reply can take the entry at the position of the group. That may be a last delivery if
// XGROUP SETID has moved the group back.
func (tx *Tx) admitsNew(r *groupRead, id ID, limit *readLimit) (bool, error) {
	if !tx.isolates(r.g) || r.retried[id] {
		return true, nil
	}
	p, pending, err := tx.getPending(r.h, r.g, id)
	if err != nil {
		return false, err
	}
	isLast := pending && tx.lastIsDeliverable(r.g, p)
	if isLast && limit.isolation.barsLast { // it comes as a retry, and must not hold up the entries behind it
		r.noteRetried(id)
		return true, tx.releaseBarred(r.h, r.g, id, p)
	}
	return !isLast || limit.admitsLast(), nil
}

// nextRetry reports whether a retry of g is due, and whether the first one is a last delivery.
func (tx *Tx) nextRetry(h *Head, g *group) (due, isLast bool, err error) {
	if g.pending == 0 {
		return false, false, nil
	}
	_, err = tx.eachReady(h, g, func(_ ID, p pendingEntry) (bool, error) {
		due = true
		isLast = tx.comesAlone(g, p)
		return false, nil
	})
	return due, isLast, err
}

// retryFits reports whether the read a could take a retry that is due.
func (tx *Tx) retryFits(r *groupRead, a *command.Read, iso isolation) (fits bool, err error) {
	if iso.barsLast && iso.standing.Has(LastDue) {
		passed := 0
		_, err = tx.eachReady(r.h, r.g, func(_ ID, p pendingEntry) (bool, error) {
			fits = !tx.comesAlone(r.g, p)
			passed++
			return !fits && passed < maxLastsPassed, nil
		})
		return fits, err
	}
	if !a.Joined {
		n, err := tx.countReady(r.h, r.g)
		return n > 0, err
	}
	due, isLast, err := tx.nextRetry(r.h, r.g)
	return due && !isLast, err
}

// owedLastFirst moves a stream to the front whose last delivery an earlier reply has left out. Otherwise a trickle of
// entries in the streams before it would hold up all its retries. If iso prefers last deliveries, each one counts as left out.
func (tx *Tx) owedLastFirst(positions []int, reads []groupRead, iso isolation) error {
	for place, i := range positions {
		owed, err := tx.owesLast(&reads[i], iso)
		if owed || err != nil {
			copy(positions[1:], positions[:place])
			positions[0] = i
			return err
		}
	}
	return nil
}

// owesLast reports whether r would begin with a last delivery that an earlier reply has left out.
func (tx *Tx) owesLast(r *groupRead, iso isolation) (bool, error) {
	wasLeftOut := r.fresh && tx.isolates(r.g) && (r.g.retry.lastFirst || iso.prefersLast)
	if !wasLeftOut {
		return false, nil
	}
	_, isLast, err := tx.nextRetry(r.h, r.g)
	return isLast, err
}

// ReadyWithOwedLast is the answer of _XREADY for a stream whose last delivery an earlier reply has left out.
const ReadyWithOwedLast = 2

// The answers of _XGROUPCHECK for a group whose last deliveries come alone.
const (
	NoLastDue    = "NOLAST"
	LastMayBeDue = "MAYBELAST"
	LastIsOwed   = "OWESLAST" // see Tx.owedLastFirst
)

// lastOutlook returns the answer of _XGROUPCHECK for a group that exists.
func (tx *Tx) lastOutlook(h *Head, g *group) (resp.Value, error) {
	if !tx.isolates(g) {
		return resp.OK, nil
	}
	due, isLast, err := tx.nextRetry(h, g)
	mayPassFirst := due && h.hasCold()
	movedBack := g.pending > 0 && g.delivered.Less(g.maxPending)
	switch {
	case isLast && g.retry.lastFirst:
		return resp.Simple(LastIsOwed), err
	case isLast, mayPassFirst, movedBack:
		return resp.Simple(LastMayBeDue), err
	}
	return resp.Simple(NoLastDue), err
}

// _XALONE key group id: answers 1 if the latest delivery of a pending entry must be alone in its reply, and otherwise 0.
var xalone = keyspace.Command{
	Command: command.Command{
		Name: "_xalone", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.LastDeliveryAlone,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Summary: "Tells whether an entry is in its last delivery.",
	},
	Run: withTx(runXAlone),
}

func runXAlone(tx *Tx, argv [][]byte) (resp.Value, error) {
	id, ok := parseID(argv[3], 0)
	if !ok {
		return errInvalidID, nil
	}
	h, g, refusal, err := tx.existingGroup(argv[1], argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	answer := resp.Int(0)
	if !tx.isolates(g) {
		return answer, nil
	}
	err = tx.eachStored(h, g, id, id, func(_ ID, p pendingEntry) (bool, error) {
		if g.retry.usedUp(p) {
			answer = resp.Int(1)
		}
		return false, nil
	})
	return answer, err
}
