package protocol

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/base/input"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
)

// The bounds of the limits.
const (
	MaxLimit        = 1_000_000_000
	minRatePeriodMS = 100
	maxRatePeriodMS = 7 * 86_400_000
)

// anyKeyPending is stored for KEY-PENDING OFF, because zero means that the group is not fair.
const anyKeyPending = MaxLimit + 1

// GroupLimits are the limits among the rules of a group. Zero stands for OFF. They are stored as four uvarints, from level 4 on.
type GroupLimits struct {
	MaxPending     uint64
	Rate, PeriodMS uint64 // so many deliveries in that time
	KeyPending     uint64 // zero unless the group is fair; see anyKeyPending
}

func (l GroupLimits) append(b []byte) []byte {
	return keyspace.AppendUvarints(b, l.MaxPending, l.Rate, l.PeriodMS, l.KeyPending)
}

func readGroupLimits(r *keyspace.Reader) GroupLimits {
	return GroupLimits{r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()}
}

// None reports whether all limits are off.
func (l GroupLimits) None() bool { return l == GroupLimits{} }

// Valid reports whether XGROUP CFGSET could have set l.
func (l GroupLimits) Valid() bool {
	periodFits := l.Rate == 0 && l.PeriodMS == 0 || l.Rate > 0 && l.PeriodMS >= minRatePeriodMS && l.PeriodMS <= maxRatePeriodMS
	return periodFits && max(l.MaxPending, l.Rate) <= MaxLimit && l.KeyPending <= anyKeyPending
}

// Shared reports whether l has a limit that holds for all partitions together.
func (l GroupLimits) Shared() bool { return l.MaxPending != 0 || l.Rate != 0 }

// ShownKeyPending returns KEY-PENDING, or zero if it is off.
func (l GroupLimits) ShownKeyPending() uint64 {
	if l.KeyPending == anyKeyPending {
		return 0
	}
	return l.KeyPending
}

// GroupLimitOptions are the options that XGROUP CREATE takes as well as XGROUP CFGSET.
var GroupLimitOptions = []GroupOption{
	{"MAX-PENDING", func(p *GroupRules, v []byte) bool { return setCount(&p.Limits.MaxPending, v, MaxLimit) }, "OFF or between 1 and 1000000000"},
	{"RATE", (*GroupRules).setRate, "OFF or like 100/1s: 1 to 1000000000 deliveries in 100 milliseconds to 7 days"},
	{"KEY-PENDING", (*GroupRules).setKeyPending, "OFF or between 1 and 1000000000"},
}

func (p *GroupRules) setKeyPending(value []byte) bool {
	if command.IsWord(value, "OFF") {
		p.Limits.KeyPending = anyKeyPending
		return true
	}
	return setCount(&p.Limits.KeyPending, value, MaxLimit)
}

func (p *GroupRules) setRate(value []byte) bool {
	p.Limits.Rate, p.Limits.PeriodMS = 0, 0
	if command.IsWord(value, "OFF") {
		return true
	}
	count, period, _ := bytes.Cut(value, []byte("/"))
	n, isInt := command.ParseInt(count)
	ms, isDuration := ParseDuration(period)
	p.Limits.Rate, p.Limits.PeriodMS = uint64(n), uint64(ms)
	return isInt && isDuration && n > 0 && p.Limits.Valid()
}

// plainRate returns the value of RATE with a plain number and a plain duration.
func plainRate(value string) (string, error) {
	n, periodMS, err := input.Frequency(value)
	return fmt.Sprintf("%d/%s", n, inUnits(periodMS, durationUnits)), err
}

// RateText returns the value of RATE, or "" if it is off.
func (l GroupLimits) RateText() string {
	if l.Rate == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%s", l.Rate, inUnits(int64(l.PeriodMS), durationUnits))
}

// addTo adds the options of XGROUP CFGSET that set l.
func (l GroupLimits) addTo(o Options) {
	if l.MaxPending != 0 {
		o["max-pending"] = strconv.FormatUint(l.MaxPending, 10)
	}
	if l.Rate != 0 {
		o["rate"] = l.RateText()
	}
	if l.KeyPending == anyKeyPending {
		o["key-pending"] = "OFF"
	} else if l.KeyPending != 0 {
		o["key-pending"] = strconv.FormatUint(l.KeyPending, 10)
	}
}

// HeldByNothing is the held-by of a partition that could deliver. In the sum of all partitions, it cancels rate and max-pending.
const HeldByNothing = "none"

// SumHeldBy returns the reason that holds up most of a group, out of those of two partitions. Busy keys hold up only themselves.
func SumHeldBy(a, b string) string {
	reasons := []string{"", "key-pending", "max-pending", "rate", HeldByNothing, "parked", "paused"}
	return reasons[max(slices.Index(reasons, a), slices.Index(reasons, b), 0)]
}

// LimitKind names a limit that partitions divide.
type LimitKind int

// The limits that partitions divide, and their number.
const (
	OfMaxPending LimitKind = iota
	OfRate
	LimitKinds
)

// Of returns the limit of a kind, or zero if it is off.
func (l GroupLimits) Of(k LimitKind) uint64 { return [...]uint64{l.MaxPending, l.Rate}[k] }

// A Loan is the part of a limit that the partitions leave to the origin. The root and the partitions have only Lent and First.
type Loan struct {
	Lent   uint64
	First  uint64 // the partition that gets the first place of the rest
	Excess uint64 // the part of Lent that the partitions may still be using
	Wanted uint64 // the origin delivers no more than this allows, so that a loan can shrink while it is in use

	GrownMS, AskedMS int64 // the times of the last LEND that has raised Lent, and of the last LEND
}

// Loans are stored as six uvarints each.
type Loans [LimitKinds]Loan

// Append appends the encoding of the loans.
func (all Loans) Append(b []byte) []byte {
	for _, l := range all {
		b = keyspace.AppendUvarints(b, l.Lent, l.First, l.Excess, l.Wanted, uint64(l.GrownMS), uint64(l.AskedMS))
	}
	return b
}

// ReadLoans reads the bytes that Loans.Append wrote.
func ReadLoans(r *keyspace.Reader) (all Loans) {
	for k := range all {
		l := Loan{r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint(), int64(r.Uvarint()), int64(r.Uvarint())}
		r.Require(l.Excess <= l.Lent && max(l.Lent, l.First, l.Wanted) <= MaxLimit && min(l.GrownMS, l.AskedMS) >= 0)
		all[k] = l
	}
	return all
}

// Told returns the loans as the root and the partitions have them.
func (all Loans) Told() Loans {
	for k, l := range all {
		all[k] = Loan{Lent: l.Lent, First: l.First}
	}
	return all
}
