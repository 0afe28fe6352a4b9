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

// Under a retry policy each pending entry has a turn, which is the time of its next delivery; store/retry.go explains this with an
// example. No background task delivers it. An XREADGROUP with ">" takes the entries whose turn has come, beside the new ones.

// maxGoneRetries bounds the pending entries that an XREADGROUP drops because the stream has them no more, or gives up.
const maxGoneRetries = 1000

// deliverRetries gives c pending entries whose next turn has come, those that are due for the longest time first. While new
// entries wait too, at most half of COUNT is retries. They may fill the reply all the same, as a last delivery does. If more are
// due then, the next read begins with the new entries.
// Entries that were deleted from the stream leave the group.
func deliverRetries(tx *store.Tx, r *StreamRead, c *store.Consumer, extra int, take *readTake) error {
	most, freshWait := take.Left, hasFresh(tx, r)
	if freshWait {
		most = (most + 1) / 2
	}
	gone, cursor := maxGoneRetries, tx.EntryCursor(r.H)
	passes, firstPassed := 0, store.ClaimPlace{}
	lasts, firstLast := 0, store.ClaimPlace{}
	deliver := func(id streamid.ID, p store.PendingEntry) (bool, error) {
		crowdedOut := freshWait && take.Full() && len(take.Entries) > 0
		if crowdedOut && tx.Level >= level.RetriesTakeTurns {
			r.G.Retry.FreshFirst = true
			tx.ChangedGroup(r.H, r.G)
		}
		if most == 0 || gone == 0 || take.Full() || cursor.Exhausted() {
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
		raw, exists, passed, err := getOrPass(tx, r, take.Limit, cursor, id)
		switch {
		case passed:
			if passes++; passes == 1 {
				firstPassed = store.ClaimPlace{Due: p.Due()}
			}
			return passes != maxPassed, nil
		case err != nil:
			return false, cutAtMiss(tx, r, take.Limit, err)
		case !exists || r.H.Ends.Over(raw, tx.NowMS):
			gone--
			return true, retention.DropGone(tx, r.H, r.G, id)
		case tx.Level >= level.MaxDeliveriesHoldsAtOnce && r.G.Retry.UsedUp(p): // MAX-DELIVERIES was lowered just now
			gone--
			return true, giveUp(tx, r.H, r.G, id, p)
		case comesAlone(tx, r.G, p) && !take.Limit.AdmitsLast():
			r.G.Retry.LastFirst = true
			tx.ChangedGroup(r.H, r.G)
			return false, nil
		}
		v, err := entries.ReplyWith(id, raw, extra)
		if err != nil {
			return false, err
		}
		if extra > 0 {
			v.Elems[2], v.Elems[3] = resp.Int(p.IdleMS(tx.NowMS)), resp.Int(int64(p.Deliveries))
		}
		take.addAgain(id, v)
		most--
		if r.G.Delivered.Less(id) {
			r.noteRetried(id)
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
	if err = keyspace.FirstError(err, cursor.Close()); err != nil {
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

// nextRetry reports whether a retry of g is due, and whether the first one is a last delivery.
func nextRetry(tx *store.Tx, h *store.Head, g *store.Group) (due, isLast bool, err error) {
	if g.Pending == 0 {
		return false, false, nil
	}
	_, err = eachReady(tx, h, g, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		due = true
		isLast = comesAlone(tx, g, p)
		return false, nil
	})
	return due, isLast, err
}
