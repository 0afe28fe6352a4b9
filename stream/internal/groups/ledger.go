package groups

import (
	"slices"
	"strconv"

	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/stream/internal/quota"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// MAX-PENDING and RATE hold for a whole group, but its partitions are in different shards. So the root keeps a ledger with an
// account for each partition and for the origin. Each of these may use its allowance without asking (partitions/quota.go), and the
// allowances follow the work. For example, a group has MAX-PENDING 10, and only partition 0 has had entries so far:
//
//	event                        intent                    allowances   in use
//	                                                       10  0        10  0
//	partition 1 gets entries     _XWANT to the root
//	the root divides anew        _XALLOW to partition 0     5  0        10  0
//	partition 0 gets 3 XACKs     _XWANT, and _XALLOW        5  0         7  0
//	the root has 3 places free   _XALLOW to partition 1     5  3         7  3
//
// The code relies on these invariants:
//
//   - A partition delivers only while it uses less than its allowance. The ledger books the greater of the two, and raises an
//     allowance only out of what is not booked. So the limit holds, whatever is late. Under a RATE with a short period,
//     a partition hands its excess over instead; see allowances.go.
//   - Only _XALLOW changes an allowance, and only its answer lowers what is booked. An account has at most one under way, so they
//     need no order, and a shard without a leader holds up only its own accounts. A partition may keep less than it is
//     given, and then says so in its answer.
//   - No allowance rises while an account has never answered. So a ledger can begin in any state: after an upgrade, a CONVERT, a
//     SCALE, an import, or a change of the limits.
//   - No step waits for time to pass, because a shard's clock may stand still. Only turns do.
//
// Below level.GroupLedger, partitions have fixed shares instead; see partitions/loan.go.

const (
	// LedgerTurnMS is how long partitions keep the units of a limit while others get none.
	LedgerTurnMS = 2000
	// ledgerRetryMS is the pause while the root has a change under way, or the shard has too many open intents.
	ledgerRetryMS = 100
	// allowUnits are the units of one _XALLOW in the root's duty.
	allowUnits = 4
)

// holderOf returns the name of the stream that has an account: the origin for account 0, and otherwise a partition.
func holderOf(l *partition.Layout, account int) []byte {
	if account == 0 {
		return l.OriginName()
	}
	return l.NameOf(account - 1)
}

// divisionOf returns the allowances that the accounts from the number from on should have of a limit, and whether it is scarce.
func divisionOf(d *store.Ledger, k protocol.LimitKind, limit uint64, from int, nowMS int64) (allowed []uint64, scarce bool) {
	needs, enough := make([]quota.Need, 0, len(d.Accounts)), true
	for _, a := range d.Accounts[from:] {
		needs, allowed = append(needs, a.Of[k].Told), append(allowed, a.Of[k].Allowed)
		enough = enough && a.Of[k].Told.Wanted <= a.Of[k].Allowed && a.Of[k].Told.Over == 0
	}
	t := &d.Turns[k]
	if enough || limit == 0 {
		t.EndMS = 0
		return allowed, false
	}
	t.First = max(t.First, from)
	parts := quota.Divide(limit, needs, t.First-from)
	if t.EndMS != 0 && t.EndMS <= nowMS {
		*t = store.LedgerTurn{First: from + parts.Next}
		parts = quota.Divide(limit, needs, t.First-from)
	}
	if from+parts.Next == t.First {
		t.EndMS = 0
	} else if t.EndMS == 0 {
		t.EndMS = nowMS + LedgerTurnMS
	}
	return parts.Allowed, parts.Scarce
}

// divideLedger moves the allowances of the accounts from the number from on towards their division, as far as the limits are free. It
// returns the accounts that must get an _XALLOW, and counts these as under way. spent are the tokens in the window of the root.
func divideLedger(d *store.Ledger, limits protocol.GroupLimits, spent [protocol.LimitKinds]uint64, from int, nowMS int64) (changed []int) {
	before := slices.Clone(d.Accounts)
	if !slices.ContainsFunc(d.Accounts[from:], func(a store.Account) bool { return !a.Known }) {
		for k := range protocol.LimitKinds {
			moveAllowance(d, k, limits.Of(k), spent[k], from, nowMS)
		}
	}
	for i := from; i < len(d.Accounts); i++ {
		if a := &d.Accounts[i]; !a.UnderWay && (a.Asks || !a.Known || a.Of != before[i].Of) {
			for k := range protocol.LimitKinds {
				a.Held[k] = before[i].Booked(k)
			}
			a.Asks, a.UnderWay, changed = false, true, append(changed, i)
		}
	}
	return changed
}

// moveAllowance is divideLedger for one limit.
func moveAllowance(d *store.Ledger, k protocol.LimitKind, limit, spent uint64, from int, nowMS int64) {
	allowed, scarce := divisionOf(d, k, limit, from, nowMS)
	free := d.Unbooked(k, limit)
	if free < spent { // some account is above its allowance, or was
		free = 0
	}
	for j := range allowed {
		i := (max(d.Turns[k].First-from, 0) + j) % len(allowed)
		a := &d.Accounts[from+i]
		if a.UnderWay {
			continue
		}
		booked, now := a.Booked(k), &a.Of[k]
		next := min(allowed[i], booked+free)
		free -= next - min(next, booked)
		// A partition with nothing to give back need not hear that the limit is scarce. Its end can wait for the next _XALLOW.
		if next != now.Allowed || a.Asks || scarce && (next > 0 || now.Told.Wanted > 0) {
			now.Allowed, now.Scarce = next, scarce
		}
	}
}

// TendLedger divides the limits of a root's group, as its duty or after news. It returns the time of its next turn, or zero.
func TendLedger(tx *store.Tx, root *store.Head, g *store.Group) (units int, nextMS int64, err error) {
	d := &g.Retry.Usage.Ledger
	if nextMS = keyspace.Earliest(d.Turns[protocol.OfMaxPending].EndMS, d.Turns[protocol.OfRate].EndMS); !d.Stale && (nextMS == 0 || nextMS > tx.NowMS) {
		return 0, nextMS, nil
	}
	l, err := tx.LoadLayout(root)
	if err != nil {
		return 0, 0, err
	}
	// During a change, some partitions may not have the group or its limits yet.
	if full, err := txn.RefuseIfFull(&tx.Tx); full != nil || err != nil || d.Number == 0 && root.Part.Phase != store.PhaseReady {
		return 0, tx.NowMS + ledgerRetryMS, err
	}
	if d.Number == 0 {
		d.Number = root.Part.Change
	}
	d.Accounts = append(d.Accounts, make([]store.Account, l.Len()+1-len(d.Accounts))...)
	from := 0
	if !l.HasOrigin() {
		from, d.Accounts[0] = 1, store.Account{}
	}
	d.Stale = false
	tx.ChangedGroup(root, g)
	// While the root's own tokens keep the allowances from rising, no message need come when they return.
	var freeMS int64
	if movesTokens(tx, g) {
		freeMS = RateBelowMS(tx, g, int64(d.Unbooked(protocol.OfRate, g.Limits().Rate))+1)
		d.Stale = freeMS != 0
	}
	changed := divideLedger(d, g.Limits(), [protocol.LimitKinds]uint64{protocol.OfRate: UsedOfLimit(tx, g, protocol.OfRate)}, from, tx.NowMS)
	for _, i := range changed {
		err = keyspace.FirstError(err, beginAllow(tx, l, g, i))
	}
	if nextMS = keyspace.Earliest(d.Turns[protocol.OfMaxPending].EndMS, d.Turns[protocol.OfRate].EndMS); nextMS != 0 {
		nextMS = max(nextMS, tx.NowMS+ledgerRetryMS) // a turn cannot end while an account is unknown
	}
	return TendUnits + allowUnits*len(changed), keyspace.Earliest(nextMS, freeMS), err
}

// beginAllow tells the holder of an account of g its allowances.
func beginAllow(tx *store.Tx, l *partition.Layout, g *store.Group, account int) error {
	d, name, stream := &g.Retry.Usage.Ledger, holderOf(l, account), strconv.AppendUint(nil, l.Number, 10)
	word := keyspace.AppendUvarints(nil, d.Number)
	for _, a := range d.Accounts[account].Of {
		word = wire.AppendBool(keyspace.AppendUvarints(word, a.Allowed), a.Scarce)
	}
	if movesTokens(tx, g) {
		a := &d.Accounts[account]
		handsOver := a.Known && a.Of[protocol.OfRate].Told.Over == 0 // otherwise the booked allowance may not cover its deliveries
		word = AppendSpent(tx, wire.AppendBool(word, handsOver), g, passSpent(tx, g, a))
	}
	_, err := txn.Begin(&tx.Tx, l.Name, intent.Intent{
		Parts:      []intent.Part{{Slot: kv.Slot(name), Cmds: [][][]byte{{[]byte("_XALLOW"), name, stream, g.Name, word}}}},
		Then:       [][]byte{[]byte("_XALLOWED"), l.Name, stream, g.Name, keyspace.AppendUvarints(nil, d.Number, uint64(account))},
		Unattended: true,
	})
	return err
}
