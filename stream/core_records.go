package streams

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/keyspace"
)

// eachRecord calls f on all records under h's name except the head, in no particular order,
// until f returns false or an error. key and value are valid only during the call. The
// caller calls WriteOut before. If a group has too many consumers to list, it returns keyspace.ErrReplySize.
// Without WriteOut, the values of groups and consumers may be old, or nil for
// those that are only in memory. But f gets the same keys, and each costs a unit, so that replicas
// that write their groups at different times count alike.
//
// It scans only ranges that begin and end with a live record. A scan of all keys of the
// name might have to skip millions of tombstones of trimmed and acknowledged entries.
func (tx *Tx) eachRecord(h *Head, f func(key, value []byte) (bool, error)) error {
	w := keyspace.RecordWalk{Tx: &tx.Tx, Visit: f}
	one, span := w.One, w.Span
	if h.part != nil {
		if err := one(h.namedKey(kindLayout, nil)); err != nil {
			return err
		}
	}
	if err := tx.entrySpans(h, span); err != nil {
		return err
	}
	if h.Chunks > 1 {
		front, err := tx.frontChunk(h)
		if err == nil {
			err = span(h.idSpan(kindChunk, front.First, h.Tail.First))
		}
		if err != nil {
			return err
		}
	}
	for _, s := range h.ownSpans() {
		if err := span(s.Lo, s.Hi); err != nil {
			return err
		}
	}
	groups, err := tx.listGroups(h)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if err := tx.groupSpans(h, g, one, span); err != nil || w.Done {
			return err
		}
	}
	if h.IDMP.IIDs > 0 && !w.Done {
		return tx.iidRecords(h, one, func() bool { return !w.Done })
	}
	return nil
}

// fewRecords returns the keys of all records of h except the head, or keyspace.ErrManyRecords. It reads
// at most keyspace.PointDeleteMax records, and passes no tombstones of entries and elements that went
// before; see eachRecord.
func (tx *Tx) fewRecords(h *Head) ([][]byte, error) {
	switch {
	case h.wasCold:
		return nil, keyspace.ErrManyRecords
	case h.garbage.from != h.garbage.to && h.Added > keyspace.FewAdded: // holes may lie among many tombstones
		return nil, keyspace.ErrManyRecords
	case tx.TooManyToDelete(&h.Key) || h.compaction.keys > 0 && h.Added > keyspace.FewAdded || h.sched.last > keyspace.FewAdded:
		return nil, keyspace.ErrManyRecords
	}
	groups, err := tx.listGroups(h)
	if err != nil {
		return nil, err
	}
	members := uint64(0)
	for _, g := range groups {
		if g.scattered() {
			return nil, keyspace.ErrManyRecords
		}
		members += g.consumers
	}
	if members > keyspace.PointDeleteMax {
		return nil, keyspace.ErrManyRecords
	}
	var c keyspace.Collector
	for _, s := range h.deadSpans() {
		if err := tx.Scan(s.Lo, s.Hi, c.Add); err != nil {
			return nil, err
		}
	}
	err = tx.eachRecord(h, c.Add)
	return c.Keys, err
}

// deadSpans returns the ranges of the records that eachRecord leaves out: trimmed entries, and the holes of trimmed blocks.
func (h *Head) deadSpans() (spans []keyspace.KeyRange) {
	if h.trimmed.count > 0 {
		lo, hi := h.entriesBetween(h.trimmed.from, h.First)
		spans = append(spans, keyspace.KeyRange{Lo: lo, Hi: hi})
	}
	if g := &h.garbage; !g.to.IsZero() && (h.Length == 0 || g.from.Less(h.First)) {
		lo, hi := h.idSpan(kindHoles, g.from, g.to)
		if h.Length > 0 && !g.to.Less(h.First) {
			hi = h.First.appendBytes(h.namedKey(kindHoles, nil))
		}
		spans = append(spans, keyspace.KeyRange{Lo: lo, Hi: hi})
	}
	return spans
}

