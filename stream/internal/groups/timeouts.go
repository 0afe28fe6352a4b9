package groups

import (
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// MAX-PENDING counts the entries that workers hold, and each delivery needs a free place, also a retry. A worker that has missed its
// ACK-TIMEOUT holds its entry no more. Otherwise the entries of dead workers would keep their places through a long BACKOFF, or for
// ever if they are spent. So a group with both options takes such entries from their owners.
//
// The order of claims sorts an entry by the end of its pause (store/retry.go). With BACKOFF 1s,1h, those that have timed out by now are
// therefore before now + 1 s or before now + 1 h. The group has a cursor for each pause, and one for the entries in their last delivery.
//
// A clock that jumps ahead lets all entries seem late while their workers still have them. So for one ACK-TIMEOUT after it has
// noticed a jump, the group leaves the jump out.

const (
	// timeoutsAtOnce bounds the entries at which one step looks. It is above store.MaxRun, because a cursor moves by whole runs.
	timeoutsAtOnce = 4 * store.MaxRun
	// timeoutPauseMS is the least time between two steps without a backlog.
	timeoutPauseMS = 50
)

// endTimedOut takes entries whose ACK-TIMEOUT has passed from their owners, if it is time to look. It returns the time of the
// next step, or zero.
func endTimedOut(tx *store.Tx, h *store.Head, g *store.Group) (units int, nextMS int64, err error) {
	if !tx.TimesOut(g) || g.Retry.Walking {
		return 0, 0, nil
	}
	if t := &g.Retry.Usage.Timeouts; t.NextMS <= tx.NowMS {
		units, err = stepTimeouts(tx, h, g, t)
	}
	if UsedOfLimit(tx, g, protocol.OfMaxPending) == 0 {
		return units, 0, err
	}
	return units, g.Retry.Usage.Timeouts.NextMS, err
}

// stepTimeouts is one step of endTimedOut.
func stepTimeouts(tx *store.Tx, h *store.Head, g *store.Group, t *store.Timeouts) (units int, _ error) {
	CountJumps(tx)
	endMS := tx.NowMS + int64(g.Retry.AckTimeoutMS)
	jumpMS := max(jumpedMS(tx)-t.JumpedMS, 0)
	if t.LagUntilMS <= tx.NowMS-jumpMS { // a second jump must not end the first
		t.LagMS, t.LagUntilMS = 0, 0
	}
	if jumpMS > 0 && t.NextMS != 0 {
		if t.LagMS == 0 || jumpMS > int64(g.Retry.AckTimeoutMS/16) { // small jumps must not keep a large one alive
			t.LagUntilMS = endMS
		} else {
			t.LagUntilMS += jumpMS
		}
		t.LagMS = min(t.LagMS+jumpMS, tx.NowMS)
	}
	t.NextMS, t.JumpedMS = keyspace.Earliest(endMS, t.LagUntilMS), jumpedMS(tx)
	if tx.ChangedGroup(h, g); UsedOfLimit(tx, g, protocol.OfMaxPending) == 0 {
		return 0, nil
	}
	ranges := timeoutRanges(g.Retry)
	t.Cursors = append(t.Cursors, make([]store.ClaimPlace, len(ranges))...)[:len(ranges)]
	for i := 0; i < len(ranges) && units < timeoutsAtOnce; i++ {
		n, atMS, err := endTimedOutIn(tx, h, g, ranges[i], &t.Cursors[i], uint64(tx.NowMS-t.LagMS))
		if err != nil {
			return units, err
		}
		if units += n; atMS != 0 {
			t.NextMS = min(t.NextMS, max(atMS+t.LagMS, tx.NowMS+timeoutPauseMS))
		}
	}
	if units >= timeoutsAtOnce {
		t.NextMS = tx.NowMS
	}
	return units, nil
}

// endTimedOutIn is endTimedOut for one of the TimeoutRanges of the policy. It moves its cursor on, and returns the time at which that
// meets an entry again, or zero.
func endTimedOutIn(tx *store.Tx, h *store.Head, g *store.Group, base uint64, cursor *store.ClaimPlace, nowMS uint64) (units int, nextMS int64, err error) {
	from, end := store.MaxPlace(*cursor, g.Retry.From), uint64(store.FinalPlaces)
	if base == store.FinalPlaces {
		from, end = store.MaxPlace(*cursor, store.ClaimPlace{Due: store.FinalPlaces}), store.FinalPlaces+protocol.TurnGroup
	}
	below := store.ClaimPlace{Due: base + nowMS + 1}
	var late []Claimable // they keep their places in the order, so the walk must not see them change
	next, err := eachTurn(tx, h, g, from, below, func(id streamid.ID, e store.PendingEntry) (bool, error) {
		if e.CID != 0 && e.Time+g.Retry.AckTimeoutMS <= nowMS {
			late = append(late, Claimable{ID: id, Pending: e})
		}
		units++
		return units < timeoutsAtOnce, nil
	})
	if *cursor = below; next.Less(below) {
		*cursor = next
	}
	for _, e := range late {
		err = keyspace.FirstError(err, withdraw(tx, h, g, e.ID, e.Pending))
	}
	if err != nil {
		return units, 0, err
	}
	atMS, err := tx.FirstTurn(h, g, store.MaxPlace(from, *cursor), end)
	if atMS != 0 {
		nextMS = atMS - int64(base%protocol.TurnGroup)
	}
	return units, nextMS, err
}

// timeoutRanges returns for each cursor the place in the order of claims of an entry that has timed out at the time zero.
func timeoutRanges(p *store.RetryPolicy) []uint64 {
	ranges := []uint64{store.TurnPlaces + p.PauseMS(1), store.FinalPlaces}
	for _, pauseMS := range p.BackoffMS {
		ranges = append(ranges, store.TurnPlaces+pauseMS)
	}
	slices.Sort(ranges)
	return slices.Compact(ranges)
}
