package keyspace

import "millrace/kv"

// RemoveAll removes all keys of the shard with a few range tombstones. Settings stay. With keepLedgers, so do the system records
// of all sections about intents and about objects in the bucket; without those, a transaction could run in part, or a part twice,
// and objects would leak. The Observer hears nothing.
func (tx *Tx) RemoveAll(keepLedgers bool) error {
	s := tx.Store
	for _, k := range s.cached {
		k.Gone, k.dirty = true, true // as in Remove
	}
	clear(s.cached)
	leased := s.Sys.Leases.Count > 0
	s.Sys.clearCounts()
	s.Sys.Dirty = true
	s.dropSections()
	s.touched, s.touchedAll = nil, true
	// The system keys of the shard, which stay, come after all keys of names in the first slot. The ranges leave
	// them out: those names, the keys of the first section, and the slots after the first.
	lo, hi := kv.SlotBounds(tx.FirstSlot, tx.LastSlot)
	_, rest := kv.SlotBounds(tx.FirstSlot, tx.FirstSlot)
	err := FirstError(
		tx.Batch.DeleteRange(lo, kv.SystemKey(tx.FirstSlot, 0)),
		tx.Batch.DeleteRange(TimeBounds(tx.FirstSlot, kv.SystemExpiry, 0)),
		tx.Batch.DeleteRange(TimeBounds(tx.FirstSlot, kv.SystemAgenda, 0)),
		tx.Batch.DeleteRange(TagBounds(tx.FirstSlot, kv.SystemCleanup, kv.SystemCleanup)),
		tx.Batch.Delete(kv.SystemKey(tx.FirstSlot, kv.SystemSection)))
	if err == nil && leased {
		err = tx.Batch.DeleteRange(TagBounds(tx.FirstSlot, kv.SystemLease, kv.SystemLeaseTime))
	}
	if err != nil || tx.FirstSlot == tx.LastSlot {
		return err
	}
	for slot := kv.NextSection(int(tx.FirstSlot)); keepLedgers && err == nil && slot <= int(tx.LastSlot); slot = kv.NextSection(slot) {
		from, to := TagBounds(uint16(slot), kv.SystemLedger, kv.SystemOrphans)
		err = tx.Scan(from, to, func(_, _ []byte) (bool, error) {
			before := rest
			rest = to
			return false, tx.Batch.DeleteRange(before, from)
		})
	}
	return FirstError(err, tx.Batch.DeleteRange(rest, hi))
}
