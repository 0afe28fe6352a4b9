package groups

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/stream/internal/quota"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A partition uses its allowances of MAX-PENDING and RATE without asking. It tells the ledger in its root (ledger.go) when it wants
// more, or can spare some. partitions/quota.go has the messages.

// askAgainMS is the time after which an _XWANT counts as lost, as it may be after the recovery of the root's shard.
const askAgainMS = 60_000

// permittedUnits returns how much of a limit that is on g may use in h.
func permittedUnits(tx *store.Tx, h *store.Head, g *store.Group, k protocol.LimitKind) int64 {
	if tx.HasAllowances(h, g) {
		return int64(g.Retry.Usage.Allowances.Of[k].Allowed)
	}
	return g.Share(h, k)
}

// wantsInVain reports whether g has asked for more of a limit than it has.
func wantsInVain(tx *store.Tx, g *store.Group, k protocol.LimitKind) bool {
	a := g.Retry.Usage.Allowances.Of[k]
	return a.Told.Wanted > a.Allowed || AwaitsAllowance(tx, g)
}

// LedgerNeeds returns the needs that the group g of the partition h has to tell the ledger in its root now.
func LedgerNeeds(tx *store.Tx, h *store.Head, g *store.Group) (needs [protocol.LimitKinds]quota.Need, err error) {
	var waiting uint64
	if !g.Paused() {
		retries, err := CountDueRetries(tx, h, g)
		if err != nil {
			return needs, err
		}
		if waiting = uint64(retries); !g.Waits() {
			waiting += uint64(min(CountFresh(g, h), protocol.MaxLimit))
		}
	}
	for k := range protocol.LimitKinds {
		if g.Limits().Of(k) == 0 {
			continue
		}
		a, used, n := g.Retry.Usage.Allowances.Of[k], UsedOfLimit(tx, g, k), waiting
		if k == protocol.OfRate && g.Limits().MaxPending != 0 { // tokens are of no use without places, so it asks for them step by step
			n = min(n, used/4+uint64(max(pendingLeft(tx, h, g), 0)))
		}
		if tx.ClaimWaitsFor(g, k) && !g.Paused() {
			n++
		}
		needs[k] = a.Told.Next(a.Allowed, used, n)
		isDrained := waiting == 0 && n == 0 && endsAtCut(h)
		if k == protocol.OfRate && isDrained && tx.Level >= level.LimitsFollowTheCut {
			needs[k].Wanted = 0 // no more deliveries are to be expected here, so the children get all tokens in one step
		}
		if k == protocol.OfMaxPending && isDrained && tx.Level >= level.PlacesFollowTheCut {
			needs[k] = quota.Need{}.Next(a.Allowed, used, 0) // an old, greater number would keep places from the children
		}
	}
	return needs, nil
}

// AwaitsAllowance reports whether the answer to an _XWANT of g is still to be expected.
func AwaitsAllowance(tx *store.Tx, g *store.Group) bool {
	askedMS := g.Retry.Usage.Allowances.AskedMS
	return askedMS != 0 && tx.NowMS < askedMS+askAgainMS
}

// MustAskLedger reports whether g has news for the ledger, and if so returns them.
func MustAskLedger(tx *store.Tx, h *store.Head, g *store.Group) (needs [protocol.LimitKinds]quota.Need, must bool, err error) {
	if !tx.HasAllowances(h, g) || g.Gone || AwaitsAllowance(tx, g) {
		return needs, false, nil
	}
	all := &g.Retry.Usage.Allowances.Of
	usedUp := [protocol.LimitKinds]bool{protocol.OfMaxPending: roomForNew(tx, h, g) <= 0, protocol.OfRate: rateLeft(tx, h, g) <= keptTokens(tx, g)}
	atEase := !maySparePlaces(tx, h, g)
	for k, a := range all {
		atEase = atEase && !usedUp[k] && !a.Scarce && a.Told.Over == 0
	}
	if atEase {
		return needs, false, nil
	}
	needs, err = LedgerNeeds(tx, h, g)
	if movesTokens(tx, g) && all[protocol.OfRate].Told.Over == 0 { // it has handed its excess over, or a new ledger will ask for it
		needs[protocol.OfRate].Over = 0
	}
	for k, a := range all {
		wantsMore := usedUp[k] && needs[k].Wanted > a.Allowed && a.Told.Wanted <= a.Allowed
		wantsLess := a.Scarce && needs[k].Wanted < a.Told.Wanted
		must = must || wantsMore || wantsLess || needs[k].Over != a.Told.Over
	}
	spares := SparesPlaces(tx, h, g, needs[protocol.OfMaxPending])
	// Without new entries, the need only falls from here on. An _XALLOW may overtake this news, and the old number would then take
	// places back from a child. So the news says zero, and the answer to the _XALLOW has the true need.
	if spares && CountFresh(g, h) == 0 {
		needs[protocol.OfMaxPending].Wanted = 0
	}
	return needs, (must || spares) && err == nil, err
}