// entrySpans seals the open block of h, and calls span on the ranges of its blocks, their holes, and the gaps of its cold blocks.
func (tx *Tx) entrySpans(h *Head, span func(lo, hi []byte) error) error {
	if err := tx.seal(h); err != nil || h.Length == 0 {
		return err
	}
	var err error
	if h.hasCold() && h.tier.deletedMS != 0 {
		err = span(h.idSpan(kindGaps, h.tier.from, h.tier.last))
	}
	if err == nil && !h.isCold(h.LastEntry) {
		err = span(h.hotFrom().appendBytes(h.namedKey(kindEntry, nil)), h.appendEntriesEnd(nil, h.span.end(h.LastEntry)))
	}
	if g := &h.garbage; err == nil && !g.to.Less(h.First) {
		err = span(h.idSpan(kindHoles, maxID(g.from, h.First), g.to))
	}
	return err
}

// countedSpan is a range of keys, and the number of records in it.
type countedSpan struct {
	keyspace.KeyRange
	count uint64
}

// ownSpans returns the ranges of the records that a stream in Redis would not have, as far as h has any.
func (h *Head) ownSpans() (spans []countedSpan) {
	if !h.more() {
		return nil
	}
	add := func(kind byte, count uint64, lo []byte) {
		if count > 0 {
			spans = append(spans, countedSpan{keyspace.KeyRange{Lo: lo, Hi: h.namedKey(kind+1, nil)}, count})
		}
	}
	add(kindEnd, h.ends.count, h.ends.first.key(h))
	add(kindScheduled, h.sched.count, h.sched.first.appendBytes(h.namedKey(kindScheduled, nil)))
	add(kindRepeating, h.sched.repeating, h.namedKey(kindRepeating, nil))
	add(kindNewest, h.compaction.keys, h.namedKey(kindNewest, nil))
	return spans
}

// groupSpans calls one on single keys of g's records, and span on ranges of them.
func (tx *Tx) groupSpans(h *Head, g *group, one func(key []byte) error, span func(lo, hi []byte) error) error {
	// A removal of the value does not call WriteOut, and yet costs as much on every replica.
	if err := keyspace.FirstError(tx.writeRuns(h, g), one(appendGroupKey(nil, h.Prefix, g.name))); err != nil {
		return err
	}
	if err := tx.orderSpans(h, g, one, span); err != nil {
		return err
	}
	if g.retry != nil {
		if err := one(appendRetryKey(nil, h.Prefix, g.name)); err != nil {
			return err
		}
	}
	if g.consumers > 0 {
		members, err := tx.listConsumers(h, g, &replySize{left: keyspace.MaxReplyMemory})
		if err != nil {
			return err
		}
		for _, c := range members {
			err := keyspace.FirstError(
				one(appendConsumerNameKey(nil, h.Prefix, g.gid, c.name)),
				one(appendConsumerKey(nil, h.Prefix, g.gid, c.cid)))
			if err == nil && c.pending > 0 {
				err = span(ownedBounds(h, g, c))
			}
			if err != nil {
				return err
			}
		}
	}
	for _, l := range g.leftovers {
		if err := span(ownedSpan(h, g, l.cid, l.from, g.maxPending)); err != nil {
			return err
		}
	}
	if g.pending+uint64(len(g.leftovers)) == 0 {
		return nil
	}
	return keyspace.FirstError(span(pendingBounds(h, g)), span(dueBounds(h, g, math.MaxUint64)))
}

// iidRecords calls one on the key of each record about idempotent IDs, the oldest first,
// while more returns true.
func (tx *Tx) iidRecords(h *Head, one func(key []byte) error, more func() bool) error {
	producers := make(map[idmpKey]bool)
	return tx.Scan(h.iidAgeKey(h.IDMP.OldestSeq), h.iidAgeKey(h.IDMP.NextSeq), func(key, value []byte) (bool, error) {
		_, pid, iid, err := decodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		seq := binary.BigEndian.Uint64(key[len(key)-8:])
		err = keyspace.FirstError(one(h.iidAgeKey(seq)), one(h.iidKey(pid, iid)), one(h.iidOrderKey(pid, seq)))
		if err == nil && !producers[pid] {
			producers[pid] = true
			err = one(h.producerKey(pid))
		}
		if err != nil {
			return false, fmt.Errorf("idempotent IDs of %q: %w", h.Name, err)
		}
		return more(), nil
	})
}
