package partitions

import (
	"encoding/binary"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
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

// wantedLoan returns how much of a limit that is on g should be allowed in the origin h. untilMS is the time at which that changes
// by itself, or zero.
func wantedLoan(tx *store.Tx, h *store.Head, g *store.Group, k protocol.LimitKind) (n uint64, untilMS int64) {
	limit, used, partitions := g.Limits().Of(k), groups.UsedOfLimit(tx, g, k), uint64(h.Part.Count)
	fair := max(limit/(partitions+1), 1)
	fresh := (&groups.StreamRead{H: h, G: g}).HasNew() || g.ReadyParked(h) > 0
	retriesElsewhere := k == protocol.OfRate && g.Loans()[protocol.OfMaxPending].Excess > 0 // they free the places for which the origin waits
	switch {
	case g.Wait.Owed > 0 && g.Wait.Sent == 0 && !retriesElsewhere: // the partitions wait anyway
		return limit, 0
	case k == protocol.OfMaxPending && fresh:
		return min(used+fair, limit), 0
	case k == protocol.OfMaxPending, !fresh && g.Pending == 0:
		return 0, 0
	case limit == partitions: // one partition has no token while the origin has one, so they take turns
		turnMS := 2 * (int64(g.Retry.Limits.PeriodMS) + loanRetryMS)
		return uint64(tx.NowMS / turnMS % 2), (tx.NowMS/turnMS + 1) * turnMS
	case fresh:
		return fair, 0
	}
	return min(used+g.Pending, fair), 0 // each pending entry may need a token for a retry or a claim
}

// afterTurn returns a loan of MAX-PENDING after the turn that is due, if any. atMS is the time of the next one, or zero.
func afterTurn(l protocol.Loan, limit, partitions uint64, nowMS int64) (_ protocol.Loan, atMS int64) {
	var n uint64
	switch rest := limit - min(limit, l.Lent); {
	case l.Lent == 0: // the last turn restores the shares of a stream without an origin
		n = (partitions - l.First) % partitions
	case rest > 0 && rest < partitions:
		if atMS = (nowMS/loanTurnMS + 1) * loanTurnMS; l.AskedMS/loanTurnMS < nowMS/loanTurnMS {
			n = min(rest, partitions-rest)
		}
	}
	l.Lent, l.Excess, l.First = l.Lent+n, l.Excess+n, (l.First+n)%partitions
	return l, atMS
}

// askMS returns the time at which to ask again for the excess of a loan. That of a RATE ends by itself, but a stuck job may stay for ever.
func askMS(l protocol.Loan, k protocol.LimitKind, periodMS int64) int64 {
	if k == protocol.OfRate {
		return l.AskedMS + min(max(periodMS/store.RateSlices, loanRetryMS), maxLoanRetryMS)
	}
	return l.AskedMS + min(max(l.AskedMS-l.GrownMS, loanRetryMS), loanTurnMS)
}

// nextLoans returns the loans that g should have in the origin h, whether they need a LEND, and the time at which to look again, or zero.
func nextLoans(tx *store.Tx, h *store.Head, g *store.Group) (next protocol.Loans, mustLend bool, atMS int64) {
	limits := g.Limits()
	periodMS := int64(limits.PeriodMS)
	for k := range protocol.LimitKinds {
		if limits.Of(k) == 0 {
			continue
		}
		old, used := g.Retry.Usage.Loans[k], groups.UsedOfLimit(tx, g, k)
		wanted, untilMS := wantedLoan(tx, h, g, k)
		need := min(max(wanted, used), limits.Of(k))
		l := old
		l.Lent = max(need, min(old.Lent, need+old.Excess)) // an excess must not go to another partition as well
		l.Excess, l.Wanted = old.Excess+l.Lent-min(l.Lent, old.Lent), wanted
		if k == protocol.OfMaxPending {
			l, untilMS = afterTurn(l, limits.MaxPending, uint64(h.Part.Count), tx.NowMS)
		}
		grows := l.Lent > old.Lent || l.First != old.First
		if grows {
			l.GrownMS = tx.NowMS
		}
		if grows || l.Lent < old.Lent || l.Excess > 0 && askMS(old, k, periodMS) <= tx.NowMS {
			l.AskedMS, mustLend = tx.NowMS, true
		}
		if next[k] = l; l.Excess > 0 {
			atMS = keyspace.Earliest(atMS, askMS(l, k, periodMS))
		}
		if k == protocol.OfRate && used > 0 && wanted < limits.Rate {
			tokenMS := groups.RateBelowMS(tx, g, int64(used))
			atMS = keyspace.Earliest(atMS, max(tokenMS, tx.NowMS+loanPauseMS))
		}
		atMS = keyspace.Earliest(atMS, untilMS)
	}
	return next, mustLend, atMS
}

// setLoans gives g other loans, and wakes its readers.
func setLoans(tx *store.Tx, h *store.Head, g *store.Group, all protocol.Loans) error {
	if g == nil || g.Limits().None() || all == g.Loans() {
		return nil
	}
	g.Retry.Usage.Loans = all
	tx.ChangedGroup(h, g)
	tx.TouchKey(&h.Key)
	return groups.AwaitRate(tx, h, g)
}

// firstLoans lends a new origin what it needs. There are no partitions yet that could have an excess. A mirror's copy
// delivers nothing, and borrows after its promotion.
func firstLoans(tx *store.Tx, root, origin *store.Head) error {
	groups, err := tx.ListGroups(origin)
	if err != nil || tx.MirrorOf(origin.Name) != nil || tx.Level >= level.GroupLedger {
		return err
	}
	for _, g := range groups {
		first, _, _ := nextLoans(tx, origin, g)
		for k := range first {
			first[k].Excess = 0
		}
		inRoot, err := tx.Group(root, g.Name)
		if err = keyspace.FirstError(err, setLoans(tx, origin, g, first), setLoans(tx, root, inRoot, first.Told())); err != nil {
			return err
		}
	}
	return nil
}

// borrowAll lends the origin of a restored root all places, if it has one, and returns the words that tell the partitions. An export
// has no loans, so nobody knows yet which places are free.
func borrowAll(tx *store.Tx, root *store.Head) (words [][]byte, err error) {
	origin, err := originOf(tx, root)
	if origin == nil || tx.Level >= level.GroupLedger {
		return nil, err
	}
	groups, err := tx.ListGroups(origin)
	for _, g := range groups {
		if n := g.Limits().MaxPending; n != 0 {
			all := protocol.Loans{protocol.OfMaxPending: {Lent: n, Excess: n, GrownMS: tx.NowMS, AskedMS: tx.NowMS}}
			words, err = append(words, g.Name, all.Told().Append(nil)), keyspace.FirstError(err, setLoans(tx, origin, g, all))
		}
	}
	_, errRoot := lend(tx, root, words)
	return words, keyspace.FirstError(err, errRoot)
}

// watchLoans puts the origin h on the agenda if its loans need a look.
func watchLoans(tx *store.Tx, h *store.Head) error {
	if tx.MirrorOf(h.Name) != nil { // it borrows after its promotion
		return tx.Wake(h, tx.NowMS+store.MirroredPauseMS)
	}
	if tx.Level >= level.GroupLedger {
		return nil
	}
	groups, err := tx.ListGroups(h)
	nextMS := int64(0)
	for _, g := range groups {
		next, _, atMS := nextLoans(tx, h, g)
		if next != g.Loans() {
			atMS = tx.NowMS + loanPauseMS
		}
		nextMS = keyspace.Earliest(nextMS, atMS)
	}
	return keyspace.FirstError(err, tx.Resume(h, nextMS))
}

// Borrow is the duty of an origin with limits. It begins a LEND if a group needs more or less of them than it has.
func Borrow(tx *store.Tx, h *store.Head, _ int) (units int, nextMS int64, err error) {
	if !h.IsOrigin() || tx.Level >= level.GroupLedger {
		return 0, 0, nil
	}
	root, err := tx.LoadHead(h.RootName())
	if err != nil || !root.IsRoot() {
		return 0, 0, err
	}
	all, err := tx.ListGroups(h)
	var words [][]byte
	for _, g := range all {
		next, mustLend, atMS := nextLoans(tx, h, g)
		nextMS = keyspace.Earliest(nextMS, atMS)
		switch {
		case mustLend && root.Part.Phase != store.PhaseReady:
			tx.NoteDebtor(h, nil)
			tx.Debtors.PutOff[h] = true
			nextMS = keyspace.Earliest(nextMS, tx.NowMS+loanRetryMS)
			continue
		case mustLend:
			words = append(words, g.Name, next.Told().Append(nil))
		}
		err = keyspace.FirstError(err, setLoans(tx, h, g, next))
	}
	return groups.TendUnits * len(all), nextMS, keyspace.FirstError(err, beginLend(tx, root, words))
}

// hasLoans reports whether the partitions leave a part of a limit to the origin h. With a ledger, only its recent deliveries count.
func hasLoans(tx *store.Tx, h *store.Head) (bool, error) {
	if tx.Level >= level.GroupLedger {
		all, err := tx.ListGroups(h)
		return slices.ContainsFunc(all, func(g *store.Group) bool {
			return g.Limits().Rate != 0 && groups.UsedOfLimit(tx, g, protocol.OfRate) > 0
		}), err
	}
	words, err := repayment(tx, h)
	return words != nil, err
}

// repayment returns the words of a LEND that ends all loans of the origin h.
func repayment(tx *store.Tx, h *store.Head) (words [][]byte, err error) {
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		if g.Loans().Told() != (protocol.Loans{}) && tx.Level < level.GroupLedger {
			words = append(words, g.Name, protocol.Loans{}.Append(nil))
		}
	}
	return words, err
}

