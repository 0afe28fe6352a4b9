package streams

import (
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/quota"
)

// This file is a partition's side of the ledger (partition_ledger.go). The partition asks the root for another allowance if:
//
//   - it has used its allowance up, entries wait, and the root does not know that;
//   - the limit is scarce, and the partition needs less than it has told; or
//   - it is above its allowance by another amount than it has told.
//
// A call that reads or changes the group checks these conditions at its end. An XADD does not look at groups, so a partition that has
// to ask counts as ready for a reader, whose call then asks.

const (
	// maxWanted bounds the amounts in a Need.
	maxWanted = 2 * maxLimit
	// askAgainMS is the time after which an _XWANT counts as lost, as it may be after the recovery of the root's shard.
	askAgainMS = 60_000
	// tokenPauseMS is the least time between two looks at the tokens that have come back.
	tokenPauseMS = 20
)

// allowance is a partition's part of one limit.
//
//	+---------------------------------+-----------+
//	| allowed, wanted, over: uvarints | scarce u8 |
//	+---------------------------------+-----------+
type allowance struct {
	allowed uint64
	told    quota.Need // in its last answer to the root
	scarce  bool       // some partition has less than it wants
}

func (a allowance) append(b []byte) []byte {
	return wire.AppendBool(keyspace.AppendUvarints(b, a.allowed, a.told.Wanted, a.told.Over), a.scarce)
}

func readAllowance(r *keyspace.Reader) allowance {
	a := allowance{r.Uvarint(), readNeed(r), r.Bool()}
	r.Require(a.allowed <= maxLimit)
	return a
}

func readNeed(r *keyspace.Reader) quota.Need {
	return quota.Need{Wanted: min(r.Uvarint(), maxWanted), Over: min(r.Uvarint(), maxWanted)}
}

// allowances are the part of a partition's group that the root's ledger sets.
//
//	+--------------------------+------------------------------------------------+
//	| since, askedMS: uvarints | for each limit: refusedClaims, allowance       |
//	+--------------------------+------------------------------------------------+
type allowances struct {
	since   uint64 // ledgers with a lower number are of earlier limits, or of an earlier group with this name
	askedMS int64  // the time of an _XWANT that no _XALLOW has followed yet, or zero
	refused [limitKinds]refusedClaims
	of      [limitKinds]allowance
}

func (all *allowances) append(b []byte) []byte {
	b = keyspace.AppendUvarints(b, all.since, uint64(all.askedMS))
	for k, a := range all.of {
		b = a.append(all.refused[k].append(b))
	}
	return b
}

func readAllowances(r *keyspace.Reader) allowances {
	all := allowances{since: r.Uvarint(), askedMS: int64(r.Uvarint())}
	for k := range all.of {
		all.refused[k], all.of[k] = readRefusedClaims(r), readAllowance(r)
	}
	return all
}

// shared reports whether l has a limit that holds for all partitions together.
func (l groupLimits) shared() bool { return l.maxPending != 0 || l.rate != 0 }

// hasAllowances reports whether g gets its limits from a ledger.
func (tx *Tx) hasAllowances(h *Head, g *group) bool {
	return g.retry != nil && tx.Level >= level.GroupLedger && h.isPartition() && g.retry.limits.shared()
}

// permitted returns how much of a limit that is on g may use in h.
func (tx *Tx) permitted(h *Head, g *group, k limitKind) int64 {
	if tx.hasAllowances(h, g) {
		return int64(g.retry.usage.allowances.of[k].allowed)
	}
	return g.share(h, k)
}

// wantsInVain reports whether g has asked for more of a limit than it has.
func (tx *Tx) wantsInVain(g *group, k limitKind) bool {
	a := g.retry.usage.allowances.of[k]
	return a.told.Wanted > a.allowed || tx.awaitsAllowance(g)
}

// needs returns what g has to tell the root now.
func (tx *Tx) needs(h *Head, g *group) (needs [limitKinds]quota.Need, err error) {
	var waiting uint64
	if !g.paused() {
		retries, err := tx.countReady(h, g)
		if err != nil {
			return needs, err
		}
		if waiting = uint64(retries); !g.waits() {
			waiting += uint64(min(g.countFresh(h), maxLimit))
		}
	}
	for k := range limitKinds {
		if g.limits().of(k) == 0 {
			continue
		}
		a, used, n := g.retry.usage.allowances.of[k], tx.used(g, k), waiting
		if k == ofRate && g.limits().maxPending != 0 { // tokens are of no use without places, so it asks for them step by step
			n = min(n, used/4+uint64(max(tx.pendingLeft(h, g), 0)))
		}
		if tx.claimWaitsFor(g, k) && !g.paused() {
			n++
		}
		needs[k] = a.told.Next(a.allowed, used, n)
		isDrained := waiting == 0 && n == 0 && h.endsAtCut()
		if k == ofRate && isDrained && tx.Level >= level.LimitsFollowTheCut {
			needs[k].Wanted = 0 // no more deliveries are to be expected here, so the children get all tokens in one step
		}
	}
	return needs, nil
}

// endsAtCut reports whether h is an origin or a parent that has got no entry since its last cut.
func (h *Head) endsAtCut() bool {
	cuts := h.part.family.cuts
	return len(cuts) > 0 && !cuts[len(cuts)-1].Less(h.LastEntry)
}

