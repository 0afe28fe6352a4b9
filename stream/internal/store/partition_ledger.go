package store

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/stream/internal/quota"
	"millrace/stream/protocol"
)

// Ledger is the part of a root's group that divides its limits. All numbers are uvarints.
//
//	+--------+----------+------------------------------+-------------------+
//	| number | stale u8 | for each limit: first, EndMS | n, and n accounts |
//	+--------+----------+------------------------------+-------------------+
type Ledger struct {
	Number   uint64 // of the root's last change when the ledger was opened; zero: it is not open
	Stale    bool   // it has news since it was last divided
	Turns    [protocol.LimitKinds]LedgerTurn
	Accounts []Account // the origin's, and then one for each partition
}

// LedgerTurn says which account comes first for a limit, and until when. EndMS is zero while no other waits for its turn.
type LedgerTurn struct {
	First int
	EndMS int64
}

// Account is what the root knows of one partition.
//
//	+--------------------------------+-----------------------------------------+
//	| known, asks, UnderWay: u8 each | for each limit: allowance, held uvarint |
//	+--------------------------------+-----------------------------------------+
type Account struct {
	Known    bool // it has answered an _XALLOW
	Asks     bool // it has sent _XWANT since the last _XALLOW began
	UnderWay bool // an _XALLOW has begun, and has no answer yet
	Of       [protocol.LimitKinds]Allowance
	Held     [protocol.LimitKinds]uint64 // while an _XALLOW is under way, the amount that was booked before it
}

// Booked returns the most that the partition may be using of a limit.
func (a *Account) Booked(k protocol.LimitKind) uint64 {
	return max(a.Of[k].Allowed, a.Of[k].Told.Over, a.Held[k])
}

func (d *Ledger) empty() bool { return !d.Stale && d.Accounts == nil }

func (d *Ledger) append(b []byte) []byte {
	b = wire.AppendBool(keyspace.AppendUvarints(b, d.Number), d.Stale)
	for _, t := range d.Turns {
		b = keyspace.AppendUvarints(b, uint64(t.First), uint64(t.EndMS))
	}
	b = keyspace.AppendUvarints(b, uint64(len(d.Accounts)))
	for _, a := range d.Accounts {
		b = wire.AppendBool(wire.AppendBool(wire.AppendBool(b, a.Known), a.Asks), a.UnderWay)
		for k := range protocol.LimitKinds {
			b = keyspace.AppendUvarints(a.Of[k].append(b), a.Held[k])
		}
	}
	return b
}

func readLedger(r *keyspace.Reader) Ledger {
	d := Ledger{Number: r.Uvarint(), Stale: r.Bool()}
	for k := range d.Turns {
		first := r.Uvarint()
		r.Require(first <= partition.Max)
		d.Turns[k] = LedgerTurn{int(first), int64(r.Uvarint())}
	}
	n := r.Uvarint()
	r.Require(n <= partition.Max+1)
	for ; n > 0 && !r.Bad; n-- {
		a := Account{Known: r.Bool(), Asks: r.Bool(), UnderWay: r.Bool()}
		for k := range protocol.LimitKinds {
			a.Of[k], a.Held[k] = readAllowance(r), r.Uvarint()
		}
		d.Accounts = append(d.Accounts, a)
	}
	return d
}

func (l *Ledger) print() string {
	text := fmt.Appendf(nil, "number:%d,stale:%t", l.Number, l.Stale)
	for _, t := range l.Turns {
		text = fmt.Appendf(text, ",turn:{first:%d,endMS:%d}", t.First, t.EndMS)
	}
	for _, a := range l.Accounts {
		text = fmt.Appendf(text, ",account:{known:%t,asks:%t,underWay:%t", a.Known, a.Asks, a.UnderWay)
		for kind, of := range a.Of {
			text = fmt.Appendf(text, ",of:%s,held:%d", of.print(), a.Held[kind])
		}
		text = append(text, "}"...)
	}
	return "{" + string(text) + "}"
}

// Settled reports whether no allowance is about to change.
func (d *Ledger) Settled() bool {
	return !d.Stale && !slices.ContainsFunc(d.Accounts, func(a Account) bool { return a.UnderWay })
}

// Unbooked returns the part of a limit that no account has booked.
func (d *Ledger) Unbooked(k protocol.LimitKind, limit uint64) uint64 {
	for i := range d.Accounts {
		limit -= min(limit, d.Accounts[i].Booked(k))
	}
	return limit
}

