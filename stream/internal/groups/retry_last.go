package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
// router/xread_last.go. Further rules are in retry_isolation.go.

// comesAlone reports whether the next delivery of p needs a reply of its own.
func comesAlone(tx *store.Tx, g *store.Group, p store.PendingEntry) bool {
	return tx.Isolates(g) && p.Deliveries == g.Retry.MaxDeliveries-1
}

// LastIsDeliverable reports whether the next delivery of p is its last one, needs a reply of its own, and may be made now.
func LastIsDeliverable(tx *store.Tx, g *store.Group, p store.PendingEntry) bool {
	return comesAlone(tx, g, p) && rulingFor(g.Retry, p, tx.NowMS) == RulingDeliver
}

// claimsAlone reports whether a claim would deliver e, in a reply of its own.
func claimsAlone(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer, e Claimable, a *ClaimArgs) bool {
	if a.JustID || !comesAlone(tx, g, e.Pending) {
		return false
	}
	isLive := e.Exists && !tx.Ended(h, e.Raw)
	return isLive && e.Pending.Claimable(tx.NowMS, a.MinIdleMS) && ClaimRuling(tx, g, c, e.Pending, a) == RulingDeliver
}

// admitsNew reports whether the reply can take the entry at the position of the group. That may be a last delivery if
// XGROUP SETID has moved the group back.
func admitsNew(tx *store.Tx, r *StreamRead, id streamid.ID, limit *protocol.ReadLimit) (bool, error) {
	if !tx.Isolates(r.G) || r.Retried[id] {
		return true, nil
	}
	p, pending, err := tx.GetPending(r.H, r.G, id)
	if err != nil {
		return false, err
	}
	isLast := pending && LastIsDeliverable(tx, r.G, p)
	if isLast && limit.Isolation.BarsLast { // it comes as a retry, and must not hold up the entries behind it
		r.noteRetried(id)
		return true, releaseBarred(tx, r.H, r.G, id, p)
	}
	return !isLast || limit.AdmitsLast(), nil
}

// retryFits reports whether the read a could take a retry that is due.
func retryFits(tx *store.Tx, r *StreamRead, a *command.Read, iso protocol.Isolation) (fits bool, err error) {
	if iso.BarsLast && iso.Standing.Has(protocol.LastDue) {
		passed := 0
		_, err = eachReady(tx, r.H, r.G, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
			fits = !comesAlone(tx, r.G, p)
			passed++
			return !fits && passed < maxLastsPassed, nil
		})
		return fits, err
	}
	if !a.Joined {
		n, err := CountDueRetries(tx, r.H, r.G)
		return n > 0, err
	}
	due, isLast, err := nextRetry(tx, r.H, r.G)
	return due && !isLast, err
}

// owedLastFirst moves a stream to the front whose last delivery an earlier reply has left out. Otherwise a trickle of
// entries in the streams before it would hold up all its retries. If iso prefers last deliveries, each one counts as left out.
func owedLastFirst(tx *store.Tx, positions []int, reads []StreamRead, iso protocol.Isolation) error {
	for place, i := range positions {
		owed, err := OwesLast(tx, &reads[i], iso)
		if owed || err != nil {
			copy(positions[1:], positions[:place])
			positions[0] = i
			return err
		}
	}
	return nil
}

// OwesLast reports whether r would begin with a last delivery that an earlier reply has left out.
func OwesLast(tx *store.Tx, r *StreamRead, iso protocol.Isolation) (bool, error) {
	wasLeftOut := r.Fresh && tx.Isolates(r.G) && (r.G.Retry.LastFirst || iso.PrefersLast)
	if !wasLeftOut {
		return false, nil
	}
	_, isLast, err := nextRetry(tx, r.H, r.G)
	return isLast, err
}

// lastOutlook returns the answer of _XGROUPCHECK for a group that exists.
func lastOutlook(tx *store.Tx, h *store.Head, g *store.Group) (resp.Value, error) {
	if !tx.Isolates(g) {
		return resp.OK, nil
	}
	due, isLast, err := nextRetry(tx, h, g)
	mayPassFirst := due && h.HasCold()
	movedBack := g.Pending > 0 && g.Delivered.Less(g.MaxPending)
	switch {
	case isLast && g.Retry.LastFirst:
		return resp.Simple(protocol.LastIsOwed), err
	case isLast, mayPassFirst, movedBack:
		return resp.Simple(protocol.LastMayBeDue), err
	}
	return resp.Simple(protocol.NoLastDue), err
}

// _XALONE key group id: answers 1 if the latest delivery of a pending entry must be alone in its reply, and otherwise 0.
var xalone = keyspace.Command{
	Name: "_xalone", Arity: 4, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.LastDeliveryAlone,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Tells whether an entry is in its last delivery.",
	Run:     store.WithTx(runXAlone),
}

func runXAlone(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	id, ok := protocol.ParseID(argv[3], 0)
	if !ok {
		return protocol.ErrInvalidID, nil
	}
	h, g, refusal, err := Existing(tx, argv[1], argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	answer := resp.Int(0)
	if !tx.Isolates(g) {
		return answer, nil
	}
	err = tx.EachStored(h, g, id, id, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		if g.Retry.UsedUp(p) {
			answer = resp.Int(1)
		}
		return false, nil
	})
	return answer, err
}