// SparesPlaces reports whether g is to keep only as many places of MAX-PENDING as it wants by need. That is so while the work before a
// cut runs out. The children will want the other places next. If they had to ask first, the root would lower the allowance step by step,
// and the workers would idle during all these messages.
//
// Each time, the need must have fallen. Otherwise g would refuse its part of a surplus again and again. It spares nothing while a pending
// entry has no owner, because a claim or a late heartbeat needs a place for that at once.
func SparesPlaces(tx *store.Tx, h *store.Head, g *store.Group, need quota.Need) bool {
	a := g.Retry.Usage.Allowances.Of[protocol.OfMaxPending]
	return maySparePlaces(tx, h, g) && need.Wanted < min(a.Allowed, a.Told.Wanted)
}

// maySparePlaces is the part of SparesPlaces that needs no count of the waiting entries.
func maySparePlaces(tx *store.Tx, h *store.Head, g *store.Group) bool {
	a := g.Retry.Usage.Allowances.Of[protocol.OfMaxPending]
	usesLess := UsedOfLimit(tx, g, protocol.OfMaxPending) < min(a.Allowed, a.Told.Wanted)
	return tx.Level >= level.PlacesFollowTheCut && usesLess && g.Retry.Usage.Ownerless == 0 && endsAtCut(h)
}

// UsedOfLimit returns how much g uses of a limit that is on.
func UsedOfLimit(tx *store.Tx, g *store.Group, k protocol.LimitKind) uint64 {
	if k == protocol.OfMaxPending {
		return g.Pending - g.Retry.Usage.Ownerless
	}
	return uint64(RecentDeliveries(tx, g).Count())
}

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
func movesTokens(tx *store.Tx, g *store.Group) bool {
	l := g.Limits()
	return tx.Level >= level.LimitsFollowTheCut && l.Rate != 0 && l.PeriodMS <= maxMovingPeriodMS
}

// AppendSpent appends some recent deliveries of g for another shard: a store.RateWindow with the times that they have yet to count.
func AppendSpent(tx *store.Tx, b []byte, g *store.Group, spent store.RateWindow) []byte {
	spent, startMS := slices.Clone(spent), PeriodStartMS(tx, g)
	for i := range spent {
		spent[i].AtMS -= startMS
	}
	return spent.Append(b)
}

// passSpent takes the spent tokens that go with the new allowance of an account out of the window of a root's group, and returns
// them. The root keeps as many as no account has booked.
func passSpent(tx *store.Tx, g *store.Group, a *store.Account) (passed store.RateWindow) {
	u, recent := &g.Retry.Usage, RecentDeliveries(tx, g)
	gained := int64(a.Of[protocol.OfRate].Allowed) - int64(a.Held[protocol.OfRate])
	unbooked := int64(u.Ledger.Unbooked(protocol.OfRate, g.Limits().Rate))
	passed, u.Window = recent.Split(min(gained, recent.Count()-unbooked))
	return passed
}

// withholdsAll reports whether g delivers nothing in h, not even retries. A group that waits still retries, because after XGROUP SETID its
// parent may need these places of MAX-PENDING to reach its cut. With fixed shares, it does so only while it is above its share.
func withholdsAll(tx *store.Tx, h *store.Head, g *store.Group) bool {
	return g.Paused() || g.Waits() && tx.Level < level.GroupLedger && pendingLeft(tx, h, g) >= 0
}

// endsAtCut reports whether h is an origin or a parent that has got no entry since its last cut.
func endsAtCut(h *store.Head) bool {
	cuts := h.Part.Family.Cuts
	return len(cuts) > 0 && !cuts[len(cuts)-1].Less(h.LastEntry)
}
