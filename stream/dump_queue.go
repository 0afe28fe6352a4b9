package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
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

// scheduledIn dumps the scheduled entries from one ticket to another, and returns the ticket up to which it had room.
func (d *dumper) scheduledIn(from, to ID) (upTo ID, err error) {
	upTo = to
	err = d.tx.eachScheduledIn(d.h, from, to, func(ticket ID, record []byte) (bool, error) {
		d.out.Scheduled = append(d.out.Scheduled, rdb.Scheduled{Ticket: rdb.ID(ticket), Record: bytes.Clone(record)})
		if !d.room.take(len(record)) {
			upTo = ticket
		}
		return !d.room.full(), d.budget.Entry(0, len(record))
	})
	return upTo, err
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

// dumpedPolicy is the part of a group's retry policy that a payload holds.
type dumpedPolicy struct {
	groupRules
	redeliveries, deadLetters, deadRun uint64
}

// restoredPolicy is readDumpedPolicy for a group that is to be stored.
func restoredPolicy(g *rdb.Group) (p *retryPolicy, turns map[ID]turn, ok bool) {
	if g.Policy == nil {
		return &retryPolicy{}, nil, true
	}
	dumped, turns, ok := readDumpedPolicy(g)
	p = newRetryPolicy(dumped.groupRules)
	p.redeliveries, p.deadLetters, p.deadRun = dumped.redeliveries, dumped.deadLetters, dumped.deadRun
	return p, turns, ok
}

// readDumpedPolicy reads the policy of a group in a payload, and the turns of its entries without an owner. It reports whether
// commands could have led to them. Without a policy, the result is empty.
func readDumpedPolicy(g *rdb.Group) (p dumpedPolicy, turns map[ID]turn, ok bool) {
	if g.Policy == nil {
		return p, nil, true
	}
	r := keyspace.NewReader(g.Policy)
	r.Require(r.U8() == dumpedPolicyVersion)
	p.groupRules = readGroupRules(&r)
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

// keyOfPending dumps the key of a pending entry, if g is ordered.
func (d *dumper) keyOfPending(g *groupDump, id ID) error {
	if g.Order == nil {
		return nil
	}
	b, err := d.tx.busyKeys(d.h, g.from)
	if err != nil {
		return err
	}
	k, err := b.ofPending(id)
	if err != nil {
		return err
	}
	g.Order.Keys = append(g.Order.Keys, k.hash[:]...)
	return nil
}

// parkedIn dumps the parked entries of g from one ID to another. A payload leaves out those that a move backwards is dropping.
func (d *dumper) parkedIn(g *groupDump, from, to ID) error {
	if !d.forMirror {
		to = minID(to, g.from.delivered)
	}
	return d.tx.eachParked(d.h, g.from, from, to, func(id ID, hash []byte) (bool, error) {
		g.Order.Parked = append(g.Order.Parked, rdb.ID(id))
		if d.forMirror {
			g.Order.ParkedKeys = append(g.Order.ParkedKeys, hash...)
		}
		d.room.take(0)
		return true, d.budget.Pending()
	})
}

// eachParked calls f on the parked entries of g from one ID to another, with the hashes of their keys, until f returns false or an error.
func (tx *Tx) eachParked(h *Head, g *group, from, to ID, f func(id ID, hash []byte) (bool, error)) error {
	left := g.parked() // behind the last one there may be many deleted ones
	if left == 0 {
		return nil
	}
	b := busyKeys{tx, h, g, g.order}
	from, to = maxID(from, b.first), minID(to, b.last)
	if to.Less(from) {
		return nil
	}
	lo := slices.Clone(b.parkedKey(from))
	return tx.Scan(lo, append(slices.Clone(b.parkedKey(to)), 0), func(key, hash []byte) (bool, error) {
		more, err := f(idOfKey(key), hash)
		left--
		return more && left > 0, err
	})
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
	if err == nil && tx.mirroring {
		return b.mergeOrder(from)
	}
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

// mergeOrder is restoreOrder for a StatePage. Pages come in any order, so the group may have older or newer entries of the same keys.
func (b busyKeys) mergeOrder(from *rdb.Group) error {
	for i, p := range from.Pending {
		if err := b.mergePending(keyHash(from.Order.Keys[i*idBytes:]), ID(p.ID)); err != nil {
			return err
		}
	}
	for i, id := range from.Order.Parked {
		if err := b.mergeParked(keyHash(from.Order.ParkedKeys[i*idBytes:]), ID(id)); err != nil {
			return err
		}
	}
	return nil
}

// mergePending makes a key busy with id, which has just become pending.
func (b busyKeys) mergePending(hash keyHash, id ID) error {
	k, err := b.find(hash)
	switch {
	case err != nil:
		return err
	case k == nil:
		return b.occupy(hash, id, 0)
	case b.table.fair():
		if err := b.occupy(hash, id, 0); err != nil {
			return err
		}
		full, err := b.isFull(hash)
		if err != nil || !full || !k.inLine() {
			return err
		}
		b.returnRank()
		return b.change(k, k.id, rankFull)
	case !k.isParked(): // the source is done with that entry, or id would not be pending
		if err := b.tx.dropPending(b.h, b.g, k.id); err != nil {
			return err
		}
		return b.mergePending(hash, id)
	case k.inLine():
		b.returnRank()
	}
	return b.displace(k, id, 0)
}

// mergeParked parks id unless it is parked, before the later entries of its key.
func (b busyKeys) mergeParked(hash keyHash, id ID) error {
	if k, err := b.ofParked(id); err != nil || k != nil {
		return err
	}
	if err := b.tx.forgetHeld(b.h, b.g, id); err != nil {
		return err
	}
	k, err := b.find(hash)
	if err != nil {
		return err
	}
	if k == nil || !k.isParked() || k.id.Less(id) {
		return b.lineUp(hash, id)
	}
	if err := b.displace(k, id, k.rank); err != nil {
		return err
	}
	return b.list(hash, id)
}

// displace gives the key k to id, and puts its ready entry back into the queue.
func (b busyKeys) displace(k *busyKey, id ID, rank uint64) error {
	ready := k.id
	if err := b.unlist(k.hash, ready); err != nil {
		return err
	}
	if err := b.change(k, id, rank); err != nil {
		return err
	}
	return b.park(k, ready)
}
