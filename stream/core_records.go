package stream

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// writeOut writes the head of h and its changed groups and consumers into the batch, so
// that a scan of the records finds them. In a read nothing is only in memory.
func (tx *Tx) writeOut(h *Head) (err error) {
	if tx.state == nil {
		return nil
	}
	if tx.state.flushBuf, err = h.flush(tx.batch, tx.state.flushBuf); err != nil {
		return fmt.Errorf("write the head of %q: %w", h.Name, err)
	}
	return nil
}

// eachRecord calls f on all records under h's name except the head, in no particular order,
// until f returns false or an error. key and value are valid only during the call. The
// caller calls writeOut before. If a group has too many consumers to list, it returns errReplySize.
// Without writeOut, the values of groups and consumers may be old, or nil for
// those that are only in memory. But f gets the same keys, and each costs a unit, so that replicas
// that write their groups at different times count alike.
//
// It scans only ranges that begin and end with a live record. A scan of all keys of the
// name might have to skip millions of tombstones of trimmed and acknowledged entries.
func (tx *Tx) eachRecord(h *Head, f func(key, value []byte) (bool, error)) error {
	more := true
	take := func(key, value []byte) (_ bool, err error) {
		more, err = f(key, value)
		if err == nil && more {
			err = tx.step(1)
		}
		return more, err
	}
	span := func(lo, hi []byte) error {
		if !more {
			return nil
		}
		return tx.scan(lo, hi, take)
	}
	// A record of a group may have thousands of old versions. A look-up by key does not
	// cross them, as an iterator would.
	one := func(key []byte) error {
		if !more {
			return nil
		}
		value, _, err := tx.kv.Get(key)
		if err == nil {
			_, err = take(key, value)
		}
		return err
	}
	switch h.Type {
	case TypeList:
		return tx.eachListRecord(h, f)
	case TypeString:
		return one(append(slices.Clip(h.prefix), kindValue))
	case TypeHash, TypeSet, TypeZSet:
		return h.elementRecords(span)
	}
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
		if err := span(s.lo, s.hi); err != nil {
			return err
		}
	}
	groups, err := tx.listGroups(h)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if err := tx.groupSpans(h, g, one, span); err != nil || !more {
			return err
		}
	}
	if h.IDMP.IIDs > 0 && more {
		return tx.iidRecords(h, one, func() bool { return more })
	}
	return nil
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
	keyRange
	count uint64
}

// ownSpans returns the ranges of the records that a stream in Redis would not have, as far as h has any.
func (h *Head) ownSpans() (spans []countedSpan) {
	if !h.more() {
		return nil
	}
	add := func(kind byte, count uint64, lo []byte) {
		if count > 0 {
			spans = append(spans, countedSpan{keyRange{lo, h.namedKey(kind+1, nil)}, count})
		}
	}
	add(kindEnd, h.ends.count, h.ends.first.key(h))
	add(kindScheduled, h.sched.count, h.sched.first.appendBytes(h.namedKey(kindScheduled, nil)))
	add(kindRepeating, h.sched.repeating, h.namedKey(kindRepeating, nil))
	add(kindNewest, h.compaction.keys, h.namedKey(kindNewest, nil))
	return spans
}

// namedKey returns the key of h's record of a kind whose rest is name.
func (h *Head) namedKey(kind byte, name []byte) []byte {
	return append(append(slices.Clip(h.prefix), kind), name...)
}

// storedID reads a record that is an ID.
func storedID(b []byte) (ID, error) {
	r := readRecord(b)
	id := r.id()
	return id, r.err("stored ID", nil)
}

// getID returns the ID that is stored under key, and whether there is one.
func (tx *Tx) getID(key []byte) (id ID, ok bool, err error) {
	v, ok, err := tx.kv.Get(key)
	if err == nil && ok {
		id, err = storedID(v)
	}
	return id, ok && err == nil, err
}

// idSpan returns the range [lo, hi) of the keys of a kind from one ID to another, both
// included.
func (h *Head) idSpan(kind byte, from, to ID) (lo, hi []byte) {
	prefix := append(slices.Clip(h.prefix), kind)
	return from.appendBytes(prefix), append(to.appendBytes(slices.Clip(prefix)), 0)
}

// groupSpans calls one on single keys of g's records, and span on ranges of them.
func (tx *Tx) groupSpans(h *Head, g *group, one func(key []byte) error, span func(lo, hi []byte) error) error {
	// A removal of the value does not call writeOut, and yet costs as much on every replica.
	if err := firstError(tx.writeRuns(h, g), one(appendGroupKey(nil, h.prefix, g.name))); err != nil {
		return err
	}
	if err := tx.orderSpans(h, g, one, span); err != nil {
		return err
	}
	if g.retry != nil {
		if err := one(appendRetryKey(nil, h.prefix, g.name)); err != nil {
			return err
		}
	}
	if g.consumers > 0 {
		members, err := tx.listConsumers(h, g, &replySize{left: maxRangeBytes})
		if err != nil {
			return err
		}
		for _, c := range members {
			err := firstError(
				one(appendConsumerNameKey(nil, h.prefix, g.gid, c.name)),
				one(appendConsumerKey(nil, h.prefix, g.gid, c.cid)))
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
	return firstError(span(pendingBounds(h, g)), span(dueBounds(h, g, math.MaxUint64)))
}

// iidRecords calls one on the key of each record about idempotent IDs, the oldest first,
// while more returns true.
func (tx *Tx) iidRecords(h *Head, one func(key []byte) error, more func() bool) error {
	producers := make(map[idmpKey]bool)
	return tx.scan(h.iidAgeKey(h.IDMP.OldestSeq), h.iidAgeKey(h.IDMP.NextSeq), func(key, value []byte) (bool, error) {
		_, pid, iid, err := decodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		seq := binary.BigEndian.Uint64(key[len(key)-8:])
		err = firstError(one(h.iidAgeKey(seq)), one(h.iidKey(pid, iid)), one(h.iidOrderKey(pid, seq)))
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
