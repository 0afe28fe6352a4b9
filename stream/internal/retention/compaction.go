package retention

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// After XCFGSET s COMPACT user, the stream keeps only the newest entry for each value of the field user. A key leads from the
// hash of each value to that entry, so XADD deletes the one before in a few steps.
//
// A key is only a hint: it counts if its entry exists and has the value. So XDEL, trims and a change of the field leave the
// keys alone. _DUE sweeps them when most of them lead nowhere.
//
// TRIM-REFS ACKED promises that entries stay, so no command combines it with COMPACT. A change of stream-policies cannot be
// refused for one stream. If it brings ACKED, compaction waits, and catches up when ACKED is gone.

// spareNewest is the number of keys without an entry that a compacted stream may have in any case.
const spareNewest = 1024

// ErrCompactAcked refuses a change that would let a stream compact entries that it has to keep.
var ErrCompactAcked = resp.Err("ERR COMPACT cannot be combined with TRIM-REFS ACKED")

// CompactsUnacked reports whether the change would let h compact entries that it has to keep until they are acknowledged.
func CompactsUnacked(c *protocol.PolicyChange, h *store.Head) bool {
	field, p := h.Compaction.Field, store.Policy{}
	if c.Compact != nil {
		field = *c.Compact
	}
	if h.Policy != nil {
		p.Own, p.Given = h.Policy.Own, h.Policy.Given
	}
	c.Apply(&p.Own)
	p.Combine()
	return field != "" && p.KeepsUnacked() && (c.Compact != nil || c.HasRefs)
}

// RefuseCompacted returns the refusal of a command that would give this name to a stream that is compacted by field and has
// the policy p, which may be nil. Without a refusal it returns nil.
func RefuseCompacted(tx *store.Tx, name []byte, field string, p *store.Policy) (*resp.Value, error) {
	if field == "" || tx.Level < level.CompactionWaits || tx.Mirroring {
		return nil, nil
	}
	rules, err := tx.Policies()
	if err != nil || !p.With(protocol.FirstRuleFor(rules, name)).KeepsUnacked() {
		return nil, err
	}
	return &ErrCompactAcked, nil
}

// compactsOld reports whether _DUE has entries of h to compact.
func compactsOld(tx *store.Tx, h *store.Head) bool {
	return h.Compaction.Walking && !tx.CompactionWaits(h)
}

// CompactBy makes field the one by which h is compacted. An empty field ends compaction.
func CompactBy(tx *store.Tx, h *store.Head, field string) error {
	if field == h.Compaction.Field {
		return nil
	}
	h.Compaction = store.Compaction{Field: field, Keys: h.Compaction.Keys, Walking: field != "" && h.Length > 0}
	tx.Dirty(h)
	tx.NoteGaps(h)
	return tx.Wake(h, tx.NowMS)
}

// hasHash reports whether h has the entry id, and its value has this hash.
func hasHash(tx *store.Tx, h *store.Head, id, hash streamid.ID) (bool, error) {
	raw, _, err := tx.GetEntry(h, id)
	got, ok := h.Compaction.HashOf(raw)
	return ok && got == hash, keyspace.FirstError(err, tx.Step(1+len(raw)>>10))
}

// Compact deletes the older one of the entry id, which has the record raw, and the known entry with the same value.
func Compact(tx *store.Tx, h *store.Head, id streamid.ID, raw []byte) error {
	c := &h.Compaction
	hash, ok := c.HashOf(raw)
	if !ok {
		return nil
	}
	key := bytes.Clone(tx.IDKey(h, store.KindNewest, hash))
	other, known, err := tx.GetID(key)
	rival := false
	if known && other != id {
		rival, err = hasHash(tx, h, other, hash)
	}
	switch {
	case err != nil:
		return err
	case rival:
		if id.Less(other) { // the walk has come to an entry that a later XADD has replaced
			id, other = other, id
		}
		tx.Count(protocol.Replaced, 1)
		err = discardFor(tx, h, other, byCompaction)
	case !known:
		if c.Keys++; compactionPiled(c, h) {
			err = tx.Wake(h, tx.NowMS)
		}
	}
	return keyspace.FirstError(err, tx.Batch.Set(key, id.AppendBytes(nil)))
}

// compactionPiled reports whether most keys lead nowhere.
func compactionPiled(c *store.Compaction, h *store.Head) bool {
	return c.Keys > 2*h.Length+spareNewest || c.Field == "" && c.Keys > 0
}

// TendCompaction is the duty that compacts entries from before the option was set, and sweeps keys that lead nowhere.
func TendCompaction(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	c, before := &h.Compaction, tx.Spent
	switch {
	case compactsOld(tx, h):
		err = compactOld(tx, h, before+most)
	case c.Sweeping || compactionPiled(c, h):
		err = sweepNewest(tx, h, before+most)
	}
	if compactsOld(tx, h) || c.Sweeping || compactionPiled(c, h) {
		nextMS = tx.NowMS
	}
	return tx.Spent - before, nextMS, err
}

// compactOld goes on with the walk until the call has spent so many units. It deletes no entry that it has yet to see.
func compactOld(tx *store.Tx, h *store.Head, spent int) error {
	c := &h.Compaction
	from := c.Walk
	c.Walking, c.Walk = false, streamid.ID{}
	return tx.WalkEntries(h, from, streamid.Max, false, func(id streamid.ID, raw []byte) (bool, error) {
		if tx.Spent >= spent {
			c.Walking, c.Walk = true, id
			return false, nil
		}
		return true, keyspace.FirstError(tx.Step(1+len(raw)>>10), Compact(tx, h, id, raw))
	})
}

// sweepNewest goes on with the sweep until the call has spent so many units.
func sweepNewest(tx *store.Tx, h *store.Head, spent int) error {
	c := &h.Compaction
	lo, hi := h.IDSpan(store.KindNewest, c.Sweep, streamid.Max)
	c.Sweeping, c.Sweep = false, streamid.ID{}
	return tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		if tx.Spent >= spent {
			c.Sweeping, c.Sweep = true, store.IDOfKey(key)
			return false, nil
		}
		id, err := protocol.StoredID(value)
		if err != nil {
			return false, err
		}
		if live, err := hasHash(tx, h, id, store.IDOfKey(key)); live || err != nil {
			return true, err
		}
		c.Keys--
		return true, tx.Batch.Delete(key)
	})
}
