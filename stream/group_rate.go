package streams

import (
	"encoding/binary"
	"slices"

	"millrace/internal/keyspace"
)

// RATE n/period is a bucket of n tokens. A delivery takes one, and that token comes back one period later. So no stretch of that
// length has more than n deliveries. A bucket that fills evenly would allow 2n: the full bucket, and then its refill.
//
// The group remembers its deliveries of the last period in a window, so a new leader goes on where the old one has ended. The times in
// the window are those of the steady clock: the clock of the records, less all its jumps ahead. That clock may stand still, but it never
// runs faster than time, so no token comes back early.

// rateSlices is the number of parts into which a window divides the period. The deliveries of one part count as made at the time
// of the last one. So a window has a bounded size, and a token is late by at most 1/64 of the period.
const rateSlices = 64

// rateWindow holds the recent deliveries of a group, the oldest first.
//
//	+-----------+------------------------------------------------------------------+
//	| n uvarint | n times: ms since the one before, or since zero; count: uvarints |
//	+-----------+------------------------------------------------------------------+
type rateWindow []rateSlice

type rateSlice struct{ atMS, count int64 }

func (w rateWindow) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(w)))
	lastMS := int64(0)
	for _, s := range w {
		b, lastMS = keyspace.AppendUvarints(b, uint64(s.atMS-lastMS), uint64(s.count)), s.atMS
	}
	return b
}

func readRateWindow(r *keyspace.Reader) (w rateWindow) {
	n, atMS := r.Uvarint(), int64(0)
	r.Require(n <= 2*rateSlices)
	for ; n > 0 && !r.Bad; n-- {
		atMS += int64(r.Uvarint())
		w = append(w, rateSlice{atMS, int64(r.Uvarint())})
	}
	return w
}

// after returns the part of w that is later than a time.
func (w rateWindow) after(ms int64) rateWindow {
	for len(w) > 0 && w[0].atMS <= ms {
		w = w[1:]
	}
	return w
}

func (w rateWindow) count() (n int64) {
	for _, s := range w {
		n += s.count
	}
	return n
}

// with returns w without the deliveries that are a period old at nowMS, and with n more.
func (w rateWindow) with(n, nowMS, periodMS int64) rateWindow {
	w = slices.Delete(w, 0, len(w)-len(w.after(nowMS-periodMS)))
	if len(w) == 0 {
		return append(w, rateSlice{nowMS, n})
	}
	last := &w[len(w)-1]
	laterSlice := nowMS*rateSlices/periodMS > last.atMS*rateSlices/periodMS
	if laterSlice && len(w) < 2*rateSlices { // only changes of the period can fill it
		return append(w, rateSlice{nowMS, n})
	}
	last.atMS, last.count = max(last.atMS, nowMS), last.count+n
	return w
}

// belowFrom returns the time from which w has fewer than most deliveries within a period, or zero if it has so few already.
func (w rateWindow) belowFrom(most, periodMS int64) (atMS int64) {
	for n := w.count(); n >= most && len(w) > 0; w = w[1:] {
		n, atMS = n-w[0].count, w[0].atMS+periodMS
	}
	return atMS
}

// jumpedMS returns how far the steady clock is behind the clock of the records.
func (tx *Tx) jumpedMS() int64 {
	sys, err := tx.System()
	if err != nil { // only a read can fail here, and it only says whether a write is worth a try
		return 0
	}
	return sys.JumpedMS
}

// countJumps starts the steady clock of the shard, unless it runs already.
func (tx *Tx) countJumps() {
	if sys := tx.Store.Sys; !sys.CountsJumps {
		sys.CountsJumps, sys.Dirty = true, true
	}
}

// periodStartMS returns the time, by the steady clock, after which a delivery of g counts against its RATE.
func (tx *Tx) periodStartMS(g *group) int64 {
	return tx.NowMS - tx.jumpedMS() - int64(g.limits().periodMS)
}

// recentDeliveries returns the deliveries of g that still count against its RATE.
func (tx *Tx) recentDeliveries(g *group) rateWindow {
	return g.retry.usage.window.after(tx.periodStartMS(g))
}

// rateLeft returns how many deliveries RATE allows g now. It is negative if there have been too many.
func (tx *Tx) rateLeft(h *Head, g *group) int64 {
	l := g.limits()
	if l.rate == 0 {
		return unlimited
	}
	return tx.permitted(h, g, ofRate) - tx.recentDeliveries(g).count()
}

// rateBelowMS returns the time, by the clock of the records, from which fewer than most deliveries count against the RATE of g.
// It returns zero if that is so now.
func (tx *Tx) rateBelowMS(g *group, most int64) int64 {
	atMS := tx.recentDeliveries(g).belowFrom(most, int64(g.limits().periodMS))
	if atMS == 0 {
		return 0
	}
	return atMS + tx.jumpedMS()
}

// nextTokenMS returns the time at which RATE allows g a delivery again, or zero if it does now.
func (tx *Tx) nextTokenMS(h *Head, g *group) int64 {
	l := g.limits()
	if l.rate == 0 {
		return 0
	}
	most := tx.permitted(h, g, ofRate)
	if most > 1 {
		most -= tx.keptTokens(g)
	}
	return tx.rateBelowMS(g, most)
}

// spendRate counts n deliveries of g.
func (tx *Tx) spendRate(h *Head, g *group, n int) error {
	l := g.limits()
	if l.rate == 0 || n == 0 {
		return nil
	}
	tx.countJumps()
	u := &g.retry.usage
	u.window = u.window.with(int64(n), tx.NowMS-tx.jumpedMS(), int64(l.periodMS))
	tx.changedGroup(h, g)
	return tx.awaitRate(h, g)
}

// awaitRate puts h on the agenda for the next token of g, if it has none.
func (tx *Tx) awaitRate(h *Head, g *group) error {
	atMS := tx.nextTokenMS(h, g)
	if atMS == 0 {
		return nil
	}
	return tx.wakeGroups(h, atMS)
}

// tendRate wakes the blocked readers of a group with RATE if it has a token. Otherwise it returns the time of the next one.
func (tx *Tx) tendRate(h *Head, g *group) (nextMS int64) {
	nextMS = tx.nextTokenMS(h, g)
	if g.limits().rate != 0 && nextMS == 0 {
		tx.TouchKey(&h.Key)
	}
	return nextMS
}

// spendClaim counts a claimed entry as a delivery, unless the claim has JUSTID.
func (tx *Tx) spendClaim(h *Head, g *group, a *claimArgs) error {
	if a.justID {
		return nil
	}
	return tx.spendRate(h, g, 1)
}
