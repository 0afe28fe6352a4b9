package groups

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// An XREADGROUP with ">" takes the entries of one stream in this order, as far as the limits of the group allow (limits.go):
//
//  1. Pending entries that come again: retries if the group has a policy (retry_read.go), and otherwise those that CLAIM finds.
//  2. Entries on which an earlier filter has failed, if the present one accepts them (filter_failed.go).
//  3. New entries, and in an ordered group the parked ones that are ready (ordered_read.go).
//
// If retries have crowded the new entries out of one reply, the next reply takes step 1 last.

// deliver returns new entries and makes them pending for the consumer. If the call claims, entries that
// have been pending for a.MinIdleMS come first. If the group has a retry policy, it says which entries come again.
func deliver(tx *store.Tx, r *StreamRead, a *command.Read, limit *protocol.ReadLimit) ([]resp.Value, error) {
	c, err := Attend(tx, r.H, r.G, a.Consumer)
	if err == nil {
		err = prepareLimits(tx, r, a)
	}
	if err == nil && limit.Isolation.Withholds {
		return nil, noteOwedLast(tx, r)
	}
	if r.G.Retry != nil && r.G.Retry.LastFirst { // this is its turn
		r.G.Retry.LastFirst = false
		tx.ChangedGroup(r.H, r.G)
	}
	tokens := rateLeft(tx, r.H, r.G)
	if err != nil || withholdsAll(tx, r.H, r.G) || tokens <= 0 {
		return nil, err
	}
	take := newReadTake(r.H.Name, a, limit)
	take.Left = min(take.Left, tokens)
	if storesResult(tx, a) {
		take.tracked = r
	}
	err = fillReply(tx, r, c, a, &take)
	return take.Entries, keyspace.FirstError(spendRate(tx, r.H, r.G, len(take.Entries)), err)
}

// fillReply is deliver for the consumer c, once RATE has bounded take.
func fillReply(tx *store.Tx, r *StreamRead, c *store.Consumer, a *command.Read, take *readTake) error {
	if take.Limit.Isolation.OnlyLast {
		return fillPending(tx, r, c, a, take)
	}
	if r.G.Retry.On() && r.G.Retry.FreshFirst && !take.Limit.Isolation.PrefersLast {
		r.G.Retry.FreshFirst = false
		tx.ChangedGroup(r.H, r.G)
		if err := fillFresh(tx, r, c, a, take); err != nil && !passOver(tx, r, take.Limit, err) {
			return err
		}
		if take.Full() {
			return nil
		}
		return fillPending(tx, r, c, a, take)
	}
	if err := fillPending(tx, r, c, a, take); err != nil {
		return err
	}
	return fillFresh(tx, r, c, a, take)
}

// fillPending takes the pending entries that come again.
func fillPending(tx *store.Tx, r *StreamRead, c *store.Consumer, a *command.Read, take *readTake) error {
	switch r.Owned = lacksPlace(tx, r.H, r.G); {
	case r.G.Retry.On() && r.Owned:
	case r.G.Retry.On() && !a.NoAck:
		if tx.Level >= level.PlacesAreJobs {
			take.Left = min(take.Left, pendingLeft(tx, r.H, r.G))
		}
		return deliverRetries(tx, r, c, claimColumns(a), take)
	case a.Claims && !r.G.Retry.On():
		return deliverClaimed(tx, r, c, a.MinIdleMS, take)
	}
	return nil
}

