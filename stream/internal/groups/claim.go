package groups

import (
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// A claim gives a pending entry to another consumer. XCLAIM names its entries, XAUTOCLAIM walks over the pending list, and a claim on a
// partitioned stream surveys the partitions first. All of them call BeginClaim once, and then ClaimPending for each entry.

// ClaimArgs says how a claim takes its entries. For XCLAIM, these are the arguments after the consumer.
type ClaimArgs struct {
	MinIdleMS int64
	ids       []streamid.ID
	TimeMS    int64 // delivery time to set, since the Unix epoch
	Retries   int64 // delivery count to set; negative when it is not given
	force     bool
	JustID    bool
	lastID    streamid.ID

	filter *filter.Filter // of the group, once FORCE has needed it

	Retaker Retaker // see BeginClaim
}

// restores reports whether the claim states a whole pending entry and delivers nothing. Redis sends its
// deliveries to replicas in this form, and imports use it. No policy holds it back.
func (a *ClaimArgs) restores() bool { return a.force && a.JustID && a.Retries >= 0 }

// counted returns p with the number of deliveries before this claim, for which RETRYCOUNT has the last word.
func (a *ClaimArgs) counted(p store.PendingEntry) store.PendingEntry {
	if a.Retries >= 0 {
		p.Deliveries = uint64(max(a.Retries-1, 0))
	}
	return p
}

// apply returns p with the delivery time and the delivery count that the claim sets.
func (a *ClaimArgs) apply(p store.PendingEntry) store.PendingEntry {
	p.Time = uint64(a.TimeMS)
	switch {
	case a.Retries >= 0:
		p.Deliveries = uint64(a.Retries)
	case !a.JustID:
		p.Delivered()
	}
	return p
}

// Reply returns a claimed entry as it is answered: only its ID with JUSTID.
func (a *ClaimArgs) Reply(id streamid.ID, raw []byte) (resp.Value, error) {
	if a.JustID {
		return entries.IDReply(id), nil
	}
	return entries.Reply(id, raw)
}

// Claimable is an ID with its pending entry, and with the entry of the stream.
type Claimable struct {
	ID        streamid.ID
	Pending   store.PendingEntry
	isPending bool
	Raw       []byte // the entry
	Exists    bool   // whether the stream still has the entry
}

// ClaimOutcome is the result of a claim of one pending entry.
type ClaimOutcome uint8

// The outcomes of a claim.
const (
	ClaimYoung    ClaimOutcome = iota // not idle for long enough, or held back by the policy; nothing changes
	ClaimTaken                        // given to the consumer
	ClaimDeleted                      // dropped, because the stream has no such entry any more
	claimGivenUp                      // spent now, because it has had all its deliveries
	claimReleased                     // taken from the consumer itself; see retry_isolation.go
)

// BeginClaim prepares a for the rules of last deliveries. JUSTID delivers nothing, so they do not hold for it.
func BeginClaim(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer, a *ClaimArgs) (err error) {
	if !a.JustID {
		a.Retaker, err = newRetaker(tx, h, g, c)
	}
	return err
}

// ClaimPending gives the pending entry e to c, if it has been idle for long enough. It
// returns the entry as it is answered.
func ClaimPending(tx *store.Tx, h *store.Head, g *store.Group, c *store.Consumer, e Claimable, a *ClaimArgs) (resp.Value, ClaimOutcome, error) {
	switch {
	case !e.Exists, tx.Ended(h, e.Raw):
		return resp.Value{}, ClaimDeleted, retention.DropGone(tx, h, g, e.ID)
	case !e.Pending.Claimable(tx.NowMS, a.MinIdleMS):
		return resp.Value{}, ClaimYoung, nil
	}
	if r := ClaimRuling(tx, g, c, e.Pending, a); r == RulingUsedUp {
		return resp.Value{}, claimGivenUp, giveUp(tx, h, g, e.ID, a.counted(e.Pending))
	} else if r != RulingDeliver {
		return resp.Value{}, ClaimYoung, nil
	}
	if a.Retaker.Bars(tx, g, a.counted(e.Pending)) {
		if e.Pending.CID != c.CID {
			return resp.Value{}, ClaimYoung, nil
		}
		return resp.Value{}, claimReleased, releaseBarred(tx, h, g, e.ID, e.Pending)
	}
	if barred, err := barsClaim(tx, h, g, a, e.Pending.CID != 0); err != nil || barred {
		return resp.Value{}, ClaimYoung, err
	}
	if err := keyspace.FirstError(tx.MovePending(h, g, e.ID, c, a.apply(e.Pending)), spendClaim(tx, h, g, a)); err != nil {
		return resp.Value{}, ClaimYoung, err
	}
	c.ActiveMS = tx.NowMS
	a.Retaker.BarsLast = true
	v, err := a.Reply(e.ID, e.Raw)
	return v, ClaimTaken, err
}
