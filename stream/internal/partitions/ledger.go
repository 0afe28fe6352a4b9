package partitions

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// This file is the root's side of the ledger (groups/ledger.go), which divides the MAX-PENDING and the RATE of a group among the
// partitions. It opens the accounts, and books the needs that the partitions report. quota.go is their side.

// firstAllowances leaves the whole limits to each group of a new origin for which the partitions wait. Otherwise the group would
// deliver nothing until all accounts have answered. The new partitions begin without allowances, so the limits hold.
func firstAllowances(tx *store.Tx, root, origin *store.Head) error {
	if tx.Level < level.LimitsFollowTheCut || tx.MirrorOf(origin.Name) != nil {
		return nil
	}
	groups, err := tx.ListGroups(origin)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if !g.Limits().Shared() || g.Wait.Owed == 0 {
			continue
		}
		inRoot, err := tx.Group(root, g.Name)
		if inRoot == nil {
			return err
		}
		var whole [protocol.LimitKinds]store.Allowance
		for k := range protocol.LimitKinds {
			whole[k].Allowed = g.Limits().Of(k)
		}
		g.Retry.Usage.Allowances.Of = whole
		inRoot.Retry.Usage.Ledger.Accounts = []store.Account{{Of: whole}}
		tx.ChangedGroup(origin, g)
		tx.ChangedGroup(root, inRoot)
	}
	return nil
}

// wakeLedgers opens the ledgers and accounts that a root lacks at the end of a change. So the first read or claim finds an allowance.
func wakeLedgers(tx *store.Tx, root *store.Head) error {
	if !root.IsRoot() || tx.Level < level.GroupLedger {
		return nil
	}
	groups, err := tx.ListGroups(root)
	for _, g := range groups {
		if !g.Limits().Shared() {
			continue
		}
		if d := &g.Retry.Usage.Ledger; d.Stale || len(d.Accounts) <= root.Part.Count {
			err = keyspace.FirstError(err, noteLedger(tx, root, g))
		}
	}
	return err
}

// noteLedger has the ledger of g divided anew.
func noteLedger(tx *store.Tx, root *store.Head, g *store.Group) error {
	g.Retry.Usage.Ledger.Stale = true
	tx.ChangedGroup(root, g)
	return tx.WakeGroups(root, tx.NowMS)
}

// maxPartitionsAtOnce bounds the streams for which answerNews divides. With more partitions, news comes in bursts, and one division by the
// duty serves them all.
const maxPartitionsAtOnce = 32

// answerNews divides the ledger of g anew in the call that has brought a partition's news. Workers may wait for the next _XALLOW,
// and the root's duty would begin it one record later.
func answerNews(tx *store.Tx, root *store.Head, g *store.Group) error {
	hasNoDuties := root.IsDraft() || tx.MirrorOf(root.Name) != nil
	if hasNoDuties || root.Part.Count > maxPartitionsAtOnce || tx.Level < level.LedgersAnswerAtOnce {
		return noteLedger(tx, root, g)
	}
	g.Retry.Usage.Ledger.Stale = true
	tx.ChangedGroup(root, g)
	_, nextMS, err := groups.TendLedger(tx, root, g)
	if nextMS == 0 || err != nil {
		return err
	}
	return tx.WakeGroups(root, nextMS)
}

// ledgerCommand describes a step between a root and its partitions. Its words begin with a key, the value number of the root, and a group.
func ledgerCommand(name string, arity int, summary string, run func(*store.Tx, [][]byte) (resp.Value, error)) keyspace.Command {
	return keyspace.Command{
		Name: name, Arity: arity, Flags: command.Write | command.Internal, Group: "transactions", Level: level.GroupLedger,
		Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"}, Summary: summary,
		Work: store.DueWork,
		Run: store.WithTx(func(tx *store.Tx, argv [][]byte) (resp.Value, error) {
			if tx.Level < level.GroupLedger { // the sender has heard of the upgrade first
				return putOff(argv[1]), nil
			}
			return run(tx, argv)
		}),
	}
}