// fillFresh takes the new entries, and the ready ones of an ordered group.
func fillFresh(tx *store.Tx, r *StreamRead, c *store.Consumer, a *command.Read, take *readTake) error {
	extra, limit := claimColumns(a), take.Limit
	room := roomForNew(tx, r.H, r.G)
	if r.Cut || room <= 0 || r.G.Waits() {
		return nil
	}
	take.Left = min(take.Left, room)
	if err := deliverRefiltered(tx, r, c, a, take); err != nil || r.Cut {
		return err
	}
	if r.G.Ordered() {
		return deliverOrdered(tx, r, c, extra, take)
	}
	if !r.HasNew() || take.Full() || r.G.Filters() && limit.Skips <= 0 {
		return nil
	}
	from, err := r.G.Delivered.Succ()
	if err != nil {
		return nil
	}
	only, err := groupFilter(tx, r.G, limit)
	if err != nil {
		return err
	}
	err = eachNew(tx, r.H, from, func(id streamid.ID, raw []byte) (bool, error) {
		if ok, err := admitsNew(tx, r, id, limit); !ok {
			return false, err
		}
		ok, err := matchesNew(tx, r, only, id, raw, limit)
		passes := !ok || retention.MissEnded(tx, r.H, r.G, raw) // if its time is over, retention.EndEntries has left it to _DUE
		if err == nil && !passes {
			passes, err = passesPending(tx, r, id)
		}
		if err != nil || passes {
			advance(tx, r.H, r.G, id)
			tx.ChangedGroup(r.H, r.G)
			limit.Skips--
			return limit.Skips > 0, err
		}
		if err := take.addNew(tx, id, raw, extra); err != nil {
			return false, err
		}
		advance(tx, r.H, r.G, id)
		tx.ChangedGroup(r.H, r.G)
		if !a.NoAck {
			if err := deliverNew(tx, r, c, id); err != nil {
				return false, err
			}
		}
		return !take.Full() && (only == nil || limit.Skips > 0), nil
	})
	return cutAtMiss(tx, r, limit, err)
}

// hasFresh reports whether the group has new or ready entries, and MAX-PENDING allows one.
func hasFresh(tx *store.Tx, r *StreamRead) bool {
	return (r.HasNew() || r.G.ReadyParked(r.H) > 0 || r.G.Refilters()) && roomForNew(tx, r.H, r.G) > 0
}

// deliverNew makes id pending for c, delivered once. The entry may be pending already, if
// XGROUP SETID moved the group back. Under a retry policy its earlier deliveries still count then.
func deliverNew(tx *store.Tx, r *StreamRead, c *store.Consumer, id streamid.ID) error {
	c.ActiveMS = tx.NowMS
	p := store.PendingEntry{Time: uint64(tx.NowMS), Deliveries: 1}
	old, ok, err := tx.GetPending(r.H, r.G, id)
	if err != nil {
		return err
	}
	if ok {
		if tx.Level >= level.RewindsKeepRetries && r.G.Retry.On() {
			p.Deliveries += old.Deliveries
		}
		return tx.MovePending(r.H, r.G, id, c, p)
	}
	return tx.AddPending(r.H, r.G, id, c, p)
}

// deliverClaimed gives c the entries of the group that have been pending for minIdleMS, those
// pending for the longest time first. Entries that were deleted from the stream are skipped, or leave an ordered group.
func deliverClaimed(tx *store.Tx, r *StreamRead, c *store.Consumer, minIdleMS int64, take *readTake) error {
	gone := maxGoneRetries
	next, err := eachClaimable(tx, r, store.ClaimableBelow(tx.NowMS, minIdleMS), &take.Limit.Skips, func(id streamid.ID, raw []byte, p store.PendingEntry) (bool, error) {
		if take.Full() || gone == 0 || p.CID == 0 && lacksPlace(tx, r.H, r.G) {
			return false, nil
		}
		if raw == nil {
			gone--
			return true, retention.DropGone(tx, r.H, r.G, id)
		}
		v, err := entries.ReplyWith(id, raw, 2)
		if err != nil {
			return false, err
		}
		v.Elems[2], v.Elems[3] = resp.Int(p.IdleMS(tx.NowMS)), resp.Int(int64(p.Deliveries))
		take.addAgain(id, v)
		forgetRefusedClaim(tx, r.H, r.G, [protocol.LimitKinds]bool{protocol.OfMaxPending: p.CID == 0, protocol.OfRate: true})
		p.Time = uint64(tx.NowMS)
		p.Delivered()
		c.ActiveMS = tx.NowMS
		return true, tx.MovePending(r.H, r.G, id, c, p)
	})
	if err != nil && passOver(tx, r, take.Limit, err) {
		err = nil
	}
	if err = cutAtMiss(tx, r, take.Limit, err); err == nil && !r.Owned {
		noteSkippedTo(tx, r.H, r.G, next)
	}
	return err
}

// claimColumns returns how many elements follow the fields of each entry in the reply.
func claimColumns(a *command.Read) int {
	if a.Claims {
		return 2
	}
	return 0
}
