package stream

import (
	"errors"
	"fmt"
	"slices"
)

// A value may have millions of records, and all names of the shard wait while it is removed.
// Few records are deleted one by one. More are deleted with one range tombstone, and compactions
// free the space later. So each removal takes a bounded number of steps, and so do all removals
// of a call. Range tombstones for all would be simpler, but every later look-up pays for each
// until Pebble flushes its memtable. State.Flush writes them, at the end of a batch.

const (
	// pointDeleteMax is the largest number of records that are deleted one by one when a value or
	// a group goes.
	pointDeleteMax = 512
	// pointDeletesOfCall is the number of records after which the removals of one call take range
	// tombstones for any value with more than one record.
	pointDeletesOfCall = 16_384
	// removalCost is the number of units that a removal costs beside the walk over its records.
	removalCost = 2
)

// errManyRecords ends the search for the records of a value that has too many to delete each.
var errManyRecords = errors.New("stream: the value has many records")

// remove removes the name and the value of h.
func (tx *Tx) remove(h *Head) error {
	hadCold := h.hasCold()
	if err := firstError(tx.step(removalCost), tx.removeTier(h), tx.dropName(h)); err != nil {
		return err
	}
	h.gone, h.open = true, nil
	h.dirty = true // so that a later change does not queue it for Flush again
	keys, err := [][]byte(nil), errManyRecords
	if !hadCold {
		keys, err = tx.fewRecords(h)
	}
	if errors.Is(err, errManyRecords) || errors.Is(err, errReplySize) { // or long names
		tx.state.removed = append(tx.state.removed, keyRange{h.prefix, after(h.prefix)})
		err = nil
	}
	for _, key := range keys {
		err = firstError(err, tx.batch.Delete(key))
	}
	tx.deleted += len(keys)
	if err != nil {
		return fmt.Errorf("remove the value of %q: %w", h.Name, err)
	}
	return nil
}

// fewRecords returns the keys of all records of h except the head, or errManyRecords. It reads
// at most pointDeleteMax records, and passes no tombstones of entries and elements that went
// before; see eachRecord.
func (tx *Tx) fewRecords(h *Head) (keys [][]byte, err error) {
	switch {
	case h.Type == TypeList:
		return tx.fewListRecords(h)
	case h.Type == TypeString:
		return [][]byte{slices.Clone(tx.valueKey(h))}, nil
	case h.hasElements() && h.Length == 0:
		return nil, nil
	case h.garbage.from != h.garbage.to && h.Added > fewAdded: // holes may lie among many tombstones
		return nil, errManyRecords
	case h.large() || tx.deleted >= pointDeletesOfCall || (h.hasElements() || h.compaction.keys > 0) && h.Added > fewAdded || h.sched.last > fewAdded:
		return nil, errManyRecords
	}
	groups, err := tx.listGroups(h)
	if err != nil {
		return nil, err
	}
	members := uint64(0)
	for _, g := range groups {
		if g.order.scattered() {
			return nil, errManyRecords
		}
		members += g.consumers
	}
	if members > pointDeleteMax {
		return nil, errManyRecords
	}
	collect := func(key, _ []byte) (bool, error) {
		if len(keys) == pointDeleteMax {
			return false, errManyRecords
		}
		keys = append(keys, slices.Clone(key))
		return true, nil
	}
	for _, s := range h.deadSpans() {
		if err := tx.scan(s.lo, s.hi, collect); err != nil {
			return nil, err
		}
	}
	err = tx.eachRecord(h, collect) // before the return, because it changes keys
	return keys, err
}

// deadSpans returns the ranges of the records that eachRecord leaves out: trimmed entries, and the holes of trimmed blocks.
func (h *Head) deadSpans() (spans []keyRange) {
	if h.trimmed.count > 0 {
		lo, hi := h.entriesBetween(h.trimmed.from, h.First)
		spans = append(spans, keyRange{lo, hi})
	}
	if g := &h.garbage; !g.to.IsZero() && (h.Length == 0 || g.from.Less(h.First)) {
		lo, hi := h.idSpan(kindHoles, g.from, g.to)
		if h.Length > 0 && !g.to.Less(h.First) {
			hi = h.First.appendBytes(h.namedKey(kindHoles, nil))
		}
		spans = append(spans, keyRange{lo, hi})
	}
	return spans
}

// large reports whether the head of h already tells that there are more than pointDeleteMax
// records.
func (h *Head) large() bool { return max(h.keyCount(), h.GroupCount) > pointDeleteMax }

// deleteEach deletes the keys in [lo, hi) one by one.
func (tx *Tx) deleteEach(lo, hi []byte) error {
	it, err := tx.kv.Iter(lo, hi) // not scan, which would read the values
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = tx.batch.Delete(it.Key())
	}
	return firstError(err, it.Error(), it.Close())
}
