package streams

import (
	"encoding/binary"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// This file only replays records below level.GroupLedger, where each partition has a fixed share of a limit.
//
// An origin has no share of a group's limits, because it seldom needs one, and may exist for ever. It borrows what it needs, and the
// partitions divide the rest. For example, with MAX-PENDING 10 and two partitions:
//
//	the origin has                       lent   shares
//	entries before the cut to deliver    10     0 0
//	4 entries with consumers             4      3 3
//	one stuck job                        1      5 4
//	nothing                              0      5 5
//
// LEND tells the partitions the new amount. It is a change of the stream, so it never meets a SCALE or an XGROUP. A partition
// may be above its new share. It answers this excess, and the origin leaves so much of the loan unused until a later LEND finds less.
// So the total holds also when the origin borrows again, after XGROUP SETID, XREPLAY or a dead letter.
//
// If fewer places of MAX-PENDING are left than there are partitions, these take turns. The places are dealt out from the partition first on.
// For a turn, the origin borrows some from the front, and moves first on. Once they are free it returns them, and they go to the back.
// So the excess guards a turn like any loan. For example, with MAX-PENDING 4, four partitions and one stuck job:
//
//	lent   first   shares
//	1      0       1 1 1 0
//	2      1       0 1 1 0
//	1      1       0 1 1 1

const (
	// loanPauseMS is the time from a change of the origin's needs until the LEND, so that one serves many acknowledgements.
	loanPauseMS = 100
	// The origin asks again for an excess, or for a busy root, after loanRetryMS. A long period of RATE raises that up to maxLoanRetryMS.
	loanRetryMS, maxLoanRetryMS = 1000, 60_000
	// loanTurnMS is the length of a turn. While an excess of MAX-PENDING stands, the pause between two LENDs doubles up to it.
	loanTurnMS = 15_000
)

// limitKind names a limit that partitions divide.
type limitKind int

const (
	ofMaxPending limitKind = iota
	ofRate
	limitKinds
)

func (l groupLimits) of(k limitKind) uint64 { return [...]uint64{l.maxPending, l.rate}[k] }

// A loan is the part of a limit that the partitions leave to the origin. The root and the partitions have only lent and first.
type loan struct {
	lent   uint64
	first  uint64 // the partition that gets the first place of the rest
	excess uint64 // the part of lent that the partitions may still be using
	wanted uint64 // the origin delivers no more than this allows, so that a loan can shrink while it is in use

	grownMS, askedMS int64 // the times of the last LEND that has raised lent, and of the last LEND
}

// loans are stored as six uvarints each.
type loans [limitKinds]loan

func (all loans) append(b []byte) []byte {
	for _, l := range all {
		b = keyspace.AppendUvarints(b, l.lent, l.first, l.excess, l.wanted, uint64(l.grownMS), uint64(l.askedMS))
	}
	return b
}

func readLoans(r *keyspace.Reader) (all loans) {
	for k := range all {
		l := loan{r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint(), int64(r.Uvarint()), int64(r.Uvarint())}
		r.Require(l.excess <= l.lent && max(l.lent, l.first, l.wanted) <= maxLimit && min(l.grownMS, l.askedMS) >= 0)
		all[k] = l
	}
	return all
}

// told returns the loans as the root and the partitions have them.
func (all loans) told() loans {
	for k, l := range all {
		all[k] = loan{lent: l.lent, first: l.first}
	}
	return all
}

func (g *group) loans() loans {
	if g.retry == nil {
		return loans{}
	}
	return g.retry.usage.loans
}

// share returns the part of a limit that g may use in h.
func (g *group) share(h *Head, k limitKind) int64 {
	limit, l := g.limits().of(k), g.retry.usage.loans[k]
	if h.isOrigin() {
		return int64(min(limit, l.wanted, l.lent-l.excess))
	}
	return h.share(l.first+limit-min(limit, l.lent)) - h.share(l.first)
}

// used returns how much g uses of a limit that is on.
func (tx *Tx) used(g *group, k limitKind) uint64 {
	if k == ofMaxPending {
		return g.pending - g.retry.usage.ownerless
	}
	return uint64(tx.recentDeliveries(g).count())
}

// wanted returns how much of a limit that is on g should be allowed in the origin h. untilMS is the time at which that changes
// by itself, or zero.
func (tx *Tx) wanted(h *Head, g *group, k limitKind) (n uint64, untilMS int64) {
	limit, used, partitions := g.limits().of(k), tx.used(g, k), uint64(h.part.count)
	fair := max(limit/(partitions+1), 1)
	fresh := (&groupRead{h: h, g: g}).hasNew() || g.readyParked(h) > 0
	retriesElsewhere := k == ofRate && g.loans()[ofMaxPending].excess > 0 // they free the places for which the origin waits
	switch {
	case g.wait.owed > 0 && g.wait.sent == 0 && !retriesElsewhere: // the partitions wait anyway
		return limit, 0
	case k == ofMaxPending && fresh:
		return min(used+fair, limit), 0
	case k == ofMaxPending, !fresh && g.pending == 0:
		return 0, 0
	case limit == partitions: // one partition has no token while the origin has one, so they take turns
		turnMS := 2 * (int64(g.retry.limits.periodMS) + loanRetryMS)
		return uint64(tx.NowMS / turnMS % 2), (tx.NowMS/turnMS + 1) * turnMS
	case fresh:
		return fair, 0
	}
	return min(used+g.pending, fair), 0 // each pending entry may need a token for a retry or a claim
}

// afterTurn returns a loan of MAX-PENDING after the turn that is due, if any. atMS is the time of the next one, or zero.
func (l loan) afterTurn(limit, partitions uint64, nowMS int64) (_ loan, atMS int64) {
	var n uint64
	switch rest := limit - min(limit, l.lent); {
	case l.lent == 0: // the last turn restores the shares of a stream without an origin
		n = (partitions - l.first) % partitions
	case rest > 0 && rest < partitions:
		if atMS = (nowMS/loanTurnMS + 1) * loanTurnMS; l.askedMS/loanTurnMS < nowMS/loanTurnMS {
			n = min(rest, partitions-rest)
		}
	}
	l.lent, l.excess, l.first = l.lent+n, l.excess+n, (l.first+n)%partitions
	return l, atMS
}

// askMS returns the time at which to ask again for the excess of a loan. That of a RATE ends by itself, but a stuck job may stay for ever.
func (l loan) askMS(k limitKind, periodMS int64) int64 {
	if k == ofRate {
		return l.askedMS + min(max(periodMS/rateSlices, loanRetryMS), maxLoanRetryMS)
	}
	return l.askedMS + min(max(l.askedMS-l.grownMS, loanRetryMS), loanTurnMS)
}

// nextLoans returns the loans that g should have in the origin h, whether they need a LEND, and the time at which to look again, or zero.
func (tx *Tx) nextLoans(h *Head, g *group) (next loans, mustLend bool, atMS int64) {
	limits := g.limits()
	periodMS := int64(limits.periodMS)
	for k := range limitKinds {
		if limits.of(k) == 0 {
			continue
		}
		old, used := g.retry.usage.loans[k], tx.used(g, k)
		wanted, untilMS := tx.wanted(h, g, k)
		need := min(max(wanted, used), limits.of(k))
		l := old
		l.lent = max(need, min(old.lent, need+old.excess)) // an excess must not go to another partition as well
		l.excess, l.wanted = old.excess+l.lent-min(l.lent, old.lent), wanted
		if k == ofMaxPending {
			l, untilMS = l.afterTurn(limits.maxPending, uint64(h.part.count), tx.NowMS)
		}
		grows := l.lent > old.lent || l.first != old.first
		if grows {
			l.grownMS = tx.NowMS
		}
		if grows || l.lent < old.lent || l.excess > 0 && old.askMS(k, periodMS) <= tx.NowMS {
			l.askedMS, mustLend = tx.NowMS, true
		}
		if next[k] = l; l.excess > 0 {
			atMS = keyspace.Earliest(atMS, l.askMS(k, periodMS))
		}
		if k == ofRate && used > 0 && wanted < limits.rate {
			tokenMS := tx.rateBelowMS(g, int64(used))
			atMS = keyspace.Earliest(atMS, max(tokenMS, tx.NowMS+loanPauseMS))
		}
		atMS = keyspace.Earliest(atMS, untilMS)
	}
	return next, mustLend, atMS
}

// setLoans gives g other loans, and wakes its readers.
func (tx *Tx) setLoans(h *Head, g *group, all loans) error {
	if g == nil || g.limits().none() || all == g.loans() {
		return nil
	}
	g.retry.usage.loans = all
	tx.changedGroup(h, g)
	tx.TouchKey(&h.Key)
	return tx.awaitRate(h, g)
}

// firstLoans lends a new origin what it needs. There are no partitions yet that could have an excess. A mirror's copy
// delivers nothing, and borrows after its promotion.
func (tx *Tx) firstLoans(root, origin *Head) error {
	groups, err := tx.listGroups(origin)
	if err != nil || tx.mirrorOf(origin.Name) != nil || tx.Level >= level.GroupLedger {
		return err
	}
	for _, g := range groups {
		first, _, _ := tx.nextLoans(origin, g)
		for k := range first {
			first[k].excess = 0
		}
		inRoot, err := tx.group(root, g.name)
		if err = keyspace.FirstError(err, tx.setLoans(origin, g, first), tx.setLoans(root, inRoot, first.told())); err != nil {
			return err
		}
	}
	return nil
}

// borrowAll lends the origin of a restored root all places, if it has one, and returns the words that tell the partitions. An export
// has no loans, so nobody knows yet which places are free.
func (tx *Tx) borrowAll(root *Head) (words [][]byte, err error) {
	origin, err := tx.originOf(root)
	if origin == nil || tx.Level >= level.GroupLedger {
		return nil, err
	}
	groups, err := tx.listGroups(origin)
	for _, g := range groups {
		if n := g.limits().maxPending; n != 0 {
			all := loans{ofMaxPending: {lent: n, excess: n, grownMS: tx.NowMS, askedMS: tx.NowMS}}
			words, err = append(words, g.name, all.told().append(nil)), keyspace.FirstError(err, tx.setLoans(origin, g, all))
		}
	}
	_, errRoot := tx.lend(root, words)
	return words, keyspace.FirstError(err, errRoot)
}

// watchLoans puts the origin h on the agenda if its loans need a look.
func (tx *Tx) watchLoans(h *Head) error {
	if tx.mirrorOf(h.Name) != nil { // it borrows after its promotion
		return tx.wake(h, tx.NowMS+mirroredPauseMS)
	}
	if tx.Level >= level.GroupLedger {
		return nil
	}
	groups, err := tx.listGroups(h)
	nextMS := int64(0)
	for _, g := range groups {
		next, _, atMS := tx.nextLoans(h, g)
		if next != g.loans() {
			atMS = tx.NowMS + loanPauseMS
		}
		nextMS = keyspace.Earliest(nextMS, atMS)
	}
	return keyspace.FirstError(err, tx.resume(h, nextMS))
}

// borrow is the duty of an origin with limits.
func borrow(tx *Tx, h *Head, _ int) (units int, nextMS int64, err error) {
	if !h.isOrigin() || tx.Level >= level.GroupLedger {
		return 0, 0, nil
	}
	root, err := tx.loadHead(h.rootName())
	if err != nil || !root.isRoot() {
		return 0, 0, err
	}
	groups, err := tx.listGroups(h)
	var words [][]byte
	for _, g := range groups {
		next, mustLend, atMS := tx.nextLoans(h, g)
		nextMS = keyspace.Earliest(nextMS, atMS)
		switch {
		case mustLend && root.part.phase != phaseReady:
			tx.noteDebtor(h, nil)
			tx.debtors.putOff[h] = true
			nextMS = keyspace.Earliest(nextMS, tx.NowMS+loanRetryMS)
			continue
		case mustLend:
			words = append(words, g.name, next.told().append(nil))
		}
		err = keyspace.FirstError(err, tx.setLoans(h, g, next))
	}
	return tendUnits * len(groups), nextMS, keyspace.FirstError(err, tx.beginLend(root, words))
}

// hasLoans reports whether the partitions leave a part of a limit to the origin h. With a ledger, only its recent deliveries count.
func (tx *Tx) hasLoans(h *Head) (bool, error) {
	if tx.Level >= level.GroupLedger {
		groups, err := tx.listGroups(h)
		return slices.ContainsFunc(groups, func(g *group) bool { return g.limits().rate != 0 && tx.used(g, ofRate) > 0 }), err
	}
	words, err := tx.repayment(h)
	return words != nil, err
}

// repayment returns the words of a LEND that ends all loans of the origin h.
func (tx *Tx) repayment(h *Head) (words [][]byte, err error) {
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		if g.loans().told() != (loans{}) && tx.Level < level.GroupLedger {
			words = append(words, g.name, loans{}.append(nil))
		}
	}
	return words, err
}

