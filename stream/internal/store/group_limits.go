package store

import (
	"encoding/binary"
	"fmt"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
)

// LimitUsage says how much of its limits a group has used. It is stored only if the group has limits.
//
//	+----------------------------------------------------------------------------------+
//	| ownerless uvarint | window (group_rate.go) | loans: protocol.Loans | present u8  |
//	| timeouts | allowances | ledger (both in partition_ledger.go) | RecountMS uvarint |
//	+----------------------------------------------------------------------------------+
//
// present has a bit for each part in the second row that is set and follows it. It is left out if it is zero, as it is below level 5.
type LimitUsage struct {
	Ownerless uint64         // pending entries that are with no consumer; zero without MAX-PENDING
	Window    RateWindow     // empty without RATE
	Loans     protocol.Loans // zero unless the stream has had an origin below level.GroupLedger

	Timeouts   Timeouts   // see groups/timeouts.go
	Allowances allowances // of a partition; an ordinary stream uses only Refused
	Ledger     Ledger     // of a root
	RecountMS  int64      // the time from which Ownerless may be counted again, because it may be too low; or groups.CountIsExact
}

const hasTimeouts, hasAllowances, hasLedger, hasRecount = 1, 2, 4, 8

func (u *LimitUsage) append(b []byte) []byte {
	b = append(u.Loans.Append(u.Window.Append(binary.AppendUvarint(b, u.Ownerless))), 0)
	present := len(b) - 1
	if u.Timeouts.NextMS != 0 {
		b[present] |= hasTimeouts
		b = u.Timeouts.append(b)
	}
	if u.Allowances != (allowances{}) {
		b[present] |= hasAllowances
		b = u.Allowances.append(b)
	}
	if !u.Ledger.empty() {
		b[present] |= hasLedger
		b = u.Ledger.append(b)
	}
	if u.RecountMS != 0 {
		b[present] |= hasRecount
		b = binary.AppendUvarint(b, uint64(u.RecountMS))
	}
	if b[present] == 0 {
		return b[:present]
	}
	return b
}

// readLimitUsage reads the rest of r.
func readLimitUsage(r *keyspace.Reader) LimitUsage {
	u := LimitUsage{Ownerless: r.Uvarint(), Window: ReadRateWindow(r), Loans: protocol.ReadLoans(r)}
	if len(r.Rest) == 0 {
		return u
	}
	present := r.U8()
	r.Require(present > 0 && present <= hasTimeouts|hasAllowances|hasLedger|hasRecount)
	if present&hasTimeouts != 0 {
		u.Timeouts = readTimeouts(r)
	}
	if present&hasAllowances != 0 {
		u.Allowances = readAllowances(r)
	}
	if present&hasLedger != 0 {
		u.Ledger = readLedger(r)
	}
	if present&hasRecount != 0 {
		u.RecountMS = int64(r.Uvarint())
	}
	return u
}

// print shows the parts of u that are set.
func (u *LimitUsage) print() string {
	var parts []string
	if u.Ownerless != 0 {
		parts = append(parts, fmt.Sprintf("ownerless:%d", u.Ownerless))
	}
	for _, s := range u.Window {
		parts = append(parts, fmt.Sprintf("window:{atMS:%d,count:%d}", s.AtMS, s.Count))
	}
	for kind, l := range u.Loans {
		if l != (protocol.Loan{}) {
			parts = append(parts, fmt.Sprintf("loan:{kind:%d,lent:%d,first:%d,excess:%d,wanted:%d,grownMS:%d,askedMS:%d}",
				kind, l.Lent, l.First, l.Excess, l.Wanted, l.GrownMS, l.AskedMS))
		}
	}
	if u.Timeouts.NextMS != 0 {
		parts = append(parts, "timeouts:"+u.Timeouts.print())
	}
	if u.Allowances != (allowances{}) {
		parts = append(parts, "allowances:"+u.Allowances.print())
	}
	if u.Ledger.Number != 0 {
		parts = append(parts, "ledger:"+u.Ledger.print())
	}
	if u.RecountMS != 0 {
		parts = append(parts, fmt.Sprintf("recountMS:%d", u.RecountMS))
	}
	return strings.Join(parts, ",")
}

// Limits returns the limits of g.
func (g *Group) Limits() protocol.GroupLimits {
	if g.Retry == nil {
		return protocol.GroupLimits{}
	}
	return g.Retry.Limits
}

// NoteOwnerless counts n more pending entries of g without an owner. n may be negative.
func (tx *Tx) NoteOwnerless(h *Head, g *Group, n int) {
	if g.Limits().MaxPending == 0 {
		return
	}
	u := &g.Retry.Usage
	u.Ownerless = uint64(max(int64(u.Ownerless)+int64(n), 0)) // it may have begun too low; see groups.countOwnerless
	tx.ChangedGroup(h, g)
	if u.Ownerless == 0 && tx.KeepsFor(g, protocol.OfMaxPending) { // its place is free for new entries again
		tx.TouchKey(&h.Key)
	}
}

