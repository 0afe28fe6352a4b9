package keyspace

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"millrace/internal/kv"
)

// The metadata of a slot is ordered by the length of the name, and then by the name (layout.go). So the names with a prefix
// form one run for each length, and a walk over them needs no index of its own:
//
//	slot 5 "job:1"   slot 5 "job:2"   slot 5 "other"   slot 6 "held:7"   slot 6 "job:10"
//	+-------------------------------+                                    +-------------+

const (
	// probedLengths is the length of names up to which a walk tries every length. Beyond it, the walk seeks the next length that is
	// in use. Such a seek crosses all deleted names before the next live one, and a job queue leaves millions of them.
	probedLengths = 192
	// seekCost is the number of units for a seek.
	seekCost = 2
	// droppedUnit is how many names the call may have removed for one unit of a walk. The walk may cross all their tombstones.
	droppedUnit = 8
)

// PrefixSlot returns the slot of all names that begin with prefix. ok is false unless prefix has a whole hash tag.
func PrefixSlot(prefix []byte) (slot uint16, ok bool) {
	_, tag, _ := bytes.Cut(prefix, []byte{'{'})
	return kv.Slot(prefix), bytes.IndexByte(tag, '}') > 0
}

// EachKeyWithPrefix calls f on the names in a slot that begin with prefix, shorter ones first, until f returns false or an error.
// It passes no other name. name is valid only during the call.
func (tx *Tx) EachKeyWithPrefix(slot uint16, prefix []byte, f func(name []byte) (bool, error)) (err error) {
	if !tx.HasSlot(slot) {
		return nil
	}
	if tx.Store != nil {
		if err := FirstError(tx.Step(tx.namesDropped/droppedUnit), tx.Store.writeAdded(tx.Batch)); err != nil {
			return err
		}
	}
	end := appendRunKey(nil, slot, MaxKeyLen+1, nil)
	it, err := tx.KV.Iter(appendRunKey(nil, slot, 0, nil), end)
	if err != nil {
		return fmt.Errorf("iterate over the names with a prefix: %w", err)
	}
	defer func() { err = FirstError(err, it.Close()) }()
	var run []byte
	for n := len(prefix); n <= MaxKeyLen; n++ {
		if n > probedLengths {
			if err := tx.Step(seekCost); err != nil || !seekWithin(it, appendRunKey(nil, slot, n, nil), end) {
				return FirstError(err, it.Error())
			}
			n = len(it.Key()) - metaPrefixLen
		}
		run = appendRunKey(run[:0], slot, n, prefix)
		for ok := seekWithin(it, run, After(run)); ok && bytes.HasPrefix(it.Key(), run); ok = it.Next() {
			if more, err := f(it.Key()[metaPrefixLen:]); err != nil || !more {
				return err
			}
			if err := tx.Step(1); err != nil {
				return err
			}
		}
		if err := FirstError(it.Error(), tx.Step(seekCost)); err != nil {
			return err
		}
	}
	return nil
}

// metaPrefixLen is the number of bytes before the name in a MetaKey.
const metaPrefixLen = 4

// appendRunKey appends the common start of the MetaKeys of the names in a slot that have n bytes and begin with prefix.
func appendRunKey(dst []byte, slot uint16, n int, prefix []byte) []byte {
	return append(binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(dst, slot), uint16(n)), prefix...)
}

// seekWithin seeks lo. It keeps an iterator of Pebble below hi, so that it crosses no deleted keys beyond. Another iterator may go further.
func seekWithin(it kv.Iterator, lo, hi []byte) bool {
	if bounded, ok := it.(interface{ SetBounds(lo, hi []byte) }); ok {
		bounded.SetBounds(lo, hi)
	}
	return it.SeekGE(lo)
}

// writeAdded writes the metadata of the keys that were added since the last Flush, so that an iterator finds their names.
// They stay dirty, so the batch ends with the same records whether or not this was called.
func (s *Store) writeAdded(b kv.Batch) error {
	for _, k := range s.added {
		if k.Gone || !k.dirty {
			continue
		}
		if err := b.Set(MetaKey(k.Name), k.Append(nil)); err != nil {
			return fmt.Errorf("stream: write the head of %q: %w", k.Name, err)
		}
	}
	s.forgetAdded()
	return nil
}

func (s *Store) forgetAdded() {
	clear(s.added)
	s.added = s.added[:0]
}
