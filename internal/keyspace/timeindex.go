package keyspace

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/kv"
)

// A TimeIndex lists names in the order of a time. A shard has three: the deadlines of keys (below), the
// agenda, which says when streams have work to do (stream/due.go), and the ends of leases (package pop). Each name stands in a time index at most once.
//
// A key for each name is in the section of the name; layout.go draws it. The records of the section and of the
// shard hold the number of these keys and a time that none of them is before. That time moves to an earlier
// one at once, but to a later one only when the shard's leader has the due names looked at. Otherwise each change of
// a deadline would have to search for the next one.
type TimeIndex struct {
	Count   uint64
	FirstMS int64 // lower bound of the times; zero: there are no names
	// first is a lower bound of the keys at FirstMS and later. Only sections have it, in memory only. It is nil if unknown.
	first []byte
}

func (t *TimeIndex) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, t.Count), uint64(t.FirstMS))
}

func readTimeIndex(r *Reader) TimeIndex {
	return TimeIndex{Count: r.Uvarint(), FirstMS: int64(r.Uvarint())}
}

// print describes the agenda; it is empty if no stream is there.
func (t *TimeIndex) print() string {
	if t.Count == 0 {
		return ""
	}
	return fmt.Sprintf(" agenda=%d firstMS=%d", t.Count, t.FirstMS)
}

// Merge adds the names of o to t.
func (t *TimeIndex) Merge(o *TimeIndex) {
	if t.Count += o.Count; o.Count > 0 {
		t.hasten(o.FirstMS)
	}
}

// Add counts a name at atMS.
func (t *TimeIndex) Add(atMS int64) {
	t.Count++
	t.hasten(atMS)
}

// hasten moves the bound to atMS if that is earlier, or as early. The clock of a new leader may be behind, so that
// a key may come before t.first.
func (t *TimeIndex) hasten(atMS int64) {
	if t.FirstMS == 0 || atMS <= t.FirstMS {
		t.FirstMS, t.first = atMS, nil
	}
}

// Drop counts that a name has gone.
func (t *TimeIndex) Drop() {
	if t.Count--; t.Count == 0 {
		t.FirstMS, t.first = 0, nil
	}
}

// Due reports whether a name may be due.
func (t *TimeIndex) Due(nowMS int64) bool { return t.FirstMS != 0 && t.FirstMS <= nowMS }

// Times returns the time index with this tag.
func (s *Section) Times(tag byte) *TimeIndex {
	switch tag {
	case kv.SystemAgenda:
		return &s.Agenda
	case kv.SystemLeaseTime:
		return &s.Leases
	}
	return &s.Deadlines
}

// times returns the sums over the time indexes with this tag.
func (s *System) times(tag byte) *TimeIndex {
	switch tag {
	case kv.SystemAgenda:
		return &s.Agenda
	case kv.SystemLeaseTime:
		return &s.Leases
	}
	return &s.Deadlines
}

// AddTime adds name to a time index at atMS. It must not be there.
func (tx *Tx) AddTime(tag byte, name []byte, atMS int64) error {
	sec, err := tx.SectionOf(name)
	if err != nil {
		return err
	}
	tx.Store.Sys.times(tag).Add(atMS)
	sec.Times(tag).Add(atMS)
	if tag == kv.SystemExpiry {
		tx.countKey(sec, name, 0, +1)
	}
	tx.ChangeSection(sec)
	if err := tx.Batch.Set(tx.NewKey(TimeKey(sec.Slot, tag, atMS, name)), nil); err != nil {
		return fmt.Errorf("enter %q at %d: %w", name, atMS, err)
	}
	return nil
}

// DropTime removes name, which is at atMS, from a time index.
func (tx *Tx) DropTime(tag byte, name []byte, atMS int64) error {
	sec, err := tx.SectionOf(name)
	if err != nil {
		return err
	}
	tx.Store.Sys.times(tag).Drop()
	sec.Times(tag).Drop()
	if tag == kv.SystemExpiry {
		tx.countKey(sec, name, 0, -1)
	}
	tx.ChangeSection(sec)
	if err := tx.Batch.Delete(TimeKey(sec.Slot, tag, atMS, name)); err != nil {
		return fmt.Errorf("strike %q at %d: %w", name, atMS, err)
	}
	return nil
}

// EachDue calls f on names whose time in a time index has come, until full returns true. The section with the earliest
// name comes first, so that no section waits for ever behind busy ones. f removes the name from the time index. It may enter
// it again at any time; this EachDue does not call it for the name twice.
func (tx *Tx) EachDue(tag byte, full func() bool, f func(name []byte, atMS int64) error) error {
	return tx.EachDueIn(tag, full, func(_ *Section, name []byte, atMS int64) error { return f(name, atMS) })
}

