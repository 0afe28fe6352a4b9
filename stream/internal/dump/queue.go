package dump

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// ScheduledIn dumps the scheduled entries from one ticket to another, and returns the ticket up to which it had room.
func (d *Dumper) ScheduledIn(from, to streamid.ID) (upTo streamid.ID, err error) {
	upTo = to
	err = retention.EachScheduledIn(d.Tx, d.H, from, to, func(ticket streamid.ID, record []byte) (bool, error) {
		d.Out.Scheduled = append(d.Out.Scheduled, rdb.Scheduled{Ticket: ticket, Record: bytes.Clone(record)})
		if !d.Room.Take(len(record)) {
			upTo = ticket
		}
		return !d.Room.Full(), d.budget.Entry(0, len(record))
	})
	return upTo, err
}

// DropDeadLetter takes DEAD-LETTER from a group of a stream that COPY has made. Nobody has checked whether the user may write
// to that stream. Spent entries stay pending until the option is set again.
func DropDeadLetter(tx *store.Tx, h *store.Head, name []byte) error {
	g, err := tx.Group(h, name)
	if err != nil {
		return err
	}
	p := *g.Retry
	p.DeadLetter = ""
	return groups.ChangeRetry(tx, h, g, &p)
}

// FiltersCost returns the units for the filters that restorableQueue compiles at most. s may be nil.
func FiltersCost(s *rdb.Stream) (units int) {
	for i := 0; s != nil && i < len(s.Groups); i++ {
		if p, _, _ := groups.RestoredPolicy(&s.Groups[i]); p.Filter != "" {
			units += filter.CompileCost(p.Filter)
		}
	}
	return min(units, keyspace.MaxCallCost)
}

// restorableQueue reports whether commands could have made the scheduled entries, the compaction and the retry policies of s.
func restorableQueue(s *rdb.Stream) bool {
	units := keyspace.MaxCallCost // for the compilation of filters: some hundred usual ones
	for i := range s.Groups {
		p, _, ok := groups.RestoredPolicy(&s.Groups[i])
		if p.Filter != "" {
			units -= filter.CompileCost(p.Filter)
		}
		if !ok || units < 0 || p.FilterRefusal() != nil || !restorableOrder(&s.Groups[i], p.Limits.KeyPending != 0) {
			return false
		}
	}
	names, numbers := map[string]bool{}, map[uint64]bool{0: true}
	for _, e := range s.Scheduled {
		one, err := protocol.DecodeScheduled(e.Record)
		if err != nil || !one.Valid() || names[string(one.Name)] || numbers[e.Ticket.Seq] || e.Ticket.Seq > s.Tickets || e.Ticket.MS > entries.MaxTicketPart {
			return false
		}
		if numbers[e.Ticket.Seq] = true; one.Repeats() {
			names[string(one.Name)] = true
		}
	}
	return len(names) <= entries.MaxRepeating && s.Tickets <= entries.MaxTicketPart && len(s.Compact) <= protocol.MaxCompactField
}

// RestoreQueue gives h the scheduled entries and the compaction of s.
func RestoreQueue(tx *store.Tx, h *store.Head, s *rdb.Stream) error {
	h.Sched.Last = s.Tickets
	for _, e := range s.Scheduled {
		one, err := protocol.DecodeScheduled(e.Record)
		if err == nil {
			err = entries.Schedule(tx, h, e.Ticket, one)
		}
		if err != nil {
			return err
		}
	}
	return retention.CompactBy(tx, h, string(s.Compact))
}

// A payload of DUMP has the field of an ordered group, the hashes of its pending entries' keys, and its parked IDs. The keys of the
// parked entries follow from the entries. Those of pending entries do not, because these may have been deleted.

// keyOfPending dumps the key of a pending entry, if g is ordered.
func (d *Dumper) keyOfPending(g *GroupDump, id streamid.ID) error {
	if g.Order == nil {
		return nil
	}
	b, err := d.Tx.BusyKeys(d.H, g.From)
	if err != nil {
		return err
	}
	k, err := b.OfPending(id)
	if err != nil {
		return err
	}
	g.Order.Keys = append(g.Order.Keys, k.Hash[:]...)
	return nil
}

// parkedIn dumps the parked entries of g from one ID to another. A payload leaves out those that a move backwards is dropping.
func (d *Dumper) parkedIn(g *GroupDump, from, to streamid.ID) error {
	if !d.ForMirror {
		to = streamid.Lesser(to, g.From.Delivered)
	}
	return EachParked(d.Tx, d.H, g.From, from, to, func(id streamid.ID, hash []byte) (bool, error) {
		g.Order.Parked = append(g.Order.Parked, id)
		if d.ForMirror {
			g.Order.ParkedKeys = append(g.Order.ParkedKeys, hash...)
		}
		d.Room.Take(0)
		return true, d.budget.Pending()
	})
}

