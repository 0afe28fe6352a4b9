package groups

import (
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// Limits protect the service behind the workers of a group. A worker needs to know nothing of them, because ">" only answers
// fewer entries. For example, 100 entries wait in a group with MAX-PENDING 3 RATE 4/1s:
//
//	time     command         entries   with consumers   deliveries in the last second
//	0 ms     XREADGROUP >    3         3                3
//	200 ms   XACK of two               1                3        the XACK wakes blocked readers
//	300 ms   XREADGROUP >    1         2                4
//	1 s      _DUE                      2                1        _DUE wakes blocked readers
//
// The limits are a part of the group's rules, so they go wherever a retry policy goes. rate.go counts the deliveries,
// and store/ordered_fair.go applies KEY-PENDING.
//
// The partitions of a stream divide each limit through a ledger (ledger.go). The code relies on these invariants:
//
//   - Stock and ReadyXReadGroup apply the same limits as deliver. Otherwise a blocked reader would spin or oversleep.
//   - Whatever takes an entry from a consumer wakes the readers of a group with MAX-PENDING.
//   - While RATE allows no delivery, the stream is on the due queue.
//   - Each delivery of an entry without an owner needs a place, also a retry or a claim; see timeouts.go.

// The bounds of the limits.
const (
	// unlimited is the allowance under a limit that is off.
	unlimited = math.MaxInt64
	// maxCountedConsumers bounds the consumers that XGROUP CFGSET reads; see countOwnerless.
	maxCountedConsumers = 4096
)

// pendingLeft returns how many more entries may be with the consumers of g. It is negative if there are too many.
func pendingLeft(tx *store.Tx, h *store.Head, g *store.Group) int64 {
	if g.Limits().MaxPending == 0 {
		return unlimited
	}
	return permittedUnits(tx, h, g, protocol.OfMaxPending) - int64(g.Pending-g.Retry.Usage.Ownerless)
}

// lacksPlace reports whether MAX-PENDING keeps a pending entry without an owner from getting one.
func lacksPlace(tx *store.Tx, h *store.Head, g *store.Group) bool {
	return tx.Level >= level.PlacesAreJobs && pendingLeft(tx, h, g) <= 0
}

// allowedDeliveries returns how many entries the limits let g deliver now, out of some retries and some entries that were never delivered.
func allowedDeliveries(tx *store.Tx, h *store.Head, g *store.Group, retries, fresh int) int {
	n := int64(retries) + min(int64(fresh), max(roomForNew(tx, h, g), 0))
	if tx.Level >= level.PlacesAreJobs {
		n = min(n, max(pendingLeft(tx, h, g), 0))
	}
	return int(min(n, max(rateLeft(tx, h, g), 0)))
}

// prepareLimits frees the places of entries that have timed out, and lets a partition ask for what the read will lack.
func prepareLimits(tx *store.Tx, r *StreamRead, a *command.Read) error {
	_, _, err := endTimedOut(tx, r.H, r.G)
	if err == nil && mustRecount(tx, r.H, r.G) {
		err = recountOwnerless(tx, r.H, r.G)
	}
	if err != nil || !tx.HasAllowances(r.H, r.G) {
		return err
	}
	tx.NoteDebtor(r.H, r.G)
	refused, err := claimLacksAllowance(tx, r, a)
	if err != nil || !refused {
		return err
	}
	return noteRefusedClaim(tx, r.H, r.G, [protocol.LimitKinds]bool{protocol.OfMaxPending: lacksPlace(tx, r.H, r.G), protocol.OfRate: rateLeft(tx, r.H, r.G) <= 0}, true)
}

// AboveShare reports whether g uses more of a limit than the partition h may since its last SCALE.
func AboveShare(tx *store.Tx, h *store.Head, g *store.Group) (bool, error) {
	if h.IsOrigin() || tx.Level >= level.GroupLedger { // it has a loan or an allowance instead
		return false, nil
	}
	above := pendingLeft(tx, h, g) < 0 || rateLeft(tx, h, g) < 0
	return above, AwaitRate(tx, h, g) // the smaller share may be used up without a delivery
}

// usageUnder returns the usage of g once it has the limits l. A limit that stays on keeps its usage, so that a program may set
// its limits at each start.
func usageUnder(tx *store.Tx, h *store.Head, g *store.Group, l protocol.GroupLimits) (u store.LimitUsage, err error) {
	old := g.Limits()
	for k, loan := range g.Loans() {
		if l.Of(protocol.LimitKind(k)) != 0 {
			u.Loans[k] = loan
		}
	}
	if l.Rate != 0 && old.Rate != 0 {
		u.Window = g.Retry.Usage.Window
	}
	switch sameShared := l.MaxPending == old.MaxPending && l.Rate == old.Rate && l.PeriodMS == old.PeriodMS; {
	case !l.Shared():
	case sameShared:
		u.Timeouts, u.Allowances, u.Ledger = g.Retry.Usage.Timeouts, g.Retry.Usage.Allowances, g.Retry.Usage.Ledger
	case h.IsRoot(): // the partitions tell the new ledger all their spent tokens
		u.Window = nil
	case h.IsPartition() && tx.Level >= level.GroupLedger: // the root begins a new ledger
		u.Allowances.Since = h.Part.Change
		for k := range protocol.LimitKinds { // that needs all shards, so the work goes on meanwhile where the old allowance is safe
			if old.Of(k) != 0 && old.Of(k) <= l.Of(k) && (k != protocol.OfRate || l.PeriodMS == old.PeriodMS) {
				u.Allowances.Of[k] = g.Retry.Usage.Allowances.Of[k]
			}
		}
	}
	switch {
	case l.MaxPending == 0:
	case old.MaxPending != 0:
		u.Ownerless, u.RecountMS = g.Retry.Usage.Ownerless, g.Retry.Usage.RecountMS
	default:
		u.Ownerless, err = countOwnerless(tx, h, g)
		if mayHaveGivenUp := u.Ownerless == 0 && g.Pending > 0 && g.Released > 0; !mayHaveGivenUp && tx.Level >= level.PlacesAreJobs {
			u.RecountMS = CountIsExact
		}
	}
	return u, err
}

func isLimitOption(word []byte) bool {
	return slices.ContainsFunc(protocol.GroupLimitOptions, func(o protocol.GroupOption) bool { return command.IsWord(word, o.Name) })
}

var (
	// ErrLimitLevel refuses the limits of a group before the cluster has the feature level for them.
	ErrLimitLevel = resp.Err("ERR MAX-PENDING, RATE, FAIR and KEY-PENDING need feature level 4; finalize the upgrade of the cluster first")
	errNotFair    = resp.Err("ERR KEY-PENDING needs a group that was created with FAIR")
)

// refuseLimits returns the refusal of the limits among some valid options for a group of h, or nil. h may be nil.
func refuseLimits(tx *store.Tx, h *store.Head, fair bool, options [][]byte) *resp.Value {
	named := false
	for option := range slices.Chunk(options, 2) {
		named = named || isLimitOption(option[0])
	}
	if !named {
		return nil
	}
	var given protocol.GroupRules
	_ = protocol.SetGroupOptions(options, &given)
	switch {
	case tx.Level < level.GroupLimits:
		return &ErrLimitLevel
	case given.Limits.KeyPending != 0 && !fair:
		return &errNotFair
	case h.IsRoot():
		return RefuseLimitsOver(tx, given.Limits, h.Part.Count)
	}
	return nil
}

// RefuseLimitsOver returns the refusal to divide l over so many partitions, or nil. A partition without a share would never deliver.
func RefuseLimitsOver(tx *store.Tx, l protocol.GroupLimits, partitions int) *resp.Value {
	switch n := uint64(partitions); {
	case tx.Level >= level.GroupLedger:
	case l.MaxPending != 0 && l.MaxPending < n:
		return new(resp.Err(fmt.Sprintf("ERR MAX-PENDING %d is too low for %d partitions, because each needs a share", l.MaxPending, n)))
	case l.Rate != 0 && l.Rate < n:
		return new(resp.Err(fmt.Sprintf("ERR RATE %s is too low for %d partitions, because each needs a share; "+
			"name more deliveries in a longer time", l.RateText(), n)))
	}
	return nil
}

// RefuseShares returns the refusal to give the roots so many partitions, if that leaves one without a share of a limit.
func RefuseShares(tx *store.Tx, roots []*store.Head, partitions int) (*resp.Value, error) {
	for _, h := range roots {
		groups, err := tx.ListGroups(h)
		if err != nil {
			return nil, err
		}
		for _, g := range groups {
			refusal := RefuseLimitsOver(tx, g.Limits(), partitions)
			if refusal != nil {
				return new(resp.Err(string(refusal.Str) + " (group '" + keyspace.InText(g.Name) + "')")), nil
			}
		}
	}
	return nil, nil
}
