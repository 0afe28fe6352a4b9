package keyspace

import (
	"errors"
	"fmt"
	"slices"

	"millrace/internal/kv"
)

// A value may have millions of records, and all keys of the shard wait while it is removed.
// Few records are deleted one by one. More are deleted with one range tombstone, and compactions
// free the space later. So each removal takes a bounded number of steps, and so do all removals
// of a call. Range tombstones for all would be simpler, but every later look-up pays for each
// until Pebble flushes its memtable. Store.FlushRemoved writes them, at the end of a batch.

const (
	// PointDeleteMax is the largest number of records that are deleted one by one when a value or
	// a group goes.
	PointDeleteMax = 512
	// PointDeletesOfCall is the number of records after which the removals of one call take range
	// tombstones for any value with more than one record.
	PointDeletesOfCall = 16_384
	// removalCost is the number of units that a removal costs beside the walk over its records.
	removalCost = 2
)

// ErrManyRecords ends the search for the records of a value that has too many to delete each.
var ErrManyRecords = errors.New("stream: the value has many records")

// DeleteEach deletes the keys in [lo, hi) one by one.
func (tx *Tx) DeleteEach(lo, hi []byte) error {
	it, err := tx.KV.Iter(lo, hi) // not Scan, which would read the values
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = tx.Batch.Delete(it.Key())
	}
	return FirstError(err, it.Error(), it.Close())
}

// Remove removes k and its value.
func (tx *Tx) Remove(k *Key) error {
	if err := FirstError(tx.Step(removalCost), tx.Observer.KeyRemoving(k), tx.dropName(k)); err != nil {
		return err
	}
	k.Gone = true
	k.dirty = true // so that a later change does not queue it for Flush again
	keys, err := k.Value.FewRecords(tx)
	if errors.Is(err, ErrManyRecords) || errors.Is(err, ErrReplySize) { // the parts of the value have names too long to list
		tx.Store.Removed = append(tx.Store.Removed, KeyRange{k.Prefix, After(k.Prefix)})
		err = nil
	}
	for _, key := range keys {
		err = FirstError(err, tx.Batch.Delete(key))
	}
	tx.Deleted += len(keys)
	if err != nil {
		return fmt.Errorf("remove the value of %q: %w", k.Name, err)
	}
	return nil
}

// TooManyToDelete reports whether the metadata of k, or the earlier removals of the call, rule out deleting its records one by one.
func (tx *Tx) TooManyToDelete(k *Key) bool { return k.Large() || tx.Deleted >= PointDeletesOfCall }

// FewAdded is the number of entries or elements ever added to a value up to which it is cleared one record at a time.
// After more, such a scan might cross the tombstones of a million acknowledged entries or removed elements.
const FewAdded = 4 * PointDeleteMax

// Collector gathers the keys of records for Value.FewRecords.
type Collector struct{ Keys [][]byte }

// Add takes a record. After PointDeleteMax of them it returns ErrManyRecords.
func (c *Collector) Add(key, _ []byte) (more bool, err error) {
	if len(c.Keys) == PointDeleteMax {
		return false, ErrManyRecords
	}
	c.Keys = append(c.Keys, slices.Clone(key))
	return true, nil
}

// RemoveAll removes all keys of the shard with a few range tombstones. Settings stay. With keepLedgers, so do the system records
// of all sections about intents and about objects in the bucket; without those, a transaction could run in part, or a part twice,
// and objects would leak. The Observer hears nothing.
func (tx *Tx) RemoveAll(keepLedgers bool) error {
	s := tx.Store
	for _, k := range s.cached {
		k.Gone, k.dirty = true, true // as in Remove
	}
	clear(s.cached)
	s.Changes.Lose()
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