// EachParked calls f on the parked entries of g from one ID to another, with the hashes of their keys, until f returns false or an error.
func EachParked(tx *store.Tx, h *store.Head, g *store.Group, from, to streamid.ID, f func(id streamid.ID, hash []byte) (bool, error)) error {
	left := g.Parked() // behind the last one there may be many deleted ones
	if left == 0 {
		return nil
	}
	b := store.BusyKeys{Tx: tx, H: h, G: g, Ordering: g.Order}
	from, to = streamid.Greater(from, b.First), streamid.Lesser(to, b.Last)
	if to.Less(from) {
		return nil
	}
	lo := slices.Clone(b.ParkedKey(from))
	return tx.Scan(lo, append(slices.Clone(b.ParkedKey(to)), 0), func(key, hash []byte) (bool, error) {
		more, err := f(store.IDOfKey(key), hash)
		left--
		return more && left > 0, err
	})
}

// hasOrdered reports whether s, which may be nil, has an ordered group.
func hasOrdered(s *rdb.Stream) bool {
	return s != nil && slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Order != nil })
}

// LimitsOf returns the limits of a group in a payload. Its KEY-PENDING says that a group with an order is fair.
func LimitsOf(g *rdb.Group) protocol.GroupLimits {
	p, _, _ := groups.RestoredPolicy(g)
	return p.Limits
}

// hasLimits reports whether s, which may be nil, has a group with limits.
func hasLimits(s *rdb.Stream) bool {
	return s != nil && slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return !LimitsOf(&g).None() })
}

// restorableOrder reports whether commands could have led to the order of g.
func restorableOrder(g *rdb.Group, fair bool) bool {
	o := g.Order
	if o == nil {
		return !fair
	}
	if len(o.Field) == 0 || len(o.Field) > groups.MaxOrderedField || len(o.Keys) != streamid.Size*len(g.Pending) {
		return false
	}
	busy, pending := map[store.KeyHash]bool{}, map[streamid.ID]bool{}
	for i, p := range g.Pending {
		busy[store.KeyHash(o.Keys[i*streamid.Size:])], pending[p.ID] = true, true
	}
	var last streamid.ID
	for _, id := range o.Parked {
		if !last.Less(id) || pending[id] {
			return false
		}
		last = id
	}
	return (fair || len(busy) == len(g.Pending)) && !g.Delivered.Less(last)
}

// restoreOrder makes g ordered if from is. The entries of h are there already. Parked IDs without an entry are left out.
func restoreOrder(tx *store.Tx, h *store.Head, g *store.Group, from *rdb.Group) error {
	if from.Order == nil {
		return nil
	}
	if g.Order == nil { // otherwise an earlier piece of a draft has set it
		g.Order = store.NewOrdering(from.Order.Field)
	}
	b, err := tx.BusyKeys(h, g)
	if err == nil && tx.Mirroring {
		return mergeOrder(b, from)
	}
	for i := 0; i < len(from.Pending) && err == nil; i++ {
		err = b.Occupy(store.KeyHash(from.Order.Keys[i*streamid.Size:]), from.Pending[i].ID, 0)
	}
	entries := tx.EntryCursor(h)
	for i := 0; i < len(from.Order.Parked) && err == nil; i++ {
		err = b.RestoreParked(entries, from.Order.Parked[i])
	}
	if err = keyspace.FirstError(err, entries.Close()); err != nil {
		return fmt.Errorf("order of group %q: %w", g.Name, err)
	}
	return nil
}

// mergeOrder is restoreOrder for a StatePage. Pages come in any order, so the group may have older or newer entries of the same keys.
func mergeOrder(b store.BusyKeys, from *rdb.Group) error {
	for i, p := range from.Pending {
		if err := b.MergePending(store.KeyHash(from.Order.Keys[i*streamid.Size:]), p.ID); err != nil {
			return err
		}
	}
	for i, id := range from.Order.Parked {
		if err := mergeParked(b, store.KeyHash(from.Order.ParkedKeys[i*streamid.Size:]), id); err != nil {
			return err
		}
	}
	return nil
}

// mergeParked parks id unless it is parked, before the later entries of its key.
func mergeParked(b store.BusyKeys, hash store.KeyHash, id streamid.ID) error {
	if k, err := b.OfParked(id); err != nil || k != nil {
		return err
	}
	if err := ForgetHeld(b.Tx, b.H, b.G, id); err != nil {
		return err
	}
	k, err := b.Find(hash)
	if err != nil {
		return err
	}
	if k == nil || !k.IsParked() || k.ID.Less(id) {
		return b.LineUp(hash, id)
	}
	if err := b.Displace(k, id, k.Rank); err != nil {
		return err
	}
	return b.List(hash, id)
}

// ForgetHeld makes g forget id if that is pending or parked.
func ForgetHeld(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID) error {
	_, pending, err := tx.GetPending(h, g, id)
	switch {
	case err != nil:
		return err
	case pending:
		return tx.DropPending(h, g, id)
	case !g.MayBeParked(id):
		return nil
	}
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return err
	}
	k, err := b.OfParked(id)
	if err != nil || k == nil {
		return err
	}
	tx.ChangedGroup(h, g)
	return b.Drop(k, id)
}
