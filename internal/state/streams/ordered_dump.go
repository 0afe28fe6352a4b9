package streams

import (
	"fmt"
	"slices"

	"millrace/internal/state/keyspace"
	"millrace/stream/rdb"
)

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
	if b.parked == 0 {
		return out, nil
	}
	lo := slices.Clone(b.parkedKey(b.first))
	err = d.tx.Scan(lo, append(b.parkedKey(b.last), 0), func(key, _ []byte) (bool, error) {
		out.Parked = append(out.Parked, rdb.ID(idOfKey(key)))
		return uint64(len(out.Parked)) < b.parked, d.budget.Pending()
	})
	return out, err
}

// hasOrdered reports whether s, which may be nil, has an ordered group.
func hasOrdered(s *rdb.Stream) bool {
	return s != nil && slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Order != nil })
}

// restorableOrder reports whether commands could have led to the order of g.
func restorableOrder(g *rdb.Group) bool {
	o := g.Order
	if o == nil {
		return true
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
	return len(busy) == len(g.Pending) && !ID(g.Delivered).Less(last)
}

// restoreOrder makes g ordered if from is. The entries of h are there already. Parked IDs without an entry are left out.
func (tx *Tx) restoreOrder(h *Head, g *group, from *rdb.Group) error {
	if from.Order == nil {
		return nil
	}
	g.order = newOrdering(from.Order.Field)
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
	hash := b.hashOf(raw)
	k, err := b.find(hash)
	switch {
	case err != nil:
		return err
	case k != nil:
		return b.park(k, id)
	}
	return keyspace.FirstError(b.occupy(hash, id, b.drawRank()), b.list(hash, id))
}
