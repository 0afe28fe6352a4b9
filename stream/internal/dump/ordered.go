package dump

import (
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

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
		err = restoreParkedID(b, entries, from.Order.Parked[i])
	}
	if err = keyspace.FirstError(err, entries.Close()); err != nil {
		return fmt.Errorf("order of group %q: %w", g.Name, err)
	}
	return nil
}

// mergeOrder is restoreOrder for a protocol.StatePage. Pages come in any order, so the group may have older or newer entries of the same keys.
func mergeOrder(b store.BusyKeys, from *rdb.Group) error {
	for i, p := range from.Pending {
		if err := mergePendingKey(b, store.KeyHash(from.Order.Keys[i*streamid.Size:]), p.ID); err != nil {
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

// restoreParkedID parks id, or makes it ready if its key is free.
func restoreParkedID(b store.BusyKeys, entries *store.EntryCursor, id streamid.ID) error {
	if b.H.Length == 0 {
		return nil
	}
	raw, ok, err := entries.Get(id)
	if err != nil || !ok {
		return err
	}
	return b.LineUp(b.HashOf(raw), id)
}

// mergePendingKey makes a key busy with id, which has just become pending.
func mergePendingKey(b store.BusyKeys, hash store.KeyHash, id streamid.ID) error {
	k, err := b.Find(hash)
	switch {
	case err != nil:
		return err
	case k == nil:
		return b.Occupy(hash, id, 0)
	case b.Table.Fair():
		if err := b.Occupy(hash, id, 0); err != nil {
			return err
		}
		full, err := b.IsFull(hash)
		if err != nil || !full || !k.InLine() {
			return err
		}
		b.ReturnRank()
		return b.Change(k, k.ID, store.RankFull)
	case !k.IsParked(): // the source is done with that entry, or id would not be pending
		if err := b.Tx.DropPending(b.H, b.G, k.ID); err != nil {
			return err
		}
		return mergePendingKey(b, hash, id)
	case k.InLine():
		b.ReturnRank()
	}
	return b.Displace(k, id, 0)
}
