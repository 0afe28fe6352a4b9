package streams

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"millrace/internal/base/input"
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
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
// The limits are a part of the group's rules, so they go wherever a retry policy goes. group_rate.go counts the deliveries,
// and ordered_fair.go applies KEY-PENDING.
//
// The partitions of a stream divide each limit through a ledger (partition_ledger.go). The code relies on these invariants:
//
//   - Tx.Stock and readyXReadGroup apply the same limits as Tx.deliver. Otherwise a blocked reader would spin or oversleep.
//   - Whatever takes an entry from a consumer wakes the readers of a group with MAX-PENDING.
//   - While RATE allows no delivery, the stream is on the due queue.
//   - Each delivery of an entry without an owner needs a place, also a retry or a claim; see group_timeouts.go.

// The bounds of the limits.
const (
	maxLimit        = 1_000_000_000
	minRatePeriodMS = 100
	maxRatePeriodMS = 7 * 86_400_000

	// unlimited is the allowance under a limit that is off.
	unlimited = math.MaxInt64
	// maxCountedConsumers bounds the consumers that XGROUP CFGSET reads; see Tx.countOwnerless.
	maxCountedConsumers = 4096
)

// groupLimits are the limits among the rules of a group. Zero stands for OFF. They are stored as four uvarints, from level 4 on.
type groupLimits struct {
	maxPending     uint64
	rate, periodMS uint64 // so many deliveries in that time
	keyPending     uint64 // zero unless the group is fair; see anyKeyPending
}

func (l groupLimits) append(b []byte) []byte {
	return keyspace.AppendUvarints(b, l.maxPending, l.rate, l.periodMS, l.keyPending)
}

func readGroupLimits(r *keyspace.Reader) groupLimits {
	return groupLimits{r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()}
}

func (l groupLimits) none() bool { return l == groupLimits{} }

// valid reports whether XGROUP CFGSET could have set l.
func (l groupLimits) valid() bool {
	periodFits := l.rate == 0 && l.periodMS == 0 || l.rate > 0 && l.periodMS >= minRatePeriodMS && l.periodMS <= maxRatePeriodMS
	return periodFits && max(l.maxPending, l.rate) <= maxLimit && l.keyPending <= anyKeyPending
}

// limitUsage says how much of its limits a group has used. It is stored only if the group has limits.
//
//	+-------------------+------------------------+---------------------------+------------+
//	| ownerless uvarint | window (group_rate.go) | loans (partition_loan.go) | present u8 |
//	+----------+--------+---+--------+-----------+-------+-------------------+------------+
//	| timeouts | allowances | ledger | recountMS uvarint |
//	+----------+------------+--------+-------------------+
//
// present has a bit for each part in the second row that is set and follows it. It is left out if it is zero, as it is below level 5.
type limitUsage struct {
	ownerless uint64     // pending entries that are with no consumer; zero without MAX-PENDING
	window    rateWindow // empty without RATE
	loans     loans      // zero unless the stream has had an origin below level.GroupLedger

	timeouts   timeouts   // see group_timeouts.go
	allowances allowances // of a partition; an ordinary stream uses only refused
	ledger     ledger     // of a root
	recountMS  int64      // the time from which ownerless may be counted again, because it may be too low; or countIsExact
}

const hasTimeouts, hasAllowances, hasLedger, hasRecount = 1, 2, 4, 8

const (
	countIsExact = math.MaxInt64
	// recountPauseMS is the pause after a count that has met too many consumers with entries.
	recountPauseMS = 5000
)

func (u *limitUsage) append(b []byte) []byte {
	b = append(u.loans.append(u.window.append(binary.AppendUvarint(b, u.ownerless))), 0)
	present := len(b) - 1
	if u.timeouts.nextMS != 0 {
		b[present] |= hasTimeouts
		b = u.timeouts.append(b)
	}
	if u.allowances != (allowances{}) {
		b[present] |= hasAllowances
		b = u.allowances.append(b)
	}
	if !u.ledger.empty() {
		b[present] |= hasLedger
		b = u.ledger.append(b)
	}
	if u.recountMS != 0 {
		b[present] |= hasRecount
		b = binary.AppendUvarint(b, uint64(u.recountMS))
	}
	if b[present] == 0 {
		return b[:present]
	}
	return b
}