// awaitsAllowance reports whether the answer to an _XWANT of g is still to be expected.
func (tx *Tx) awaitsAllowance(g *group) bool {
	askedMS := g.retry.usage.allowances.askedMS
	return askedMS != 0 && tx.NowMS < askedMS+askAgainMS
}

// mustAsk reports whether g has news for the ledger, and if so returns them.
func (tx *Tx) mustAsk(h *Head, g *group) (needs [limitKinds]quota.Need, must bool, err error) {
	if !tx.hasAllowances(h, g) || g.gone || tx.awaitsAllowance(g) {
		return needs, false, nil
	}
	all := &g.retry.usage.allowances.of
	usedUp := [limitKinds]bool{ofMaxPending: tx.roomForNew(h, g) <= 0, ofRate: tx.rateLeft(h, g) <= tx.keptTokens(g)}
	atEase := true
	for k, a := range all {
		atEase = atEase && !usedUp[k] && !a.scarce && a.told.Over == 0
	}
	if atEase {
		return needs, false, nil
	}
	needs, err = tx.needs(h, g)
	if tx.movesTokens(g) && all[ofRate].told.Over == 0 { // it has handed its excess over, or a new ledger will ask for it
		needs[ofRate].Over = 0
	}
	for k, a := range all {
		wantsMore := usedUp[k] && needs[k].Wanted > a.allowed && a.told.Wanted <= a.allowed
		wantsLess := a.scarce && needs[k].Wanted < a.told.Wanted
		must = must || wantsMore || wantsLess || needs[k].Over != a.told.Over
	}
	return needs, must && err == nil, err
}

// watchAllowances begins an _XWANT if g has news for the ledger. It puts h on the agenda if tokens will come back that others wait for.
func (tx *Tx) watchAllowances(h *Head, g *group) error {
	if !tx.hasAllowances(h, g) || g.gone || tx.mirrorOf(h.Name) != nil {
		return nil
	}
	needs, must, err := tx.mustAsk(h, g)
	if must {
		return tx.beginWant(h, g, needs)
	}
	a := g.retry.usage.allowances.of[ofRate]
	if mayGiveBack := a.told.Over > 0 || a.scarce && a.allowed > 0; err != nil || !mayGiveBack {
		return err
	}
	if used := tx.recentDeliveries(g).count(); used > 0 {
		return tx.wakeGroups(h, max(tx.rateBelowMS(g, used), tx.NowMS+tokenPauseMS))
	}
	return nil
}

// beginWant tells the root the needs of g. The shard does not refuse the intent, because a group has one at most.
func (tx *Tx) beginWant(h *Head, g *group, needs [limitKinds]quota.Need) error {
	g.retry.usage.allowances.askedMS = tx.NowMS
	tx.changedGroup(h, g)
	root, word := h.rootName(), keyspace.AppendUvarints(nil, uint64(accountOf(h)), needs[ofMaxPending].Wanted, needs[ofRate].Wanted)
	want := [][]byte{[]byte("_XWANT"), root, strconv.AppendUint(nil, h.part.stamp.Number, 10), g.name, word}
	_, err := txn.Begin(&tx.Tx, h.Name, intent.Intent{Parts: []intent.Part{{Slot: kv.Slot(root), Cmds: [][][]byte{want}}}, Unattended: true})
	return err
}

// _XALLOW partition number group word: sets the allowances of a group. The word has the number of the ledger, and for each limit
// allowed as a uvarint and scarce as a byte. It answers one word, with Wanted and Over of each limit as uvarints.
//
// If spent tokens move (partition_tokens.go), the word goes on with a byte that asks the partition to hand its own over, and with
// those that it gets. The tokens that it hands over end the answer, and do not count as Over.
var xallow = ledgerCommand("_xallow", 5, "Gives a partition its part of a group's limits.", runXAllow)

func runXAllow(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, g, err := tx.limitedGroup(argv)
	if !h.isPartition() {
		return resp.Null(), err
	}
	r, all := keyspace.NewReader(argv[4]), &g.retry.usage.allowances
	number := r.Uvarint()
	if number < all.since {
		return resp.Null(), nil
	}
	given := all.of
	for k := range given {
		given[k].allowed, given[k].scarce = min(r.Uvarint(), maxLimit), r.Bool()
	}
	handsOver := false
	if len(r.Rest) > 0 {
		if tx.Level < level.LimitsFollowTheCut { // the root has heard of the upgrade first
			return putOff(argv[1]), nil
		}
		handsOver = r.Bool()
		tx.takeSpent(g, &r)
	}
	uncovered := tx.recentDeliveries(g).uncovered(all.of[ofRate].allowed, given[ofRate].allowed)
	all.of = given
	for k := range all.of {
		if all.of[k].scarce && !all.refused[k].keeps { // others want the unit
			all.refused[k].untilMS = 0
		}
	}
	needs, err := tx.needs(h, g)
	if handsOver {
		needs[ofRate].Over = 0
	}
	var answer []byte
	for k, n := range needs {
		all.of[k].told, answer = n, keyspace.AppendUvarints(answer, n.Wanted, n.Over)
	}
	if handsOver {
		answer = tx.appendSpent(answer, g, uncovered)
	}
	all.since, all.askedMS = number, 0
	tx.changedGroup(h, g)
	tx.TouchKey(&h.Key)
	return resp.Bulk(answer), keyspace.FirstError(err, tx.awaitRate(h, g))
}
