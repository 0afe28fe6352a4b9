package streams

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
)

// A partition with a backlog has always spent its whole allowance of a RATE. If the root waited for these tokens to come back, each
// would be idle for three messages in a row, and on a busy cluster the group would lose a round. So the allowance moves at once,
// and its spent tokens go with it. For example, with RATE 100/1s:
//
//	time       event                                        allowances   spent tokens
//	0 ms       the parent delivers its last 100 entries     100    0
//	200 ms     _XALLOW lowers the parent                      0    0     it answers "100, for 800 ms more"
//	250 ms     the root books the answer                      0    0     they count in the window of the root
//	300 ms     _XALLOW raises the child                       0  100     they count in the window of the child
//	1,100 ms   the child delivers 100 entries
//
// The code relies on these invariants:
//
//   - The booked amounts and the window of the root together do not rise above the limit. A partition hands over no more tokens
//     than it loses of its allowance, and the root passes on no more than an allowance gains.
//   - A message says how long a token has yet to wait, and not until when, because the clocks of two shards differ. So the time
//     under way only makes a token late.
//   - A partition keeps the tokens that it hands over in its own window too. After a lost answer, and in a new ledger, it reports them
//     as Over, so none is forgotten. The price is that they may count twice, if its allowance rises again before they come back.

// maxMovingPeriodMS is the longest period whose spent tokens move. Under a longer one the messages hardly count, but a token that a new
// ledger finds in two windows would be missed for long.
const maxMovingPeriodMS = 10_000

// movesTokens reports whether the allowances of g move with their spent tokens.
func (tx *Tx) movesTokens(g *group) bool {
	l := g.limits()
	return tx.Level >= level.LimitsFollowTheCut && l.rate != 0 && l.periodMS <= maxMovingPeriodMS
}

// split returns the n oldest deliveries of w, and the others.
func (w rateWindow) split(n int64) (oldest, rest rateWindow) {
	for _, s := range w {
		taken := min(max(n, 0), s.count)
		if taken > 0 {
			oldest = append(oldest, rateSlice{s.atMS, taken})
		}
		if taken < s.count {
			rest = append(rest, rateSlice{s.atMS, s.count - taken})
		}
		n -= taken
	}
	return oldest, rest
}

// uncovered returns the deliveries of w that lie within the allowance before, but not within the one after. Those above an
// allowance are the oldest, because the partition delivers again only when they have come back.
func (w rateWindow) uncovered(before, after uint64) rateWindow {
	above, _ := w.split(w.count() - int64(after))
	_, lost := above.split(w.count() - int64(before))
	return lost
}

// appendSpent appends some recent deliveries of g for another shard: a rateWindow with the times that they have yet to count.
func (tx *Tx) appendSpent(b []byte, g *group, spent rateWindow) []byte {
	spent, startMS := slices.Clone(spent), tx.periodStartMS(g)
	for i := range spent {
		spent[i].atMS -= startMS
	}
	return spent.append(b)
}

// takeSpent reads the result of appendSpent, and counts these deliveries against the RATE of g.
func (tx *Tx) takeSpent(g *group, r *keyspace.Reader) {
	spent, periodMS := readRateWindow(r), int64(g.limits().periodMS)
	if len(spent) == 0 || periodMS == 0 {
		return
	}
	tx.countJumps()
	all, startMS := slices.Clone(tx.recentDeliveries(g)), tx.periodStartMS(g)
	for _, s := range spent {
		all = append(all, rateSlice{max(startMS+min(s.atMS, periodMS), 0), min(max(s.count, 1), maxLimit)})
	}
	slices.SortStableFunc(all, func(a, b rateSlice) int { return cmp.Compare(a.atMS, b.atMS) })
	var merged rateWindow
	for _, s := range all {
		merged = merged.with(s.count, s.atMS, periodMS)
	}
	g.retry.usage.window = merged
}

// passSpent takes the spent tokens that go with the new allowance of an account out of the window of a root's group, and returns
// them. The root keeps as many as no account has booked.
func (tx *Tx) passSpent(g *group, a *account) (passed rateWindow) {
	u, recent := &g.retry.usage, tx.recentDeliveries(g)
	gained := int64(a.of[ofRate].allowed) - int64(a.held[ofRate])
	unbooked := int64(u.ledger.unbooked(ofRate, g.limits().rate))
	passed, u.window = recent.split(min(gained, recent.count()-unbooked))
	return passed
}
