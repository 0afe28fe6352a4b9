package groups

import (
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// RATE n/period is a bucket of n tokens. A delivery takes one, and that token comes back one period later. So no stretch of that
// length has more than n deliveries. A bucket that fills evenly would allow 2n: the full bucket, and then its refill.
//
// The group remembers its deliveries of the last period in a window, so a new leader goes on where the old one has ended. The times in
// the window are those of the steady clock: the clock of the records, less all its jumps ahead. That clock may stand still, but it never
// runs faster than time, so no token comes back early.

// jumpedMS returns how far the steady clock is behind the clock of the records.
func jumpedMS(tx *store.Tx) int64 {
	sys, err := tx.System()
	if err != nil { // only a read can fail here, and it only says whether a write is worth a try
		return 0
	}
	return sys.JumpedMS
}

// CountJumps starts the steady clock of the shard, unless it runs already.
func CountJumps(tx *store.Tx) {
	if sys := tx.Store.Sys; !sys.CountsJumps {
		sys.CountsJumps, sys.Dirty = true, true
	}
}

// PeriodStartMS returns the time, by the steady clock, after which a delivery of g counts against its RATE.
func PeriodStartMS(tx *store.Tx, g *store.Group) int64 {
	return tx.NowMS - jumpedMS(tx) - int64(g.Limits().PeriodMS)
}

// RecentDeliveries returns the deliveries of g that still count against its RATE.
func RecentDeliveries(tx *store.Tx, g *store.Group) store.RateWindow {
	return g.Retry.Usage.Window.After(PeriodStartMS(tx, g))
}

// rateLeft returns how many deliveries RATE allows g now. It is negative if there have been too many.
func rateLeft(tx *store.Tx, h *store.Head, g *store.Group) int64 {
	l := g.Limits()
	if l.Rate == 0 {
		return unlimited
	}
	return permittedUnits(tx, h, g, protocol.OfRate) - RecentDeliveries(tx, g).Count()
}

// RateBelowMS returns the time, by the clock of the records, from which fewer than most deliveries count against the RATE of g.
// It returns zero if that is so now.
func RateBelowMS(tx *store.Tx, g *store.Group, most int64) int64 {
	atMS := RecentDeliveries(tx, g).BelowFrom(most, int64(g.Limits().PeriodMS))
	if atMS == 0 {
		return 0
	}
	return atMS + jumpedMS(tx)
}

// nextTokenMS returns the time at which RATE allows g a delivery again, or zero if it does now.
func nextTokenMS(tx *store.Tx, h *store.Head, g *store.Group) int64 {
	l := g.Limits()
	if l.Rate == 0 {
		return 0
	}
	most := permittedUnits(tx, h, g, protocol.OfRate)
	if most > 1 {
		most -= keptTokens(tx, g)
	}
	return RateBelowMS(tx, g, most)
}

// spendRate counts n deliveries of g.
func spendRate(tx *store.Tx, h *store.Head, g *store.Group, n int) error {
	l := g.Limits()
	if l.Rate == 0 || n == 0 {
		return nil
	}
	CountJumps(tx)
	u := &g.Retry.Usage
	u.Window = u.Window.With(int64(n), tx.NowMS-jumpedMS(tx), int64(l.PeriodMS))
	tx.ChangedGroup(h, g)
	return AwaitRate(tx, h, g)
}

// AwaitRate puts h on the agenda for the next token of g, if it has none.
func AwaitRate(tx *store.Tx, h *store.Head, g *store.Group) error {
	atMS := nextTokenMS(tx, h, g)
	if atMS == 0 {
		return nil
	}
	return tx.WakeGroups(h, atMS)
}

// tendRate wakes the blocked readers of a group with RATE if it has a token. Otherwise it returns the time of the next one.
func tendRate(tx *store.Tx, h *store.Head, g *store.Group) (nextMS int64) {
	nextMS = nextTokenMS(tx, h, g)
	if g.Limits().Rate != 0 && nextMS == 0 {
		tx.TouchKey(&h.Key)
	}
	return nextMS
}

// spendClaim counts a claimed entry as a delivery, unless the claim has JUSTID.
func spendClaim(tx *store.Tx, h *store.Head, g *store.Group, a *ClaimArgs) error {
	if a.JustID {
		return nil
	}
	return spendRate(tx, h, g, 1)
}
