package store

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// EachRecord calls f on all records under h's name except the head, in no particular order,
// until f returns false or an error. key and value are valid only during the call. The
// caller calls WriteOut before. If a group has too many consumers to list, it returns keyspace.ErrReplySize.
// Without WriteOut, the values of groups and consumers may be old, or nil for
// those that are only in memory. But f gets the same keys, and each costs a unit, so that replicas
// that write their groups at different times count alike.
//
// It scans only ranges that begin and end with a live record. A scan of all keys of the
// name might have to skip millions of tombstones of trimmed and acknowledged entries.
func (tx *Tx) EachRecord(h *Head, f func(key, value []byte) (bool, error)) error {
	w := keyspace.RecordWalk{Tx: &tx.Tx, Visit: f}
	one, span := w.One, w.Span
	if h.Part != nil {
		if err := one(h.NamedKey(KindLayout, nil)); err != nil {
			return err
		}
	}
	if err := tx.entrySpans(h, span); err != nil {
		return err
	}
	if h.Chunks > 1 {
		front, err := tx.FrontChunk(h)
		if err == nil {
			err = span(h.IDSpan(KindChunk, front.First, h.Tail.First))
		}
		if err != nil {
			return err
		}
	}
	for _, s := range h.OwnSpans() {
		if err := span(s.Lo, s.Hi); err != nil {
			return err
		}
	}
	groups, err := tx.ListGroups(h)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if err := tx.groupSpans(h, g, one, span); err != nil || w.Done {
			return err
		}
	}
	if h.IDMP.IIDs > 0 && !w.Done {
		return tx.IIDRecords(h, one, func() bool { return !w.Done })
	}
	return nil
}