// readLimitUsage reads the rest of r.
func readLimitUsage(r *keyspace.Reader) limitUsage {
	u := limitUsage{ownerless: r.Uvarint(), window: readRateWindow(r), loans: readLoans(r)}
	if len(r.Rest) == 0 {
		return u
	}
	present := r.U8()
	r.Require(present > 0 && present <= hasTimeouts|hasAllowances|hasLedger|hasRecount)
	if present&hasTimeouts != 0 {
		u.timeouts = readTimeouts(r)
	}
	if present&hasAllowances != 0 {
		u.allowances = readAllowances(r)
	}
	if present&hasLedger != 0 {
		u.ledger = readLedger(r)
	}
	if present&hasRecount != 0 {
		u.recountMS = int64(r.Uvarint())
	}
	return u
}

// limits returns the limits of g.
func (g *group) limits() groupLimits {
	if g.retry == nil {
		return groupLimits{}
	}
	return g.retry.limits
}

// groupLimitOptions are the options that XGROUP CREATE takes as well as XGROUP CFGSET.
var groupLimitOptions = []groupOption{
	{"MAX-PENDING", func(p *groupRules, v []byte) bool { return setCount(&p.limits.maxPending, v, maxLimit) }, "OFF or between 1 and 1000000000"},
	{"RATE", (*groupRules).setRate, "OFF or like 100/1s: 1 to 1000000000 deliveries in 100 milliseconds to 7 days"},
	{"KEY-PENDING", (*groupRules).setKeyPending, "OFF or between 1 and 1000000000"},
}

func isLimitOption(word []byte) bool {
	return slices.ContainsFunc(groupLimitOptions, func(o groupOption) bool { return command.IsWord(word, o.name) })
}

func (p *groupRules) setRate(value []byte) bool {
	p.limits.rate, p.limits.periodMS = 0, 0
	if command.IsWord(value, "OFF") {
		return true
	}
	count, period, _ := bytes.Cut(value, []byte("/"))
	n, isInt := command.ParseInt(count)
	ms, isDuration := parseDuration(period)
	p.limits.rate, p.limits.periodMS = uint64(n), uint64(ms)
	return isInt && isDuration && n > 0 && p.limits.valid()
}

// plainRate returns the value of RATE with a plain number and a plain duration.
func plainRate(value string) (string, error) {
	n, periodMS, err := input.Frequency(value)
	return fmt.Sprintf("%d/%s", n, inUnits(periodMS, durationUnits)), err
}

// rateText returns the value of RATE, or "" if it is off.
func (l groupLimits) rateText() string {
	if l.rate == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%s", l.rate, inUnits(int64(l.periodMS), durationUnits))
}

// addTo adds the options of XGROUP CFGSET that set l.
func (l groupLimits) addTo(o Options) {
	if l.maxPending != 0 {
		o["max-pending"] = strconv.FormatUint(l.maxPending, 10)
	}
	if l.rate != 0 {
		o["rate"] = l.rateText()
	}
	if l.keyPending == anyKeyPending {
		o["key-pending"] = "OFF"
	} else if l.keyPending != 0 {
		o["key-pending"] = strconv.FormatUint(l.keyPending, 10)
	}
}

var (
	errLimitLevel = resp.Err("ERR MAX-PENDING, RATE, FAIR and KEY-PENDING need feature level 4; finalize the upgrade of the cluster first")
	errNotFair    = resp.Err("ERR KEY-PENDING needs a group that was created with FAIR")
)

// refuseLimits returns the refusal of the limits among some valid options for a group of h, or nil. h may be nil.
func (tx *Tx) refuseLimits(h *Head, fair bool, options [][]byte) *resp.Value {
	named := false
	for option := range slices.Chunk(options, 2) {
		named = named || isLimitOption(option[0])
	}
	if !named {
		return nil
	}
	var given groupRules
	_ = setGroupOptions(options, &given)
	switch {
	case tx.Level < level.Four:
		return &errLimitLevel
	case given.limits.keyPending != 0 && !fair:
		return &errNotFair
	case h.isRoot():
		return tx.refuseOver(given.limits, h.part.count)
	}
	return nil
}

