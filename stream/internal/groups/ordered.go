package groups

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// MaxOrderedField bounds the name of the field of ORDERED or FAIR, in bytes.
const MaxOrderedField = 256

var (
	// ErrOrderedLevel refuses an ordered group before the cluster has the feature level for it.
	ErrOrderedLevel = resp.Err("ERR ORDERED needs feature level 3; finalize the upgrade of the cluster first")
	errOrderedField = resp.Err(fmt.Sprintf("ERR ORDERED must name a field of 1 to %d bytes", MaxOrderedField))
	errOrderedNoAck = resp.Err("ERR NOACK is not supported in an ordered group")
	errOrderedForce = resp.Err("ERR FORCE is not supported in an ordered group")
)

// refuseNoAck and refuseForce return the refusals of these options by the ordered or fair group g.
func refuseNoAck(g *store.Group) *resp.Value {
	if g.Fair() {
		return &errFairNoAck
	}
	return &errOrderedNoAck
}

func refuseForce(g *store.Group) resp.Value {
	if g.Fair() {
		return errFairForce
	}
	return errOrderedForce
}

// FirstUnacked returns the least ID that is pending, ready or parked in g, and whether there is one.
func FirstUnacked(tx *store.Tx, h *store.Head, g *store.Group) (first streamid.ID, ok bool, err error) {
	to := streamid.Max
	if ok = g.Parked() > 0; ok {
		first, to = g.Order.First, g.Order.First
	}
	err = tx.EachPending(h, g, streamid.ID{}, to, func(id streamid.ID, _ store.PendingEntry) (bool, error) {
		first, ok = id, true
		return false, nil
	})
	return first, ok, err
}

// DropParked makes g forget all its parked entries. The keys of its pending entries stay busy.
func DropParked(tx *store.Tx, h *store.Head, g *store.Group) error {
	if g.Ordered() {
		g.Order.Turns = store.KeyTurns{}
	}
	if g.Parked()+g.Wait.Relay.Records() == 0 {
		return nil
	}
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return err
	}
	return b.DropAll()
}

// admitReplayed finds a place in the ordered group g for the existing entry id, which is not pending. It reports whether the key
// was free; then the caller makes the entry pending. Otherwise the entry is parked.
func admitReplayed(tx *store.Tx, h *store.Head, g *store.Group, id streamid.ID) (bool, error) {
	b, err := tx.BusyKeys(h, g)
	if err = keyspace.FirstError(err, tx.DropHidden(h, g, id)); err != nil {
		return false, err
	}
	if k, err := b.OfParked(id); err != nil || k != nil {
		return false, err
	}
	raw, _, err := tx.GetEntry(h, id)
	if err != nil {
		return false, err
	}
	tx.ChangedGroup(h, g)
	return b.Admit(b.HashOf(raw), id)
}