// beginLend begins a LEND, unless there are no words. They are the name and the loans of each group.
func beginLend(tx *store.Tx, root *store.Head, words [][]byte) error {
	if words == nil {
		return nil
	}
	_, err := lend(tx, root, words) // a SCALE copies the groups of the root
	return keyspace.FirstError(err, beginUnattended(tx, root, stepLend, words, nil))
}

// applyLend does the step LEND in partition p.
func applyLend(tx *store.Tx, c *change, p int) (resp.Value, error) {
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.Null(), err
	}
	return lend(tx, h, c.words)
}

// lend gives groups of h the loans in the words of a LEND. It answers one word, with a uvarint for the excess of each group and limit.
func lend(tx *store.Tx, h *store.Head, words [][]byte) (resp.Value, error) {
	var excesses []byte
	for i := 1; i < len(words); i += 2 {
		r := keyspace.NewReader(words[i])
		all := protocol.ReadLoans(&r)
		if !r.Done() {
			return command.ErrSyntax, nil
		}
		g, err := tx.Group(h, words[i-1])
		if err = keyspace.FirstError(err, setLoans(tx, h, g, all)); err != nil {
			return resp.Value{}, err
		}
		for k := range protocol.LimitKinds {
			excess := int64(0)
			if g != nil && g.Limits().Of(k) != 0 {
				excess = max(int64(groups.UsedOfLimit(tx, g, k))-g.Share(h, k), 0)
			}
			excesses = binary.AppendUvarint(excesses, uint64(excess))
		}
	}
	return resp.Bulk(excesses), nil
}

// afterLend tells the origin of a root the excess of the partitions, and ends the change.
func afterLend(tx *store.Tx, c *change, root *store.Head, replies []resp.Value) error {
	endChange(tx, root)
	origin, err := originOf(tx, root)
	if origin == nil {
		return err
	}
	tx.NoteDebtor(origin, nil) // it may have put off the next LEND
	sums := make([][protocol.LimitKinds]uint64, len(c.words)/2)
	for _, reply := range replies {
		if reply.IsErr() { // it was lost, so the origin will ask again
			return nil
		}
		r := keyspace.NewReader(reply.Str) // of a missing partition it reads zeros
		for i := range sums {
			for k := range protocol.LimitKinds {
				sums[i][k] += r.Uvarint()
			}
		}
	}
	for i, sum := range sums {
		g, err := tx.Group(origin, c.words[2*i])
		if g != nil {
			all := g.Loans()
			for k := range all {
				all[k].Excess = min(sum[k], all[k].Lent)
			}
			err = setLoans(tx, origin, g, all)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