// refuseOver returns the refusal to divide l over so many partitions, or nil. A partition without a share would never deliver.
func (tx *Tx) refuseOver(l groupLimits, partitions int) *resp.Value {
	switch n := uint64(partitions); {
	case tx.Level >= level.GroupLedger:
	case l.maxPending != 0 && l.maxPending < n:
		return new(resp.Err(fmt.Sprintf("ERR MAX-PENDING %d is too low for %d partitions, because each needs a share", l.maxPending, n)))
	case l.rate != 0 && l.rate < n:
		return new(resp.Err(fmt.Sprintf("ERR RATE %s is too low for %d partitions, because each needs a share; "+
			"name more deliveries in a longer time", l.rateText(), n)))
	}
	return nil
}

// refuseShares returns the refusal to give the roots so many partitions, if that leaves one without a share of a limit.
func (tx *Tx) refuseShares(roots []*Head, partitions int) (*resp.Value, error) {
	for _, h := range roots {
		groups, err := tx.listGroups(h)
		if err != nil {
			return nil, err
		}
		for _, g := range groups {
			refusal := tx.refuseOver(g.limits(), partitions)
			if refusal != nil {
				return new(resp.Err(string(refusal.Str) + " (group '" + keyspace.InText(g.name) + "')")), nil
			}
		}
	}
	return nil, nil
}

// share returns the part of a limit that h may use. For example, four partitions get 3, 3, 2 and 2 of 10.
func (h *Head) share(limit uint64) int64 {
	if !h.isPartition() {
		return int64(limit)
	}
	return (int64(limit) + int64(h.part.count-1-h.part.index)) / int64(h.part.count)
}

// aboveShare reports whether g uses more of a limit than the partition h may since its last SCALE.
func (tx *Tx) aboveShare(h *Head, g *group) (bool, error) {
	if h.isOrigin() || tx.Level >= level.GroupLedger { // it has a loan or an allowance instead
		return false, nil
	}
	above := tx.pendingLeft(h, g) < 0 || tx.rateLeft(h, g) < 0
	return above, tx.awaitRate(h, g) // the smaller share may be used up without a delivery
}

// pendingLeft returns how many more entries may be with the consumers of g. It is negative if there are too many.
func (tx *Tx) pendingLeft(h *Head, g *group) int64 {
	if g.limits().maxPending == 0 {
		return unlimited
	}
	return tx.permitted(h, g, ofMaxPending) - int64(g.pending-g.retry.usage.ownerless)
}

// allowed returns how many entries the limits let g deliver now, out of some retries and some entries that were never delivered.
func (tx *Tx) allowed(h *Head, g *group, retries, fresh int) int {
	n := int64(retries) + min(int64(fresh), max(tx.roomForNew(h, g), 0))
	if tx.Level >= level.PlacesAreJobs {
		n = min(n, max(tx.pendingLeft(h, g), 0))
	}
	return int(min(n, max(tx.rateLeft(h, g), 0)))
}

// lacksPlace reports whether MAX-PENDING keeps a pending entry without an owner from getting one.
func (tx *Tx) lacksPlace(h *Head, g *group) bool {
	return tx.Level >= level.PlacesAreJobs && tx.pendingLeft(h, g) <= 0
}

// noteOwnerless counts n more pending entries of g without an owner. n may be negative.
func (tx *Tx) noteOwnerless(h *Head, g *group, n int) {
	if g.limits().maxPending == 0 {
		return
	}
	u := &g.retry.usage
	u.ownerless = uint64(max(int64(u.ownerless)+int64(n), 0)) // it may have begun too low; see Tx.countOwnerless
	tx.changedGroup(h, g)
	if u.ownerless == 0 && tx.keepsFor(g, ofMaxPending) { // its place is free for new entries again
		tx.TouchKey(&h.Key)
	}
}

// noteDisowned wakes the blocked readers of a group with MAX-PENDING, because a consumer has lost an entry.
func (tx *Tx) noteDisowned(h *Head, g *group) {
	if g.limits().maxPending != 0 {
		tx.TouchKey(&h.Key)
	}
}

