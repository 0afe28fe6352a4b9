package stream

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/kv"
)

// A timetable lists names in the order of a time. A shard has three: the deadlines of names (key_deadlines.go), the
// agenda, which says when streams have work to do (core_due.go), and the ends of leases (pop_lease.go). Each name stands in a timetable at most once.
//
// A key for each name is in the section of the name; core_keylayout.go draws it. The records of the section and of the
// shard hold the number of these keys and a time that none of them is before. That time moves to an earlier
// one at once, but to a later one only when the shard's leader has the due names looked at. Otherwise each change of
// a deadline would have to search for the next one.
type timetable struct {
	count   uint64
	firstMS int64 // lower bound of the times; zero: there are no names
	// first is a lower bound of the keys at firstMS and later. Only sections have it, in memory only. It is nil if unknown.
	first []byte
}

func (t *timetable) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, t.count), uint64(t.firstMS))
}

func readTimetable(r *recordReader) timetable {
	return timetable{count: r.Uvarint(), firstMS: int64(r.Uvarint())}
}

// print describes the agenda; it is empty if no stream is there.
func (t *timetable) print() string {
	if t.count == 0 {
		return ""
	}
	return fmt.Sprintf(" agenda=%d firstMS=%d", t.count, t.firstMS)
}

// merge adds the names of o to t.
func (t *timetable) merge(o *timetable) {
	if t.count += o.count; o.count > 0 {
		t.hasten(o.firstMS)
	}
}

// add counts a name at atMS.
func (t *timetable) add(atMS int64) {
	t.count++
	t.hasten(atMS)
}

// hasten moves the bound to atMS if that is earlier, or as early. The clock of a new leader may be behind, so that
// a key may come before t.first.
func (t *timetable) hasten(atMS int64) {
	if t.firstMS == 0 || atMS <= t.firstMS {
		t.firstMS, t.first = atMS, nil
	}
}

// drop counts that a name has gone.
func (t *timetable) drop() {
	if t.count--; t.count == 0 {
		t.firstMS, t.first = 0, nil
	}
}

// due reports whether a name may be due.
func (t *timetable) due(nowMS int64) bool { return t.firstMS != 0 && t.firstMS <= nowMS }

// times returns the timetable with this tag.
func (s *section) times(tag byte) *timetable {
	switch tag {
	case kv.SystemAgenda:
		return &s.agenda
	case kv.SystemLeaseTime:
		return &s.leases
	}
	return &s.deadlines
}

// times returns the sums over the timetables with this tag.
func (s *system) times(tag byte) *timetable {
	switch tag {
	case kv.SystemAgenda:
		return &s.agenda
	case kv.SystemLeaseTime:
		return &s.leases
	}
	return &s.deadlines
}

// enter adds name to a timetable at atMS. It must not be there.
func (tx *Tx) enter(tag byte, name []byte, atMS int64) error {
	sec, err := tx.sectionOf(name)
	if err != nil {
		return err
	}
	tx.state.sys.times(tag).add(atMS)
	sec.times(tag).add(atMS)
	if tag == kv.SystemExpiry {
		tx.countName(sec, name, 0, +1)
	}
	tx.changeSection(sec)
	if err := tx.batch.Set(timeKey(sec.slot, tag, atMS, name), nil); err != nil {
		return fmt.Errorf("enter %q at %d: %w", name, atMS, err)
	}
	return nil
}

// strike removes name, which is at atMS, from a timetable.
func (tx *Tx) strike(tag byte, name []byte, atMS int64) error {
	sec, err := tx.sectionOf(name)
	if err != nil {
		return err
	}
	tx.state.sys.times(tag).drop()
	sec.times(tag).drop()
	if tag == kv.SystemExpiry {
		tx.countName(sec, name, 0, -1)
	}
	tx.changeSection(sec)
	if err := tx.batch.Delete(timeKey(sec.slot, tag, atMS, name)); err != nil {
		return fmt.Errorf("strike %q at %d: %w", name, atMS, err)
	}
	return nil
}

// eachDue calls f on names whose time in a timetable has come, until full returns true. The section with the earliest
// name comes first, so that no section waits for ever behind busy ones. f removes the name from the timetable. It may enter
// it again at any time; this eachDue does not call it for the name twice.
func (tx *Tx) eachDue(tag byte, full func() bool, f func(name []byte, atMS int64) error) error {
	return tx.eachDueIn(tag, full, func(_ *section, name []byte, atMS int64) error { return f(name, atMS) })
}

// eachDueIn is eachDue for an f that needs the section.
func (tx *Tx) eachDueIn(tag byte, full func() bool, f func(sec *section, name []byte, atMS int64) error) error {
	var due []*section
	err := tx.eachSection(func(sec *section) (bool, error) {
		if sec.times(tag).due(tx.NowMS) {
			due = append(due, sec)
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(due, func(a, b *section) int { return cmp.Compare(a.times(tag).firstMS, b.times(tag).firstMS) })
	for _, sec := range due {
		if full() {
			break
		}
		if err := tx.dueOf(sec, tag, full, f); err != nil {
			return err
		}
	}
	all := tx.state.sys.times(tag)
	all.firstMS, tx.state.sys.dirty = 0, true
	return tx.eachSection(func(sec *section) (bool, error) {
		if atMS := sec.times(tag).firstMS; atMS != 0 {
			all.hasten(atMS)
		}
		return true, nil
	})
}

// dueOf is eachDue for one section.
func (tx *Tx) dueOf(sec *section, tag byte, full func() bool, f func(sec *section, name []byte, atMS int64) error) error {
	t := sec.times(tag)
	// The scan starts where the last one ended, because it would have to skip the tombstones before it.
	// A time alone does not say where: 100,000 names may be due in the same millisecond.
	lo, hi := timeBounds(sec.slot, tag, t.firstMS)
	if t.first != nil {
		lo = t.first
	}
	t.firstMS, t.first = 0, nil // f may set it again
	nextMS, next := int64(0), []byte(nil)
	if tag == kv.SystemLeaseTime {
		nextMS = tx.NowMS + leaseHorizonMS
		hi = timeKey(sec.slot, tag, nextMS, nil)
	}
	err := tx.scan(lo, hi, func(key, _ []byte) (bool, error) {
		atMS, name := timeOfKey(key)
		if atMS > tx.NowMS || full() {
			nextMS, next = atMS, slices.Clone(key)
			return false, nil
		}
		return true, f(sec, name, atMS)
	})
	if nextMS != 0 && t.count > 0 && (t.firstMS == 0 || nextMS < t.firstMS) {
		t.firstMS, t.first = nextMS, next
	}
	tx.changeSection(sec)
	return err
}

// timeKey returns the key of name at atMS in a timetable. slot is that of the name's section.
func timeKey(slot uint16, tag byte, atMS int64, name []byte) []byte {
	k := append(make([]byte, 0, timeHead+len(name)), kv.SystemKey(slot, tag)...)
	return append(binary.BigEndian.AppendUint64(k, uint64(atMS)), name...)
}

// timeHead is the number of bytes before the name in a key of a timetable.
const timeHead = 13

// timeBounds returns the range [lo, hi) of the keys of a section's timetable from fromMS on.
func timeBounds(slot uint16, tag byte, fromMS int64) (lo, hi []byte) {
	return timeKey(slot, tag, fromMS, nil), kv.SystemKey(slot, tag+1)
}

// timeOfKey returns the time and the name in a key of a timetable. name shares memory with key.
func timeOfKey(key []byte) (atMS int64, name []byte) {
	return int64(binary.BigEndian.Uint64(key[timeHead-8:])), key[timeHead:]
}