// beginLend begins a LEND, unless there are no words. They are the name and the loans of each group.
func (tx *Tx) beginLend(root *Head, words [][]byte) error {
	if words == nil {
		return nil
	}
	_, err := tx.lend(root, words) // a SCALE copies the groups of the root
	return keyspace.FirstError(err, tx.beginUnattended(root, stepLend, words, nil))
}

// applyLend does the step LEND in partition p.
func (tx *Tx) applyLend(c *change, p int) (resp.Value, error) {
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.Null(), err
	}
	return tx.lend(h, c.words)
}

// lend gives groups of h the loans in the words of a LEND. It answers one word, with a uvarint for the excess of each group and limit.
func (tx *Tx) lend(h *Head, words [][]byte) (resp.Value, error) {
	var excesses []byte
	for i := 1; i < len(words); i += 2 {
		r := keyspace.NewReader(words[i])
		all := readLoans(&r)
		if !r.Done() {
			return command.ErrSyntax, nil
		}
		g, err := tx.group(h, words[i-1])
		if err = keyspace.FirstError(err, tx.setLoans(h, g, all)); err != nil {
			return resp.Value{}, err
		}
		for k := range limitKinds {
			excess := int64(0)
			if g != nil && g.limits().of(k) != 0 {
				excess = max(int64(tx.used(g, k))-g.share(h, k), 0)
			}
			excesses = binary.AppendUvarint(excesses, uint64(excess))
		}
	}
	return resp.Bulk(excesses), nil
}

// afterLend tells the origin of a root the excess of the partitions, and ends the change.
func (tx *Tx) afterLend(c *change, root *Head, replies []resp.Value) error {
	tx.endChange(root)
	origin, err := tx.originOf(root)
	if origin == nil {
		return err
	}
	tx.noteDebtor(origin, nil) // it may have put off the next LEND
	sums := make([][limitKinds]uint64, len(c.words)/2)
	for _, reply := range replies {
		if reply.IsErr() { // it was lost, so the origin will ask again
			return nil
		}
		r := keyspace.NewReader(reply.Str) // of a missing partition it reads zeros
		for i := range sums {
			for k := range limitKinds {
				sums[i][k] += r.Uvarint()
			}
		}
	}
	for i, sum := range sums {
		g, err := tx.group(origin, c.words[2*i])
		if g != nil {
			all := g.loans()
			for k := range all {
				all[k].excess = min(sum[k], all[k].lent)
			}
			err = tx.setLoans(origin, g, all)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
