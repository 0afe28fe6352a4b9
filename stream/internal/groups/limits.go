package groups

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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

const (
	CountIsExact = math.MaxInt64
	// recountPauseMS is the pause after a count that has met too many consumers with entries.
	recountPauseMS = 5000
)

func isLimitOption(word []byte) bool {
	return slices.ContainsFunc(protocol.GroupLimitOptions, func(o protocol.GroupOption) bool { return command.IsWord(word, o.Name) })
}

var (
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
	case tx.Level < level.Four:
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

// AboveShare reports whether g uses more of a limit than the partition h may since its last SCALE.
func AboveShare(tx *store.Tx, h *store.Head, g *store.Group) (bool, error) {
	if h.IsOrigin() || tx.Level >= level.GroupLedger { // it has a loan or an allowance instead
		return false, nil
	}
	above := pendingLeft(tx, h, g) < 0 || rateLeft(tx, h, g) < 0
	return above, AwaitRate(tx, h, g) // the smaller share may be used up without a delivery
}

// pendingLeft returns how many more entries may be with the consumers of g. It is negative if there are too many.
func pendingLeft(tx *store.Tx, h *store.Head, g *store.Group) int64 {
	if g.Limits().MaxPending == 0 {
		return unlimited
	}
	return permitted(tx, h, g, protocol.OfMaxPending) - int64(g.Pending-g.Retry.Usage.Ownerless)
}

// allowed returns how many entries the limits let g deliver now, out of some retries and some entries that were never delivered.
func allowed(tx *store.Tx, h *store.Head, g *store.Group, retries, fresh int) int {
	n := int64(retries) + min(int64(fresh), max(roomForNew(tx, h, g), 0))
	if tx.Level >= level.PlacesAreJobs {
		n = min(n, max(pendingLeft(tx, h, g), 0))
	}
	return int(min(n, max(rateLeft(tx, h, g), 0)))
}

// lacksPlace reports whether MAX-PENDING keeps a pending entry without an owner from getting one.
func lacksPlace(tx *store.Tx, h *store.Head, g *store.Group) bool {
	return tx.Level >= level.PlacesAreJobs && pendingLeft(tx, h, g) <= 0
}

// countOwnerless returns how many pending entries of g are with no consumer. If it has too many consumers to ask, the answer is
// zero. MAX-PENDING then counts these entries too, until they have left the group, or until recountOwnerless.
func countOwnerless(tx *store.Tx, h *store.Head, g *store.Group) (uint64, error) {
	if g.Pending == 0 || g.Released == 0 || g.Consumers > maxCountedConsumers {
		return 0, nil
	}
	members, err := tx.ListConsumers(h, g, &store.ReplySize{Left: keyspace.MaxReplyMemory})
	if errors.Is(err, keyspace.ErrReplySize) {
		return 0, nil
	}
	n := g.Pending
	for _, c := range members {
		n -= c.Pending
	}
	return n, err
}

// mustRecount reports whether g may lack a place only because countOwnerless has given up. Then no retry could ever free one.
func mustRecount(tx *store.Tx, h *store.Head, g *store.Group) bool {
	return lacksPlace(tx, h, g) && g.Released > 0 && g.Retry.Usage.RecountMS <= tx.NowMS
}

// recountOwnerless is countOwnerless for a group that has collected the names of many workers. It asks only those that have entries.
func recountOwnerless(tx *store.Tx, h *store.Head, g *store.Group) error {
	u := &g.Retry.Usage
	u.RecountMS = tx.NowMS + recountPauseMS
	tx.ChangedGroup(h, g)
	n, next := g.Pending, uint64(1)
	end := store.AppendOwnedKey(nil, h.Prefix, g.GID, g.NextCID, streamid.ID{})
	for range maxCountedConsumers + 1 {
		cid := uint64(0)
		err := tx.ScanRuns(h, g, store.AppendOwnedKey(nil, h.Prefix, g.GID, next, streamid.ID{}), end, nil, func(key, _ []byte) (bool, error) {
			cid = binary.BigEndian.Uint64(key[len(key)-streamid.Size-8:])
			return false, nil
		})
		if err != nil {
			return err
		}
		if cid == 0 {
			u.Ownerless, u.RecountMS = n, CountIsExact
			return nil
		}
		if next = cid + 1; g.Hides(store.PendingEntry{CID: cid}) {
			continue
		}
		c, err := tx.ConsumerByCID(h, g, cid)
		if err != nil {
			return err
		}
		n -= c.Pending
	}
	return tx.WakeGroups(h, u.RecountMS)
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

// heldBy returns the limit that keeps waiting entries from the consumers of g, as XINFO names it, or "".
func heldBy(tx *store.Tx, h *store.Head, g *store.Group) (string, error) {
	unread := h.Length > 0 && g.Delivered.Less(h.LastEntry)
	waiting := unread || g.Parked() > 0
	rateSpent, placesSpent := rateLeft(tx, h, g) <= keptTokens(tx, g), roomForNew(tx, h, g) <= 0
	if tx.HasAllowances(h, g) { // otherwise the partition only has to ask
		rateSpent, placesSpent = rateSpent && wantsInVain(tx, g, protocol.OfRate), placesSpent && wantsInVain(tx, g, protocol.OfMaxPending)
	}
	namesAll := tx.Level >= level.HeldByNamesAll
	hasKeys := g.Fair() || g.Ordered() && namesAll
	keysBusy := waiting && hasKeys && !unread && g.Order.Ready == 0
	if keysBusy && tx.HasAllowances(h, g) && tx.Level >= level.BusyKeysNeedNoAllowance {
		// The partition has used up its allowances, but it has no use for more, and the group may have plenty.
		retries, err := CountDueRetries(tx, h, g)
		if err != nil {
			return "", err
		}
		rateSpent = rateSpent && retries > 0
		placesSpent = placesSpent && retries > 0
	}
	switch {
	case g.Paused() && waiting && namesAll:
		return "paused", nil
	case g.Withholds():
	case unread && g.Order.Stopped():
		return "parked", nil
	case waiting && rateSpent:
		return "rate", nil
	case waiting && placesSpent:
		return "max-pending", nil
	case keysBusy:
		return "key-pending", nil
	case rateSpent || placesSpent && tx.Level >= level.PlacesAreJobs:
		switch retries, err := CountDueRetries(tx, h, g); {
		case retries == 0:
			return "", err
		case rateSpent:
			return "rate", err
		default:
			return "max-pending", err
		}
	}
	return "", nil
}

// ShownHeldBy is heldBy for a reply. A partition that has an unused allowance for its waiting entries answers [HeldByNothing]. The
// other partitions then lack their units only because nobody reads.
func ShownHeldBy(tx *store.Tx, h *store.Head, g *store.Group) (string, error) {
	held, err := heldBy(tx, h, g)
	if held == "" && tx.HasAllowances(h, g) && !g.Withholds() && allowed(tx, h, g, 0, g.CountFresh(h)) > 0 {
		held = protocol.HeldByNothing
	}
	return held, err
}

// ShowsHeldBy reports whether XINFO and the census name what keeps entries from the consumers of g.
func ShowsHeldBy(tx *store.Tx, g *store.Group) bool {
	return !g.Limits().None() || g.Ordered() && tx.Level >= level.HeldByNamesAll
}

// withLimits adds the limits of g to its policy in a reply, if it has any or is ordered.
func withLimits(tx *store.Tx, h *store.Head, g *store.Group, policy resp.Value) (resp.Value, error) {
	l := g.Limits()
	if !ShowsHeldBy(tx, g) {
		return policy, nil
	}
	held, err := ShownHeldBy(tx, h, g)
	policy.Elems = append(policy.Elems,
		resp.BulkString("max-pending"), retention.NumberOrNull(l.MaxPending),
		resp.BulkString("rate"), retention.TextOrNull(l.RateText()),
		resp.BulkString("key-pending"), retention.NumberOrNull(l.ShownKeyPending()),
		resp.BulkString("held-by"), retention.TextOrNull(held))
	return policy, err
}
