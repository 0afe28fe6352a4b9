package streams

import (
	"bytes"

	"millrace/internal/lang/filter"
	"millrace/internal/state/keyspace"
	"millrace/stream/rdb"
)

// A payload of DUMP has the scheduled entries of a stream as their records. The retry policy of a group has this form:
//
//	+--------+------------+----------------------------------------------+-------------------------------------------------------+
//	| u8 = 1 | groupRules | redeliveries, deadLetters, deadRun: uvarints | of each entry without an owner: state u8, at uvarint, |
//	|        |            |                                              | place of its last owner from 1, or 0: uvarint         |
//	+--------+------------+----------------------------------------------+-------------------------------------------------------+
//
// The turns of the other pending entries follow from the rules.
const dumpedPolicyVersion = 1

// maxTicketPart bounds the time and the number of a restored ticket, so that no sum overflows.
const maxTicketPart = 1 << 53

// scheduled dumps the scheduled entries.
func (d *dumper) scheduled() error {
	d.out.Tickets = d.h.sched.last
	return d.tx.eachScheduled(d.h, ID{}, func(ticket ID, record []byte) (bool, error) {
		d.out.Scheduled = append(d.out.Scheduled, rdb.Scheduled{Ticket: rdb.ID(ticket), Record: bytes.Clone(record)})
		return true, d.budget.Entry(0, len(record))
	})
}

// dumped returns p for a payload, or nil if p is nil. turns are those of the entries without an owner, and
// index has the index of each consumer by its number.
func (p *retryPolicy) dumped(turns []turn, index map[uint64]int) []byte {
	if p == nil {
		return nil
	}
	b := keyspace.AppendUvarints(p.groupRules.append([]byte{dumpedPolicyVersion}), p.redeliveries, p.deadLetters, p.deadRun)
	for _, t := range turns {
		place := 0
		if i, ok := index[t.owner]; ok {
			place = i + 1
		}
		b = keyspace.AppendUvarints(append(b, byte(t.state)), t.at, uint64(place))
	}
	return b
}

// restoredPolicy reads the policy of a group in a payload, and the turns of its entries without an owner. It reports whether
// commands could have led to them. Without a policy, the result is empty.
func restoredPolicy(g *rdb.Group) (p *retryPolicy, turns map[ID]turn, ok bool) {
	if g.Policy == nil {
		return &retryPolicy{}, nil, true
	}
	r := keyspace.NewReader(g.Policy)
	r.Require(r.U8() == dumpedPolicyVersion)
	p = newRetryPolicy(readGroupRules(&r))
	p.redeliveries, p.deadLetters, p.deadRun = r.Uvarint(), r.Uvarint(), r.Uvarint()
	turns = map[ID]turn{}
	for _, e := range g.Pending {
		if e.Owner == rdb.Nobody {
			t := turn{state: turnState(r.U8()), at: max(r.Uvarint(), longAgoMS), owner: r.Uvarint()}
			r.Bad = r.Bad || t.state == turnKept || t.state > turnRejected || t.at >= turnGroup
			turns[ID(e.ID)] = t
		}
	}
	return p, turns, r.Err("", nil) == nil && p.valid()
}

// dropDeadLetter takes DEAD-LETTER from a group of a stream that COPY has made. Nobody has checked whether the user may write
// to that stream. Spent entries stay pending until the option is set again.
func (tx *Tx) dropDeadLetter(h *Head, name []byte) error {
	g, err := tx.group(h, name)
	if err != nil {
		return err
	}
	p := *g.retry
	p.deadLetter = ""
	return tx.changeRetry(h, g, &p)
}

// filtersCost returns the units for the filters that restorableQueue compiles at most. s may be nil.
func filtersCost(s *rdb.Stream) (units int) {
	for i := 0; s != nil && i < len(s.Groups); i++ {
		if p, _, _ := restoredPolicy(&s.Groups[i]); p.filter != "" {
			units += filter.CompileCost(p.filter)
		}
	}
	return min(units, keyspace.MaxCallCost)
}

// restorableQueue reports whether commands could have made the scheduled entries, the compaction and the retry policies of s.
func restorableQueue(s *rdb.Stream) bool {
	units := keyspace.MaxCallCost // for the compilation of filters: some hundred usual ones
	for i := range s.Groups {
		p, _, ok := restoredPolicy(&s.Groups[i])
		if p.filter != "" {
			units -= filter.CompileCost(p.filter)
		}
		if !ok || units < 0 || p.filterRefusal() != nil || !restorableOrder(&s.Groups[i]) {
			return false
		}
	}
	names, numbers := map[string]bool{}, map[uint64]bool{0: true}
	for _, e := range s.Scheduled {
		one, err := decodeScheduled(e.Record)
		if err != nil || !one.valid() || names[string(one.name)] || numbers[e.Ticket.Seq] || e.Ticket.Seq > s.Tickets || e.Ticket.MS > maxTicketPart {
			return false
		}
		if numbers[e.Ticket.Seq] = true; one.repeats() {
			names[string(one.name)] = true
		}
	}
	return len(names) <= maxRepeating && s.Tickets <= maxTicketPart && len(s.Compact) <= maxCompactField
}

// restoreQueue gives h the scheduled entries and the compaction of s.
func (tx *Tx) restoreQueue(h *Head, s *rdb.Stream) error {
	h.sched.last = s.Tickets
	for _, e := range s.Scheduled {
		one, err := decodeScheduled(e.Record)
		if err == nil {
			err = tx.schedule(h, ID(e.Ticket), one)
		}
		if err != nil {
			return err
		}
	}
	return tx.compactBy(h, string(s.Compact))
}