// fewRecords returns the keys of all records of h except the head, or keyspace.ErrManyRecords. It reads
// at most keyspace.PointDeleteMax records, and passes no tombstones of entries and elements that went
// before; see EachRecord.
func (tx *Tx) fewRecords(h *Head) ([][]byte, error) {
	switch {
	case h.WasCold:
		return nil, keyspace.ErrManyRecords
	case h.Garbage.From != h.Garbage.To && h.Added > keyspace.FewAdded: // holes may lie among many tombstones
		return nil, keyspace.ErrManyRecords
	case tx.TooManyToDelete(&h.Key) || h.Compaction.Keys > 0 && h.Added > keyspace.FewAdded || h.Sched.Last > keyspace.FewAdded:
		return nil, keyspace.ErrManyRecords
	}
	groups, err := tx.ListGroups(h)
	if err != nil {
		return nil, err
	}
	members := uint64(0)
	for _, g := range groups {
		if g.scattered() {
			return nil, keyspace.ErrManyRecords
		}
		members += g.Consumers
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
	err = tx.EachRecord(h, c.Add)
	return c.Keys, err
}

// deadSpans returns the ranges of the records that EachRecord leaves out: trimmed entries, and the holes of trimmed blocks.
func (h *Head) deadSpans() (spans []keyspace.KeyRange) {
	if h.Trimmed.Count > 0 {
		lo, hi := h.entriesBetween(h.Trimmed.From, h.First)
		spans = append(spans, keyspace.KeyRange{Lo: lo, Hi: hi})
	}
	if g := &h.Garbage; !g.To.IsZero() && (h.Length == 0 || g.From.Less(h.First)) {
		lo, hi := h.IDSpan(KindHoles, g.From, g.To)
		if h.Length > 0 && !g.To.Less(h.First) {
			hi = h.First.AppendBytes(h.NamedKey(KindHoles, nil))
		}
		spans = append(spans, keyspace.KeyRange{Lo: lo, Hi: hi})
	}
	return spans
}

// entrySpans seals the open block of h, and calls span on the ranges of its blocks, their holes, and the gaps of its cold blocks.
func (tx *Tx) entrySpans(h *Head, span func(lo, hi []byte) error) error {
	if err := tx.Seal(h); err != nil || h.Length == 0 {
		return err
	}
	var err error
	if h.HasCold() && h.Tier.DeletedMS != 0 {
		err = span(h.IDSpan(KindGaps, h.Tier.From, h.Tier.Last))
	}
	if err == nil && !h.IsCold(h.LastEntry) {
		err = span(h.HotFrom().AppendBytes(h.NamedKey(KindEntry, nil)), h.AppendEntriesEnd(nil, h.Span.End(h.LastEntry)))
	}
	if g := &h.Garbage; err == nil && !g.To.Less(h.First) {
		err = span(h.IDSpan(KindHoles, streamid.Greater(g.From, h.First), g.To))
	}
	return err
}

// countedSpan is a range of keys, and the number of records in it.
type countedSpan struct {
	keyspace.KeyRange
	Count uint64
}

// OwnSpans returns the ranges of the records that a stream in Redis would not have, as far as h has any.
func (h *Head) OwnSpans() (spans []countedSpan) {
	if !h.more() {
		return nil
	}
	add := func(kind byte, count uint64, lo []byte) {
		if count > 0 {
			spans = append(spans, countedSpan{keyspace.KeyRange{Lo: lo, Hi: h.NamedKey(kind+1, nil)}, count})
		}
	}
	add(KindEnd, h.Ends.Count, h.Ends.First.Key(h))
	add(KindScheduled, h.Sched.Count, h.Sched.First.AppendBytes(h.NamedKey(KindScheduled, nil)))
	add(KindRepeating, h.Sched.Repeating, h.NamedKey(KindRepeating, nil))
	add(KindNewest, h.Compaction.Keys, h.NamedKey(KindNewest, nil))
	return spans
}

// groupSpans calls one on single keys of g's records, and span on ranges of them.
func (tx *Tx) groupSpans(h *Head, g *Group, one func(key []byte) error, span func(lo, hi []byte) error) error {
	// A removal of the value does not call WriteOut, and yet costs as much on every replica.
	if err := keyspace.FirstError(tx.WriteRuns(h, g), one(AppendGroupKey(nil, h.Prefix, g.Name))); err != nil {
		return err
	}
	if err := tx.orderSpans(h, g, one, span); err != nil {
		return err
	}
	if g.Retry != nil {
		if err := one(AppendRetryKey(nil, h.Prefix, g.Name)); err != nil {
			return err
		}
	}
	if g.Consumers > 0 {
		members, err := tx.ListConsumers(h, g, &ReplySize{Left: keyspace.MaxReplyMemory})
		if err != nil {
			return err
		}
		for _, c := range members {
			err := keyspace.FirstError(
				one(AppendConsumerNameKey(nil, h.Prefix, g.GID, c.Name)),
				one(AppendConsumerKey(nil, h.Prefix, g.GID, c.CID)))
			if err == nil && c.Pending > 0 {
				err = span(OwnedBounds(h, g, c))
			}
			if err != nil {
				return err
			}
		}
	}
	for _, l := range g.Leftovers {
		if err := span(OwnedSpan(h, g, l.CID, l.From, g.MaxPending)); err != nil {
			return err
		}
	}
	if g.Pending+uint64(len(g.Leftovers)) == 0 {
		return nil
	}
	return keyspace.FirstError(span(PendingBounds(h, g)), span(DueBounds(h, g, math.MaxUint64)))
}

// IIDRecords calls one on the key of each record about idempotent IDs, the oldest first,
// while more returns true.
func (tx *Tx) IIDRecords(h *Head, one func(key []byte) error, more func() bool) error {
	producers := make(map[IDMPKey]bool)
	return tx.Scan(h.IIDAgeKey(h.IDMP.OldestSeq), h.IIDAgeKey(h.IDMP.NextSeq), func(key, value []byte) (bool, error) {
		_, pid, iid, err := DecodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		seq := binary.BigEndian.Uint64(key[len(key)-8:])
		err = keyspace.FirstError(one(h.IIDAgeKey(seq)), one(h.IIDKey(pid, iid)), one(h.IIDOrderKey(pid, seq)))
		if err == nil && !producers[pid] {
			producers[pid] = true
			err = one(h.ProducerKey(pid))
		}
		if err != nil {
			return false, fmt.Errorf("idempotent IDs of %q: %w", h.Name, err)
		}
		return more(), nil
	})
}