// countOwnerless returns how many pending entries of g are with no consumer. If it has too many consumers to ask, the answer is
// zero. MAX-PENDING then counts these entries too, until they have left the group, or until Tx.recountOwnerless.
func (tx *Tx) countOwnerless(h *Head, g *group) (uint64, error) {
	if g.pending == 0 || g.released == 0 || g.consumers > maxCountedConsumers {
		return 0, nil
	}
	members, err := tx.listConsumers(h, g, &replySize{left: keyspace.MaxReplyMemory})
	if errors.Is(err, keyspace.ErrReplySize) {
		return 0, nil
	}
	n := g.pending
	for _, c := range members {
		n -= c.pending
	}
	return n, err
}

// mustRecount reports whether g may lack a place only because Tx.countOwnerless has given up. Then no retry could ever free one.
func (tx *Tx) mustRecount(h *Head, g *group) bool {
	return tx.lacksPlace(h, g) && g.released > 0 && g.retry.usage.recountMS <= tx.NowMS
}

// recountOwnerless is countOwnerless for a group that has collected the names of many workers. It asks only those that have entries.
func (tx *Tx) recountOwnerless(h *Head, g *group) error {
	u := &g.retry.usage
	u.recountMS = tx.NowMS + recountPauseMS
	tx.changedGroup(h, g)
	n, next := g.pending, uint64(1)
	end := appendOwnedKey(nil, h.Prefix, g.gid, g.nextCID, ID{})
	for range maxCountedConsumers + 1 {
		cid := uint64(0)
		err := tx.scanRuns(h, g, appendOwnedKey(nil, h.Prefix, g.gid, next, ID{}), end, nil, func(key, _ []byte) (bool, error) {
			cid = binary.BigEndian.Uint64(key[len(key)-idBytes-8:])
			return false, nil
		})
		if err != nil {
			return err
		}
		if cid == 0 {
			u.ownerless, u.recountMS = n, countIsExact
			return nil
		}
		if next = cid + 1; g.hides(pendingEntry{cid: cid}) {
			continue
		}
		c, err := tx.consumerByCID(h, g, cid)
		if err != nil {
			return err
		}
		n -= c.pending
	}
	return tx.wakeGroups(h, u.recountMS)
}

// usageUnder returns the usage of g once it has the limits l. A limit that stays on keeps its usage, so that a program may set
// its limits at each start.
func (tx *Tx) usageUnder(h *Head, g *group, l groupLimits) (u limitUsage, err error) {
	old := g.limits()
	for k, loan := range g.loans() {
		if l.of(limitKind(k)) != 0 {
			u.loans[k] = loan
		}
	}
	if l.rate != 0 && old.rate != 0 {
		u.window = g.retry.usage.window
	}
	switch sameShared := l.maxPending == old.maxPending && l.rate == old.rate && l.periodMS == old.periodMS; {
	case !l.shared():
	case sameShared:
		u.timeouts, u.allowances, u.ledger = g.retry.usage.timeouts, g.retry.usage.allowances, g.retry.usage.ledger
	case h.isRoot(): // the partitions tell the new ledger all their spent tokens
		u.window = nil
	case h.isPartition() && tx.Level >= level.GroupLedger: // the root begins a new ledger
		u.allowances.since = h.part.change
		for k := range limitKinds { // that needs all shards, so the work goes on meanwhile where the old allowance is safe
			if old.of(k) != 0 && old.of(k) <= l.of(k) && (k != ofRate || l.periodMS == old.periodMS) {
				u.allowances.of[k] = g.retry.usage.allowances.of[k]
			}
		}
	}
	switch {
	case l.maxPending == 0:
	case old.maxPending != 0:
		u.ownerless, u.recountMS = g.retry.usage.ownerless, g.retry.usage.recountMS
	default:
		u.ownerless, err = tx.countOwnerless(h, g)
		if mayHaveGivenUp := u.ownerless == 0 && g.pending > 0 && g.released > 0; !mayHaveGivenUp && tx.Level >= level.PlacesAreJobs {
			u.recountMS = countIsExact
		}
	}
	return u, err
}

