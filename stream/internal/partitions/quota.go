package partitions

import (
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/quota"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// This file is a partition's side of the ledger (groups/ledger.go). The partition asks the root for another allowance if:
//
//   - it has used its allowance up, entries wait, and the root does not know that;
//   - the limit is scarce, and the partition needs less than it has told;
//   - its work ends at a cut, and it can spare places; or
//   - it is above its allowance by another amount than it has told.
//
// A call that reads or changes the group checks these conditions at its end. An XADD does not look at groups, so a partition that has
// to ask counts as ready for a reader, whose call then asks.

// tokenPauseMS is the least time between two looks at the tokens that have come back.
const tokenPauseMS = 20

// watchAllowances begins an _XWANT if g has news for the ledger. It puts h on the agenda if tokens will come back that others wait for.
func watchAllowances(tx *store.Tx, h *store.Head, g *store.Group) error {
	if !tx.HasAllowances(h, g) || g.Gone || tx.MirrorOf(h.Name) != nil {
		return nil
	}
	needs, must, err := groups.MustAskLedger(tx, h, g)
	if must {
		return beginWant(tx, h, g, needs)
	}
	a := g.Retry.Usage.Allowances.Of[protocol.OfRate]
	if mayGiveBack := a.Told.Over > 0 || a.Scarce && a.Allowed > 0; err != nil || !mayGiveBack {
		return err
	}
	if used := groups.RecentDeliveries(tx, g).Count(); used > 0 {
		return tx.WakeGroups(h, max(groups.RateBelowMS(tx, g, used), tx.NowMS+tokenPauseMS))
	}
	return nil
}

// beginWant tells the root the needs of g. The shard does not refuse the intent, because a group has one at most.
func beginWant(tx *store.Tx, h *store.Head, g *store.Group, needs [protocol.LimitKinds]quota.Need) error {
	g.Retry.Usage.Allowances.AskedMS = tx.NowMS
	tx.ChangedGroup(h, g)
	root, word := h.RootName(), keyspace.AppendUvarints(nil, uint64(accountOf(h)), needs[protocol.OfMaxPending].Wanted, needs[protocol.OfRate].Wanted)
	want := [][]byte{[]byte("_XWANT"), root, strconv.AppendUint(nil, h.Part.Stamp.Number, 10), g.Name, word}
	_, err := txn.Begin(&tx.Tx, h.Name, intent.Intent{Parts: []intent.Part{{Slot: kv.Slot(root), Cmds: [][][]byte{want}}}, Unattended: true})
	return err
}

// accountOf returns the number of the account of the partition or origin h.
func accountOf(h *store.Head) int {
	if h.IsOrigin() {
		return 0
	}
	return h.Part.Index + 1
}

// _XALLOW partition number group word: sets the allowances of a group. The word has the number of the ledger, and for each limit
// allowed as a uvarint and scarce as a byte. It answers one word, with Wanted and Over of each limit as uvarints.
//
// If spent tokens move (groups/allowances.go), the word goes on with a byte that asks the partition to hand its own over, and with
// those that it gets. The tokens that it hands over follow in the answer, and do not count as Over.
//
// If the partition keeps only the places that it wants (groups.SparesPlaces), the answer has these tokens, or none, and then a byte 1.
var xallow = ledgerCommand("_xallow", 5, "Gives a partition its part of a group's limits.", runXAllow)

func runXAllow(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, err := limitedGroup(tx, argv)
	if !h.IsPartition() {
		return resp.Null(), err
	}
	r, all := keyspace.NewReader(argv[4]), &g.Retry.Usage.Allowances
	number := r.Uvarint()
	if number < all.Since {
		return resp.Null(), nil
	}
	given := all.Of
	for k := range given {
		given[k].Allowed, given[k].Scarce = min(r.Uvarint(), protocol.MaxLimit), r.Bool()
	}
	handsOver := false
	if len(r.Rest) > 0 {
		if tx.Level < level.LimitsFollowTheCut { // the root has heard of the upgrade first
			return putOff(argv[1]), nil
		}
		handsOver = r.Bool()
		takeSpent(tx, g, &r)
	}
	uncovered := uncoveredDeliveries(groups.RecentDeliveries(tx, g), all.Of[protocol.OfRate].Allowed, given[protocol.OfRate].Allowed)
	all.Of = given
	for k := range all.Of {
		if all.Of[k].Scarce && !all.Refused[k].Keeps { // others want the unit
			all.Refused[k].UntilMS = 0
		}
	}
	needs, err := groups.LedgerNeeds(tx, h, g)
	if handsOver {
		needs[protocol.OfRate].Over = 0
	}
	spares := groups.SparesPlaces(tx, h, g, needs[protocol.OfMaxPending])
	var answer []byte
	for k, n := range needs {
		all.Of[k].Told, answer = n, keyspace.AppendUvarints(answer, n.Wanted, n.Over)
	}
	if handsOver {
		answer = groups.AppendSpent(tx, answer, g, uncovered)
	} else if spares {
		answer = store.RateWindow(nil).Append(answer)
	}
	if spares {
		all.Of[protocol.OfMaxPending].Allowed = needs[protocol.OfMaxPending].Wanted
		answer = wire.AppendBool(answer, true)
	}
	all.Since, all.AskedMS = number, 0
	tx.ChangedGroup(h, g)
	tx.TouchKey(&h.Key)
	return resp.Bulk(answer), keyspace.FirstError(err, groups.AwaitRate(tx, h, g))
}

// uncoveredDeliveries returns the deliveries of w that lie within the allowance before, but not within the one after. Those above an
// allowance are the oldest, because the partition delivers again only when they have come back.
func uncoveredDeliveries(w store.RateWindow, before, after uint64) store.RateWindow {
	above, _ := w.Split(w.Count() - int64(after))
	_, lost := above.Split(w.Count() - int64(before))
	return lost
}
