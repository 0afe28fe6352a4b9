package keyspace

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/kv"
)

// A Section is a run of kv.SectionSlots slots. It counts its own keys and keeps their time indexes, under
// the first of its slots that belongs to the shard. So a shard is split between two sections by a few
// additions, however many keys it has; see state/split.go. The record is the value of the system key with the
// tag kv.SystemSection:
//
//	+---------+---------------+-----------------+---------------+----------------------+
//	| version | names uvarint | expires uvarint | dueMS uvarint | cleanups uvarint     |
//	| u8 = 1  |               |                 |               |                      |
//	+---------+---------------+-----------------+---------------+----------------------+
//	| u8 = 2  | the same, and then: agenda: count uvarint, firstMS                     |
//	+---------+------------------------------------------------------------------------+
//	| + 64    | any of these, and then: partitions uvarint                             |
//	+---------+------------------------------------------------------------------------+
//	| + 32    | any of these, and then, of its numbered database: names, expires       |
//	+---------+------------------------------------------------------------------------+
//	| + 16    | any of these, and then: leases: count uvarint, firstMS                 |
//	+---------+------------------------------------------------------------------------+
//
// An empty section has no record.
type Section struct {
	Slot       uint16 // under which its system keys stand
	Keys       uint64
	Partitions uint64   // of these keys
	Database   KeyCount // those of these keys that are in a numbered database
	Deadlines  TimeIndex
	Agenda     TimeIndex
	Leases     TimeIndex
	Cleanups   uint64 // groups that _CLEANUP has to look at
	dirty      bool   // whether Flush has to write it
}

// The versions of the record of a section. It has the second one only while a stream is on the agenda.
const (
	sectionVersion       = 1
	sectionVersionAgenda = 2
	// sectionPartitions is added to the version while the section has partitions.
	sectionPartitions = 64
	// sectionDatabase is added while the section has keys of a numbered database.
	sectionDatabase = 32
	// sectionLeases is added while it has leases.
	sectionLeases = 16
)

// Encode returns the stored form of s.
func (s *Section) Encode() []byte {
	version := byte(sectionVersion)
	if s.Agenda.Count > 0 {
		version = sectionVersionAgenda
	}
	b := s.Deadlines.append(binary.AppendUvarint([]byte{version}, s.Keys))
	b = binary.AppendUvarint(b, s.Cleanups)
	if s.Agenda.Count > 0 {
		b = s.Agenda.append(b)
	}
	if s.Partitions > 0 {
		b[0] |= sectionPartitions
		b = binary.AppendUvarint(b, s.Partitions)
	}
	if s.Database.Keys > 0 {
		b[0] |= sectionDatabase
		b = AppendUvarints(b, s.Database.Keys, s.Database.Expires)
	}
	if s.Leases.Count > 0 {
		b[0] |= sectionLeases
		b = s.Leases.append(b)
	}
	return b
}

// DecodeSection reads the record of the section whose system keys stand under slot.
func DecodeSection(slot uint16, b []byte) (*Section, error) {
	r := NewReader(b)
	v := r.U8()
	v, leases := v&^sectionLeases, v&sectionLeases != 0
	v, partitions := v&^sectionPartitions, v&sectionPartitions != 0
	v, numbered := v&^sectionDatabase, v&sectionDatabase != 0
	if v != sectionVersion && v != sectionVersionAgenda {
		return nil, fmt.Errorf("stream: section record has version %d: not known here", v)
	}
	s := &Section{Slot: slot, Keys: r.Uvarint(), Deadlines: readTimeIndex(&r), Cleanups: r.Uvarint()}
	if v == sectionVersionAgenda {
		s.Agenda = readTimeIndex(&r)
	}
	if partitions {
		s.Partitions = r.Uvarint()
	}
	if numbered {
		s.Database = KeyCount{Keys: r.Uvarint(), Expires: r.Uvarint()}
	}
	if leases {
		s.Leases = readTimeIndex(&r)
	}
	return s, r.Err("section record", nil)
}

func loadSection(r kv.Reader, slot uint16) (*Section, error) {
	v, ok, err := r.Get(kv.SystemKey(slot, kv.SystemSection))
	switch {
	case err != nil:
		return nil, fmt.Errorf("stream: read section record: %w", err)
	case !ok:
		return &Section{Slot: slot}, nil
	}
	return DecodeSection(slot, v)
}

// Home returns the slot under which the system keys of a name stand.
func (tx *Tx) Home(name []byte) uint16 { return kv.SectionSlot(tx.FirstSlot, kv.Slot(name)) }

// SectionOf returns the section of a name. Only a write may call it. After a change it calls ChangeSection.
func (tx *Tx) SectionOf(name []byte) (*Section, error) { return tx.Section(tx.Home(name)) }

// Section returns the section whose system keys stand under slot. A read gets a copy.
func (tx *Tx) Section(slot uint16) (*Section, error) {
	if tx.Store == nil {
		return loadSection(tx.KV, slot)
	}
	s := tx.Store.sections[slot]
	if s == nil {
		var err error
		if s, err = loadSection(tx.KV, slot); err != nil {
			return nil, err
		}
		tx.Store.sections[slot] = s
	}
	return s, nil
}

// EachSection calls f on the sections of the shard, in order, until f returns false or an error.
func (tx *Tx) EachSection(f func(*Section) (bool, error)) error {
	for slot := int(tx.FirstSlot); slot <= int(tx.LastSlot); slot = kv.NextSection(slot) {
		s, err := tx.Section(uint16(slot))
		if err != nil {
			return err
		}
		if more, err := f(s); err != nil || !more {
			return err
		}
	}
	return nil
}

// ChangeSection marks s, and the record of the shard, as changed.
func (tx *Tx) ChangeSection(s *Section) {
	tx.Store.Sys.Dirty = true
	if !s.dirty {
		s.dirty = true
		tx.Store.changedSections = append(tx.Store.changedSections, s)
	}
}

// flushSections writes the changed sections into b.
func (s *Store) flushSections(b kv.Batch) error {
	for _, sec := range s.changedSections {
		sec.dirty = false
		key := kv.SystemKey(sec.Slot, kv.SystemSection)
		var err error
		if sec.Keys == 0 && sec.Cleanups == 0 && sec.Leases.Count == 0 {
			err = b.Delete(key)
		} else {
			err = b.Set(key, sec.Encode())
		}
		if err != nil {
			return fmt.Errorf("stream: write a section record: %w", err)
		}
	}
	s.changedSections = slices.Delete(s.changedSections, 0, len(s.changedSections))
	return nil
}

// dropSections forgets the sections in memory.
func (s *Store) dropSections() {
	clear(s.sections)
	clear(s.changedSections)
	s.changedSections = s.changedSections[:0]
}

// MaxSections bounds the sections of a cluster, of which each shard may add one by beginning within another.
const MaxSections = 2 * kv.Slots / kv.SectionSlots

// printPartitions describes the count of the partitions in a shard or a section, if there are any.
func printPartitions(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" partitions=%d", n)
}