// EachDueIn is EachDue for an f that needs the section.
func (tx *Tx) EachDueIn(tag byte, full func() bool, f func(sec *Section, name []byte, atMS int64) error) error {
	var due []*Section
	err := tx.EachSection(func(sec *Section) (bool, error) {
		if sec.Times(tag).Due(tx.NowMS) {
			due = append(due, sec)
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(due, func(a, b *Section) int { return cmp.Compare(a.Times(tag).FirstMS, b.Times(tag).FirstMS) })
	for _, sec := range due {
		if full() {
			break
		}
		if err := tx.dueOf(sec, tag, full, f); err != nil {
			return err
		}
	}
	all := tx.Store.Sys.times(tag)
	all.FirstMS, tx.Store.Sys.Dirty = 0, true
	return tx.EachSection(func(sec *Section) (bool, error) {
		if atMS := sec.Times(tag).FirstMS; atMS != 0 {
			all.hasten(atMS)
		}
		return true, nil
	})
}

// dueOf is EachDue for one section.
func (tx *Tx) dueOf(sec *Section, tag byte, full func() bool, f func(sec *Section, name []byte, atMS int64) error) error {
	t := sec.Times(tag)
	// The scan starts where the last one ended, because it would have to skip the tombstones before it.
	// A time alone does not say where: 100,000 names may be due in the same millisecond.
	lo, hi := TimeBounds(sec.Slot, tag, t.FirstMS)
	if t.first != nil {
		lo = t.first
	}
	t.FirstMS, t.first = 0, nil // f may set it again
	nextMS, next := int64(0), []byte(nil)
	if tag == kv.SystemLeaseTime {
		nextMS = tx.NowMS + leaseHorizonMS
		hi = TimeKey(sec.Slot, tag, nextMS, nil)
	}
	err := tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		atMS, name := TimeOfKey(key)
		if atMS > tx.NowMS || full() {
			nextMS, next = atMS, slices.Clone(key)
			return false, nil
		}
		return true, f(sec, name, atMS)
	})
	if nextMS != 0 && t.Count > 0 && (t.FirstMS == 0 || nextMS < t.FirstMS) {
		t.FirstMS, t.first = nextMS, next
	}
	tx.ChangeSection(sec)
	return err
}

// TimeKey returns the key of name at atMS in a time index. slot is that of the name's section.
func TimeKey(slot uint16, tag byte, atMS int64, name []byte) []byte {
	k := append(make([]byte, 0, TimePrefixLen+len(name)), kv.SystemKey(slot, tag)...)
	return append(binary.BigEndian.AppendUint64(k, uint64(atMS)), name...)
}

// TimePrefixLen is the number of bytes before the name in a key of a time index.
const TimePrefixLen = 13

// TimeBounds returns the range [lo, hi) of the keys of a section's time index from fromMS on.
func TimeBounds(slot uint16, tag byte, fromMS int64) (lo, hi []byte) {
	return TimeKey(slot, tag, fromMS, nil), kv.SystemKey(slot, tag+1)
}

// TimeOfKey returns the time and the name in a key of a time index. name shares memory with key.
func TimeOfKey(key []byte) (atMS int64, name []byte) {
	return int64(binary.BigEndian.Uint64(key[TimePrefixLen-8:])), key[TimePrefixLen:]
}

// Earliest returns the earlier of two times. Zero means never.
func Earliest(aMS, bMS int64) int64 {
	if aMS == 0 || bMS != 0 && bMS < aMS {
		return bMS
	}
	return aMS
}

const (
	// leaseHorizonMS is how far ahead _RETURN looks for the next lease. Nearly all leases are confirmed, so
	// the time index up to the next one may hold the tombstones of all pops of 30 seconds.
	leaseHorizonMS = 1000
)

// printLeases describes a time index of leases; it is empty if there are none.
func printLeases(t *TimeIndex) string {
	if t.Count == 0 {
		return ""
	}
	return fmt.Sprintf(" leases=%d returnMS=%d", t.Count, t.FirstMS)
}

// A key may have a deadline. The deadline is in its metadata, and in the time index of its section. From the deadline on, every
// command treats the key as missing: a write that meets it removes it, and a read ignores it. _EXPIRE removes the keys that no
// command touches. The shard's leader proposes it, because a replica must not remove anything by its own clock.

// SetDeadline sets the deadline of k to atMS, which is in the future, or removes the
// deadline when atMS is zero.
func (tx *Tx) SetDeadline(k *Key, atMS int64) error {
	if atMS == k.ExpireAtMS {
		return nil
	}
	if err := tx.dropDeadline(k); err != nil || atMS == 0 {
		return err
	}
	k.ExpireAtMS = atMS
	tx.MarkDirty(k)
	return tx.AddTime(kv.SystemExpiry, k.Name, atMS)
}

// dropDeadline removes the deadline of k, if it has one.
func (tx *Tx) dropDeadline(k *Key) error {
	if k.ExpireAtMS == 0 {
		return nil
	}
	atMS := k.ExpireAtMS
	k.ExpireAtMS = 0
	tx.MarkDirty(k)
	return tx.DropTime(kv.SystemExpiry, k.Name, atMS)
}