// limitedGroup returns the root or partition and the group that the words of a ledgerCommand name. The group is nil unless it has a
// MAX-PENDING or a RATE.
func limitedGroup(tx *store.Tx, argv [][]byte) (*store.Head, *store.Group, error) {
	number, _ := keyspace.ParseUnsigned(argv[2])
	h, _, err := tx.Stream(argv[1])
	if err != nil || h == nil || h.Part == nil || h.Part.Stamp.Number != number {
		return nil, nil, err
	}
	g, err := tx.Group(h, argv[3])
	if g == nil || !g.Limits().Shared() {
		return nil, nil, err
	}
	return h, g, nil
}

// _XWANT root number group word: asks for an _XALLOW. The word has the account and its Need.Wanted of each limit, as uvarints. These
// save a step, and the answer to the _XALLOW replaces them.
var xwant = ledgerCommand("_xwant", 5, "Tells a root that a partition needs more or less of a group's limits.", runXWant)

func runXWant(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	root, g, err := limitedGroup(tx, argv)
	if !root.IsRoot() {
		return resp.OK, err
	}
	r, d := keyspace.NewReader(argv[4]), &g.Retry.Usage.Ledger
	if i := r.Uvarint(); i < uint64(len(d.Accounts)) { // otherwise it gets an _XALLOW when its account is opened
		a := &d.Accounts[i]
		a.Asks = true
		for k := range a.Of {
			a.Of[k].Told.Wanted = min(r.Uvarint(), store.MaxWanted)
		}
	}
	return resp.OK, answerNews(tx, root, g)
}

// _XALLOWED root number group word reply: books the answer to an _XALLOW. The word has the numbers of the ledger and of the account.
var xallowed = ledgerCommand("_xallowed", 6, "Books a partition's answer about a group's limits.", runXAllowed)

func runXAllowed(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	root, g, err := limitedGroup(tx, argv)
	if !root.IsRoot() {
		return resp.OK, err
	}
	r, d := keyspace.NewReader(argv[4]), &g.Retry.Usage.Ledger
	number, i := r.Uvarint(), r.Uvarint()
	if number != d.Number || i >= uint64(len(d.Accounts)) {
		return resp.OK, nil
	}
	a, reply := &d.Accounts[i], partReplies(argv[5:])[0]
	a.Known, a.UnderWay, a.Held = !reply.IsErr(), false, [protocol.LimitKinds]uint64{}
	if r = keyspace.NewReader(reply.Str); a.Known { // of a missing partition it reads zeros
		for k := range a.Of {
			a.Of[k].Told = store.ReadNeed(&r)
		}
		takeSpent(tx, g, &r)
		if places := &a.Of[protocol.OfMaxPending]; len(r.Rest) > 0 && r.Bool() { // it keeps only those that it wants
			places.Allowed = min(places.Allowed, places.Told.Wanted)
		}
	}
	return resp.OK, answerNews(tx, root, g)
}

// _XSETTLED root group: answers 0 while the root is about to change an allowance of the group, and otherwise 1.
var xsettled = keyspace.Command{
	Name: "_xsettled", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "stream", Level: level.GroupLedger,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Summary: "Tells whether a group's limits are at rest among the partitions.",
	Run:     store.WithTx(runXSettled),
}

func runXSettled(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	_, g, _, err := tx.StreamGroup(argv[1], argv[2])
	if g != nil && g.Retry != nil && !g.Retry.Usage.Ledger.Settled() {
		return resp.Int(0), err
	}
	return resp.Int(1), err
}

// takeSpent reads the result of groups.AppendSpent, and counts these deliveries against the RATE of g.
func takeSpent(tx *store.Tx, g *store.Group, r *keyspace.Reader) {
	spent, periodMS := store.ReadRateWindow(r), int64(g.Limits().PeriodMS)
	if len(spent) == 0 || periodMS == 0 {
		return
	}
	groups.CountJumps(tx)
	all, startMS := slices.Clone(groups.RecentDeliveries(tx, g)), groups.PeriodStartMS(tx, g)
	for _, s := range spent {
		all = append(all, store.RateSlice{AtMS: max(startMS+min(s.AtMS, periodMS), 0), Count: min(max(s.Count, 1), protocol.MaxLimit)})
	}
	slices.SortStableFunc(all, func(a, b store.RateSlice) int { return cmp.Compare(a.AtMS, b.AtMS) })
	var merged store.RateWindow
	for _, s := range all {
		merged = merged.With(s.Count, s.AtMS, periodMS)
	}
	g.Retry.Usage.Window = merged
}
