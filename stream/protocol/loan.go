package protocol

import "millrace/internal/keyspace"

// LimitKind names a limit that partitions divide.
type LimitKind int

const (
	OfMaxPending LimitKind = iota
	OfRate
	LimitKinds
)

func (l GroupLimits) Of(k LimitKind) uint64 { return [...]uint64{l.MaxPending, l.Rate}[k] }

// A Loan is the part of a limit that the partitions leave to the origin. The root and the partitions have only lent and first.
type Loan struct {
	Lent   uint64
	First  uint64 // the partition that gets the first place of the rest
	Excess uint64 // the part of lent that the partitions may still be using
	Wanted uint64 // the origin delivers no more than this allows, so that a loan can shrink while it is in use

	GrownMS, AskedMS int64 // the times of the last LEND that has raised lent, and of the last LEND
}

// Loans are stored as six uvarints each.
type Loans [LimitKinds]Loan

func (all Loans) Append(b []byte) []byte {
	for _, l := range all {
		b = keyspace.AppendUvarints(b, l.Lent, l.First, l.Excess, l.Wanted, uint64(l.GrownMS), uint64(l.AskedMS))
	}
	return b
}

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