// heldBy returns the limit that keeps waiting entries from the consumers of g, as XINFO names it, or "".
func (tx *Tx) heldBy(h *Head, g *group) (string, error) {
	unread := h.Length > 0 && g.delivered.Less(h.LastEntry)
	waiting := unread || g.parked() > 0
	rateSpent, placesSpent := tx.rateLeft(h, g) <= tx.keptTokens(g), tx.roomForNew(h, g) <= 0
	if tx.hasAllowances(h, g) { // otherwise the partition only has to ask
		rateSpent, placesSpent = rateSpent && tx.wantsInVain(g, ofRate), placesSpent && tx.wantsInVain(g, ofMaxPending)
	}
	namesAll := tx.Level >= level.HeldByNamesAll
	hasKeys := g.fair() || g.ordered() && namesAll
	keysBusy := waiting && hasKeys && !unread && g.order.ready == 0
	if keysBusy && tx.hasAllowances(h, g) && tx.Level >= level.BusyKeysNeedNoAllowance {
		// The partition has used up its allowances, but it has no use for more, and the group may have plenty.
		retries, err := tx.countReady(h, g)
		if err != nil {
			return "", err
		}
		rateSpent = rateSpent && retries > 0
		placesSpent = placesSpent && retries > 0
	}
	switch {
	case g.paused() && waiting && namesAll:
		return "paused", nil
	case g.withholds():
	case unread && g.order.stopped():
		return "parked", nil
	case waiting && rateSpent:
		return "rate", nil
	case waiting && placesSpent:
		return "max-pending", nil
	case keysBusy:
		return "key-pending", nil
	case rateSpent || placesSpent && tx.Level >= level.PlacesAreJobs:
		switch retries, err := tx.countReady(h, g); {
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

// shownHeldBy is heldBy for a reply. A partition that has an unused allowance for its waiting entries answers [HeldByNothing]. The
// other partitions then lack their units only because nobody reads.
func (tx *Tx) shownHeldBy(h *Head, g *group) (string, error) {
	held, err := tx.heldBy(h, g)
	if held == "" && tx.hasAllowances(h, g) && !g.withholds() && tx.allowed(h, g, 0, g.countFresh(h)) > 0 {
		held = HeldByNothing
	}
	return held, err
}

// HeldByNothing is the held-by of a partition that could deliver. In the sum of all partitions, it cancels rate and max-pending.
const HeldByNothing = "none"

// SumHeldBy returns the reason that holds up most of a group, out of those of two partitions. Busy keys hold up only themselves.
func SumHeldBy(a, b string) string {
	reasons := []string{"", "key-pending", "max-pending", "rate", HeldByNothing, "parked", "paused"}
	return reasons[max(slices.Index(reasons, a), slices.Index(reasons, b), 0)]
}

// showsHeldBy reports whether XINFO and the census name what keeps entries from the consumers of g.
func (tx *Tx) showsHeldBy(g *group) bool {
	return !g.limits().none() || g.ordered() && tx.Level >= level.HeldByNamesAll
}

// withLimits adds the limits of g to its policy in a reply, if it has any or is ordered.
func (tx *Tx) withLimits(h *Head, g *group, policy resp.Value) (resp.Value, error) {
	l := g.limits()
	if !tx.showsHeldBy(g) {
		return policy, nil
	}
	held, err := tx.shownHeldBy(h, g)
	policy.Elems = append(policy.Elems,
		resp.BulkString("max-pending"), numberOrNull(l.maxPending),
		resp.BulkString("rate"), textOrNull(l.rateText()),
		resp.BulkString("key-pending"), numberOrNull(l.shownKeyPending()),
		resp.BulkString("held-by"), textOrNull(held))
	return policy, err
}

// checkLimits verifies the limits of a group and their usage.
func (g *groupCheck) checkLimits(err *keyspace.Findings) {
	p := g.group.retry
	if p == nil {
		return
	}
	var ownerless uint64
	for _, e := range g.pending {
		if e.cid == 0 && p.limits.maxPending != 0 {
			ownerless++
		}
	}
	err.That(p.limits.valid() && (!g.group.fair() || g.group.ordered()), "the limits %+v do not fit the group", p.limits)
	err.That(p.usage.ownerless <= ownerless, "it counts %d entries without an owner, and has %d", p.usage.ownerless, ownerless)
	err.That(p.limits.rate != 0 || len(p.usage.window) == 0, "it counts deliveries without RATE")
}