// Loans returns the loans of g; zero if it has no policy.
func (g *Group) Loans() protocol.Loans {
	if g.Retry == nil {
		return protocol.Loans{}
	}
	return g.Retry.Usage.Loans
}

// Share returns the part of a limit that g may use in h.
func (g *Group) Share(h *Head, k protocol.LimitKind) int64 {
	limit, l := g.Limits().Of(k), g.Retry.Usage.Loans[k]
	if h.IsOrigin() {
		return int64(min(limit, l.Wanted, l.Lent-l.Excess))
	}
	return h.share(l.First+limit-min(limit, l.Lent)) - h.share(l.First)
}

// share returns the part of a limit that h may use. For example, four partitions get 3, 3, 2 and 2 of 10.
func (h *Head) share(limit uint64) int64 {
	if !h.IsPartition() {
		return int64(limit)
	}
	return (int64(limit) + int64(h.Part.Count-1-h.Part.Index)) / int64(h.Part.Count)
}

// MaxWanted bounds the amounts in a Need.
const MaxWanted = 2 * protocol.MaxLimit

// Allowance is a partition's part of one limit.
//
//	+---------------------------------+-----------+
//	| allowed, wanted, over: uvarints | scarce u8 |
//	+---------------------------------+-----------+
type Allowance struct {
	Allowed uint64
	Told    quota.Need // in its last answer to the root
	Scarce  bool       // some partition has less than it wants
}

func (a Allowance) append(b []byte) []byte {
	return wire.AppendBool(keyspace.AppendUvarints(b, a.Allowed, a.Told.Wanted, a.Told.Over), a.Scarce)
}

func readAllowance(r *keyspace.Reader) Allowance {
	a := Allowance{r.Uvarint(), ReadNeed(r), r.Bool()}
	r.Require(a.Allowed <= protocol.MaxLimit)
	return a
}

func (a Allowance) print() string {
	return fmt.Sprintf("{allowed:%d,wanted:%d,over:%d,scarce:%t}", a.Allowed, a.Told.Wanted, a.Told.Over, a.Scarce)
}

// ReadNeed reads two uvarints as a need, and lowers each to MaxWanted.
func ReadNeed(r *keyspace.Reader) quota.Need {
	return quota.Need{Wanted: min(r.Uvarint(), MaxWanted), Over: min(r.Uvarint(), MaxWanted)}
}

// allowances are the part of a partition's group that the root's ledger sets.
//
//	+--------------------------+------------------------------------------------+
//	| since, AskedMS: uvarints | for each limit: RefusedClaims, allowance       |
//	+--------------------------+------------------------------------------------+
type allowances struct {
	Since   uint64 // ledgers with a lower number are of earlier limits, or of an earlier group with this name
	AskedMS int64  // the time of an _XWANT that no _XALLOW has followed yet, or zero
	Refused [protocol.LimitKinds]RefusedClaims
	Of      [protocol.LimitKinds]Allowance
}

func (all *allowances) append(b []byte) []byte {
	b = keyspace.AppendUvarints(b, all.Since, uint64(all.AskedMS))
	for k, a := range all.Of {
		b = a.append(all.Refused[k].append(b))
	}
	return b
}

func readAllowances(r *keyspace.Reader) allowances {
	all := allowances{Since: r.Uvarint(), AskedMS: int64(r.Uvarint())}
	for k := range all.Of {
		all.Refused[k], all.Of[k] = readRefusedClaims(r), readAllowance(r)
	}
	return all
}

func (a *allowances) print() string {
	text := fmt.Appendf(nil, "since:%d,askedMS:%d", a.Since, a.AskedMS)
	for kind, r := range a.Refused {
		text = fmt.Appendf(text, ",of:%s,refused:{firstMS:%d,lastMS:%d,gapMS:%d,untilMS:%d,keeps:%t}",
			a.Of[kind].print(), r.FirstMS, r.LastMS, r.GapMS, r.UntilMS, r.Keeps)
	}
	return "{" + string(text) + "}"
}

// HasAllowances reports whether g gets its limits from a ledger.
func (tx *Tx) HasAllowances(h *Head, g *Group) bool {
	return g.Retry != nil && tx.Level >= level.GroupLedger && h.IsPartition() && g.Retry.Limits.Shared()
}
