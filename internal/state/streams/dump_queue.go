package streams

import (
	"bytes"
	"fmt"
	"slices"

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
			r.Bad = r.Bad || t.state == turnKept || t.state > turnUnfiltered || t.at >= turnGroup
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
		if !ok || units < 0 || p.filterRefusal() != nil || !restorableOrder(&s.Groups[i], p.limits.keyPending != 0) {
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

// A payload of DUMP has the field of an ordered group, the hashes of its pending entries' keys, and its parked IDs. The keys of the
// parked entries follow from the entries. Those of pending entries do not, because these may have been deleted.

// order returns what a payload says about the order of g, or nil if g is not ordered. pending are its pending entries.
func (d *dumper) order(g *group, pending []rdb.Pending) (*rdb.Order, error) {
	if !g.ordered() {
		return nil, nil
	}
	b, err := d.tx.busyKeys(d.h, g)
	if err != nil {
		return nil, err
	}
	out := &rdb.Order{Field: g.orderedBy()}
	for _, p := range pending {
		k, err := b.ofPending(ID(p.ID))
		if err != nil {
			return nil, err
		}
		out.Keys = append(out.Keys, k.hash[:]...)
	}
	if !g.hasParkedUpTo(g.delivered) {
		return out, nil
	}
	lo := slices.Clone(b.parkedKey(b.first))
	err = d.tx.Scan(lo, append(b.parkedKey(minID(b.last, g.delivered)), 0), func(key, _ []byte) (bool, error) {
		out.Parked = append(out.Parked, rdb.ID(idOfKey(key)))
		return uint64(len(out.Parked)) < b.parked, d.budget.Pending()
	})
	return out, err
}

// hasOrdered reports whether s, which may be nil, has an ordered group.
func hasOrdered(s *rdb.Stream) bool {
	return s != nil && slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Order != nil })
}

// limitsOf returns the limits of a group in a payload. Its KEY-PENDING says that a group with an order is fair.
func limitsOf(g *rdb.Group) groupLimits {
	p, _, _ := restoredPolicy(g)
	return p.limits
}

// hasLimits reports whether s, which may be nil, has a group with limits.
func hasLimits(s *rdb.Stream) bool {
	return s != nil && slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return !limitsOf(&g).none() })
}

// restorableOrder reports whether commands could have led to the order of g.
func restorableOrder(g *rdb.Group, fair bool) bool {
	o := g.Order
	if o == nil {
		return !fair
	}
	if len(o.Field) == 0 || len(o.Field) > maxOrderedField || len(o.Keys) != idBytes*len(g.Pending) {
		return false
	}
	busy, pending := map[keyHash]bool{}, map[rdb.ID]bool{}
	for i, p := range g.Pending {
		busy[keyHash(o.Keys[i*idBytes:])], pending[p.ID] = true, true
	}
	var last ID
	for _, id := range o.Parked {
		if !last.Less(ID(id)) || pending[id] {
			return false
		}
		last = ID(id)
	}
	return (fair || len(busy) == len(g.Pending)) && !ID(g.Delivered).Less(last)
}

// restoreOrder makes g ordered if from is. The entries of h are there already. Parked IDs without an entry are left out.
func (tx *Tx) restoreOrder(h *Head, g *group, from *rdb.Group) error {
	if from.Order == nil {
		return nil
	}
	if g.order == nil { // otherwise an earlier piece of a draft has set it
		g.order = newOrdering(from.Order.Field)
	}
	b, err := tx.busyKeys(h, g)
	for i := 0; i < len(from.Pending) && err == nil; i++ {
		err = b.occupy(keyHash(from.Order.Keys[i*idBytes:]), ID(from.Pending[i].ID), 0)
	}
	entries := tx.entryCursor(h)
	for i := 0; i < len(from.Order.Parked) && err == nil; i++ {
		err = b.restoreParked(entries, ID(from.Order.Parked[i]))
	}
	if err = keyspace.FirstError(err, entries.close()); err != nil {
		return fmt.Errorf("order of group %q: %w", g.name, err)
	}
	return nil
}

// restoreParked parks id, or makes it ready if its key is free.
func (b busyKeys) restoreParked(entries *entryCursor, id ID) error {
	if b.h.Length == 0 {
		return nil
	}
	raw, ok, err := entries.get(id)
	if err != nil || !ok {
		return err
	}
	return b.lineUp(b.hashOf(raw), id)
}
