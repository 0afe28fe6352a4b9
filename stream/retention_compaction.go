package streams

import (
	"bytes"
	"crypto/sha256"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// After XCFGSET s COMPACT user, the stream keeps only the newest entry for each value of the field user. A key leads from the
// hash of each value to that entry, so XADD deletes the one before in a few steps.
//
// A key is only a hint: it counts if its entry exists and has the value. So XDEL, trims and a change of the field leave the
// keys alone. _DUE sweeps them when most of them lead nowhere.
//
// TRIM-REFS ACKED promises that entries stay, so no command combines it with COMPACT. A change of stream-policies cannot be
// refused for one stream. If it brings ACKED, compaction waits, and catches up when ACKED is gone.

// compaction is the part of a head about this.
//
//	+------------------------------+--------------+------------------------+------------------------+
//	| field: length uvarint, bytes | keys uvarint | walking, sweeping: u8s | walk, sweep: short IDs |
//	+------------------------------+--------------+------------------------+------------------------+
type compaction struct {
	field string // empty: the stream is not compacted
	keys  uint64

	walking, sweeping bool
	walk              ID // entries from here on may be older than the option, and have no keys yet
	sweep             ID // the hash at which the sweep goes on
}

func (c *compaction) append(b []byte) []byte {
	b = keyspace.AppendUvarints(wire.AppendBytes(b, []byte(c.field)), c.keys)
	return c.sweep.appendShort(c.walk.appendShort(wire.AppendBool(wire.AppendBool(b, c.walking), c.sweeping)))
}

func readCompaction(r *keyspace.Reader) compaction {
	return compaction{field: string(r.Bytes()), keys: r.Uvarint(), walking: r.U8() != 0, sweeping: r.U8() != 0, walk: readShortID(r), sweep: readShortID(r)}
}

const (
	maxCompactField = 256
	// spareNewest is the number of keys without an entry that a compacted stream may have in any case.
	spareNewest = 1024
)

var (
	errCompactField = resp.Err("ERR COMPACT must be OFF or a field name of at most 256 bytes")
	errCompactTwice = resp.Err("ERR COMPACT specified multiple times")
	errCompactAcked = resp.Err("ERR COMPACT cannot be combined with TRIM-REFS ACKED")
)

// setCompact reads the value of the option COMPACT.
func (c *policyChange) setCompact(value []byte) *resp.Value {
	switch {
	case c.compact != nil:
		return &errCompactTwice
	case len(value) == 0 || len(value) > maxCompactField:
		return &errCompactField
	case command.IsWord(value, "OFF"):
		value = nil
	}
	c.compact = new(string(value))
	return nil
}

// compactsUnacked reports whether the change would let h compact entries that it has to keep until they are acknowledged.
func (c *policyChange) compactsUnacked(h *Head) bool {
	field, p := h.compaction.field, policy{}
	if c.compact != nil {
		field = *c.compact
	}
	if h.policy != nil {
		p.own, p.given = h.policy.own, h.policy.given
	}
	c.apply(&p.own)
	p.combine()
	return field != "" && p.keepsUnacked() && (c.compact != nil || c.hasRefs)
}

// refuseCompacted returns the refusal of a command that would give this name to a stream that is compacted by field and has
// the policy p, which may be nil. Without a refusal it returns nil.
func (tx *Tx) refuseCompacted(name []byte, field string, p *policy) (*resp.Value, error) {
	if field == "" || tx.Level < level.Three || tx.mirroring {
		return nil, nil
	}
	rules, err := tx.policies()
	if err != nil || !p.with(ruleFor(rules, name)).keepsUnacked() {
		return nil, err
	}
	return &errCompactAcked, nil
}

// compactionWaits reports whether TRIM-REFS ACKED keeps h from being compacted. So do cold entries, which a partition
// may have when its root takes COMPACT.
func (tx *Tx) compactionWaits(h *Head) bool {
	return tx.Level >= level.Three && h.compaction.field != "" && (h.policy.keepsUnacked() || h.usesBucket())
}

// compactsOld reports whether _DUE has entries of h to compact.
func (tx *Tx) compactsOld(h *Head) bool { return h.compaction.walking && !tx.compactionWaits(h) }

// compactBy makes field the one by which h is compacted. An empty field ends compaction.
func (tx *Tx) compactBy(h *Head, field string) error {
	if field == h.compaction.field {
		return nil
	}
	h.compaction = compaction{field: field, keys: h.compaction.keys, walking: field != "" && h.Length > 0}
	tx.dirty(h)
	tx.noteGaps(h)
	return tx.wake(h, tx.NowMS)
}

// hashOf returns the hash of the first value of the field in the record of an entry, and whether it has the field.
func (c *compaction) hashOf(raw []byte) (ID, bool) {
	for field, value := range entryFields(raw) {
		if c.field != "" && string(field) == c.field {
			sum := sha256.Sum256(value)
			return idFromBytes(sum[:]), true
		}
	}
	return ID{}, false
}

// hasHash reports whether h has the entry id, and its value has this hash.
func (tx *Tx) hasHash(h *Head, id, hash ID) (bool, error) {
	raw, _, err := tx.getEntry(h, id)
	got, ok := h.compaction.hashOf(raw)
	return ok && got == hash, keyspace.FirstError(err, tx.Step(1+len(raw)>>10))
}

// compact deletes the older one of the entry id, which has the record raw, and the known entry with the same value.
func (tx *Tx) compact(h *Head, id ID, raw []byte) error {
	c := &h.compaction
	hash, ok := c.hashOf(raw)
	if !ok {
		return nil
	}
	key := bytes.Clone(tx.idKey(h, kindNewest, hash))
	other, known, err := tx.getID(key)
	rival := false
	if known && other != id {
		rival, err = tx.hasHash(h, other, hash)
	}
	switch {
	case err != nil:
		return err
	case rival:
		if id.Less(other) { // the walk has come to an entry that a later XADD has replaced
			id, other = other, id
		}
		tx.count(Replaced, 1)
		err = tx.discardFor(h, other, byCompaction)
	case !known:
		if c.keys++; c.piled(h) {
			err = tx.wake(h, tx.NowMS)
		}
	}
	return keyspace.FirstError(err, tx.Batch.Set(key, id.appendBytes(nil)))
}

// piled reports whether most keys lead nowhere.
func (c *compaction) piled(h *Head) bool {
	return c.keys > 2*h.Length+spareNewest || c.field == "" && c.keys > 0
}

// tendCompaction is the duty that compacts entries from before the option was set, and sweeps keys that lead nowhere.
func tendCompaction(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	c, before := &h.compaction, tx.Spent
	switch {
	case tx.compactsOld(h):
		err = tx.compactOld(h, before+most)
	case c.sweeping || c.piled(h):
		err = tx.sweepNewest(h, before+most)
	}
	if tx.compactsOld(h) || c.sweeping || c.piled(h) {
		nextMS = tx.NowMS
	}
	return tx.Spent - before, nextMS, err
}

// compactOld goes on with the walk until the call has spent so many units. It deletes no entry that it has yet to see.
func (tx *Tx) compactOld(h *Head, spent int) error {
	c := &h.compaction
	from := c.walk
	c.walking, c.walk = false, ID{}
	return tx.walkEntries(h, from, MaxID, false, func(id ID, raw []byte) (bool, error) {
		if tx.Spent >= spent {
			c.walking, c.walk = true, id
			return false, nil
		}
		return true, keyspace.FirstError(tx.Step(1+len(raw)>>10), tx.compact(h, id, raw))
	})
}

// sweepNewest goes on with the sweep until the call has spent so many units.
func (tx *Tx) sweepNewest(h *Head, spent int) error {
	c := &h.compaction
	lo, hi := h.idSpan(kindNewest, c.sweep, MaxID)
	c.sweeping, c.sweep = false, ID{}
	return tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		if tx.Spent >= spent {
			c.sweeping, c.sweep = true, idOfKey(key)
			return false, nil
		}
		id, err := storedID(value)
		if err != nil {
			return false, err
		}
		if live, err := tx.hasHash(h, id, idOfKey(key)); live || err != nil {
			return true, err
		}
		c.keys--
		return true, tx.Batch.Delete(key)
	})
}