// noteDisowned wakes the blocked readers of a group with MAX-PENDING, because a consumer has lost an entry.
func (tx *Tx) noteDisowned(h *Head, g *Group) {
	if g.Limits().MaxPending != 0 {
		tx.TouchKey(&h.Key)
	}
}

// RefusedClaims are the claims that one limit has refused since the last one that succeeded.
//
//	+-------------------------------------------+----------+
//	| FirstMS, LastMS, GapMS, UntilMS: uvarints | keeps u8 |
//	+-------------------------------------------+----------+
type RefusedClaims struct {
	FirstMS, LastMS int64
	GapMS           int64 // the longest time between two
	UntilMS         int64 // the group wants a unit for the next one until then
	Keeps           bool  // it does so although new entries wait for that unit
}

func (c RefusedClaims) append(b []byte) []byte {
	return wire.AppendBool(keyspace.AppendUvarints(b, uint64(c.FirstMS), uint64(c.LastMS), uint64(c.GapMS), uint64(c.UntilMS)), c.Keeps)
}

func readRefusedClaims(r *keyspace.Reader) RefusedClaims {
	return RefusedClaims{int64(r.Uvarint()), int64(r.Uvarint()), int64(r.Uvarint()), int64(r.Uvarint()), r.Bool()}
}

// ClaimWaitsFor reports whether a claim waits for a unit of one limit, and groups.ClaimWaits whether it waits for any.
func (tx *Tx) ClaimWaitsFor(g *Group, k protocol.LimitKind) bool {
	return g.Pending > 0 && tx.NowMS < g.Retry.Usage.Allowances.Refused[k].UntilMS
}

// KeepsFor reports whether g keeps a unit of a limit for a claim.
func (tx *Tx) KeepsFor(g *Group, k protocol.LimitKind) bool {
	return g.Retry.Usage.Allowances.Refused[k].Keeps && tx.ClaimWaitsFor(g, k)
}

// Timeouts is the part of a LimitUsage that finds the entries whose ACK-TIMEOUT has passed.
//
//	+-----------------------------------------------+-----------------------------------------+
//	| nextMS, jumpedMS, LagMS, LagUntilMS: uvarints | n, and n times: due uvarint, a short ID |
//	+-----------------------------------------------+-----------------------------------------+
type Timeouts struct {
	NextMS            int64        // the time of the next step; zero: there was none yet
	JumpedMS          int64        // groups.jumpedMS at the last step
	LagMS, LagUntilMS int64        // the jumps that it leaves out, and until when
	Cursors           []ClaimPlace // nil: they are at the beginning
}

func (t *Timeouts) append(b []byte) []byte {
	b = keyspace.AppendUvarints(b, uint64(t.NextMS), uint64(t.JumpedMS), uint64(t.LagMS), uint64(t.LagUntilMS), uint64(len(t.Cursors)))
	for _, at := range t.Cursors {
		b = at.ID.AppendShort(keyspace.AppendUvarints(b, at.Due))
	}
	return b
}

func readTimeouts(r *keyspace.Reader) Timeouts {
	t := Timeouts{NextMS: int64(r.Uvarint()), JumpedMS: int64(r.Uvarint()), LagMS: int64(r.Uvarint()), LagUntilMS: int64(r.Uvarint())}
	n := r.Uvarint()
	r.Require(n <= protocol.MaxBackoffs+1)
	for ; n > 0 && !r.Bad; n-- {
		t.Cursors = append(t.Cursors, ClaimPlace{r.Uvarint(), protocol.ReadShortID(r)})
	}
	return t
}

func (t *Timeouts) print() string {
	text := fmt.Appendf(nil, "{nextMS:%d,jumpedMS:%d,lagMS:%d,lagUntilMS:%d", t.NextMS, t.JumpedMS, t.LagMS, t.LagUntilMS)
	for _, at := range t.Cursors {
		text = fmt.Appendf(text, ",cursor:%s", at.print())
	}
	return string(text) + "}"
}

// TimesOut reports whether g takes entries from their owners at the end of ACK-TIMEOUT.
func (tx *Tx) TimesOut(g *Group) bool {
	return g.Retry != nil && g.Retry.Limits.MaxPending != 0 && g.Retry.AckTimeoutMS != 0 && tx.Level >= level.PlacesAreJobs
}

// AwaitTimeout puts h on the agenda for the timeout of an entry that has got an owner.
func (tx *Tx) AwaitTimeout(h *Head, g *Group, e PendingEntry) error {
	if e.CID == 0 || !tx.TimesOut(g) {
		return nil
	}
	t, atMS := &g.Retry.Usage.Timeouts, int64(e.Time+g.Retry.AckTimeoutMS)
	if atMS < t.NextMS { // a claim has named an earlier time
		t.NextMS, t.Cursors = protocol.LongAgoMS, nil
		tx.ChangedGroup(h, g)
	}
	return tx.WakeGroups(h, max(atMS, tx.NowMS))
}
