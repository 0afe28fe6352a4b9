package feed

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A promotion hands the copies of a mirror to the clients. It is one _MIRROR record in each shard, and rewrites no stream, because
// a copy is a working stream at all times. The record changes three things:
//
//  1. The floors of the mirror's prefixes rise, so that XFENCE gives numbers above all that the source can have given.
//  2. The copies on the agenda become due, so that their retention, retries and delayed entries begin at once.
//  3. The stored list of mirrors says that this one is promoted. From then on RefuseMirrored lets clients write, and the guards
//     turn away the mirror's late calls (guard.go).
//
// To drop a mirror that was not promoted has the same effects, except that the list then lacks it.

// promote ends the hold of the mirror m on its names. next is the list of mirrors afterwards.
func promote(tx *store.Tx, m *protocol.Mirror, next []protocol.Mirror) (err error) {
	if tx.Level >= level.FenceFloors {
		err = entries.RaiseFloors(tx.Batch, tx.FirstSlot, tx.PeakMS(), m.Prefixes()...)
		err = keyspace.FirstError(err, wakeCopies(tx))
	}
	return keyspace.FirstError(err, setMirrors(tx, next))
}

// maxWokenAtPromotion bounds the names on the agenda that a promotion looks at. Further copies wait for store.MirroredPauseMS at most.
const maxWokenAtPromotion = 1024

// wakeCopies makes the streams due whose work has rested until the promotion. Below level.MirrorsCarryState these are only the
// partitions that may have to release their children.
func wakeCopies(tx *store.Tx) error {
	all := tx.Level >= level.MirrorsCarryState
	if !tx.State.Sys.Partitioned && !all {
		return nil
	}
	var names [][]byte
	left := maxWokenAtPromotion
	err := tx.EachSection(func(sec *keyspace.Section) (bool, error) {
		t := sec.Times(kv.SystemAgenda)
		if !t.Due(tx.NowMS + store.MirroredPauseMS) {
			return true, nil
		}
		lo, hi := keyspace.TimeBounds(sec.Slot, kv.SystemAgenda, t.FirstMS)
		err := tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			atMS, name := keyspace.TimeOfKey(key)
			if _, _, ok := partition.ParseName(name); ok || all {
				names = append(names, slices.Clone(name))
			}
			left--
			return left > 0 && atMS <= tx.NowMS+store.MirroredPauseMS, nil
		})
		return left > 0, err
	})
	for _, name := range names {
		h, errHead := tx.LoadHead(name)
		err = keyspace.FirstError(err, errHead)
		isParent := h.IsPartition() && h.Part.Owes > 0
		isCopy := all && h != nil && h.Origin.Epoch != 0
		if err == nil && (isParent || isCopy) {
			err = tx.Wake(h, tx.NowMS)
		}
	}
	return err
}
