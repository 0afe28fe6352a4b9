package stream

import (
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/kv"
)

// A section is a run of kv.SectionSlots slots. It counts its own names and keeps their timetables, under
// the first of its slots that belongs to the shard. So a shard is split between two sections by a few
// additions, however many names it has; see core_split.go. The record is the value of the system key with the
// tag kv.SystemSection:
//
//	+---------+---------------+-----------------+---------------+----------------------+
//	| version | names uvarint | expires uvarint | dueMS uvarint | cleanups uvarint     |
//	| u8 = 1  |               |                 |               |                      |
//	+---------+---------------+-----------------+---------------+----------------------+
//	| u8 = 2  | the same, and then: agenda (core_timeindex.go): count uvarint, firstMS |
//	+---------+------------------------------------------------------------------------+
//	| + 64    | any of these, and then: partitions uvarint                             |
//	+---------+------------------------------------------------------------------------+
//	| + 32    | any of these, and then, of its numbered database: names, expires       |
//	+---------+------------------------------------------------------------------------+
//	| + 16    | any of these, and then: leases (pop_lease.go): count uvarint, firstMS  |
//	+---------+------------------------------------------------------------------------+
//
// An empty section has no record.
type section struct {
	slot       uint16 // under which its system keys stand
	names      uint64
	partitions uint64   // of these names
	database   KeyCount // those of these names that are in a numbered database
	deadlines  timetable
	agenda     timetable
	leases     timetable
	cleanups   uint64 // groups that _CLEANUP has to look at
	dirty      bool   // whether Flush has to write it
}

// The versions of the record of a section. It has the second one only while a stream is on the agenda.
const (
	sectionVersion       = 1
	sectionVersionAgenda = 2
	// sectionPartitions is added to the version while the section has partitions.
	sectionPartitions = 64
	// sectionDatabase is added while the section has names of a numbered database.
	sectionDatabase = 32
	// sectionLeases is added while it has leases.
	sectionLeases = 16
)

func (s *section) encode() []byte {
	version := byte(sectionVersion)
	if s.agenda.count > 0 {
		version = sectionVersionAgenda
	}
	b := s.deadlines.append(binary.AppendUvarint([]byte{version}, s.names))
	b = binary.AppendUvarint(b, s.cleanups)
	if s.agenda.count > 0 {
		b = s.agenda.append(b)
	}
	if s.partitions > 0 {
		b[0] |= sectionPartitions
		b = binary.AppendUvarint(b, s.partitions)
	}
	if s.database.Keys > 0 {
		b[0] |= sectionDatabase
		b = appendUvarints(b, s.database.Keys, s.database.Expires)
	}
	if s.leases.count > 0 {
		b[0] |= sectionLeases
		b = s.leases.append(b)
	}
	return b
}

// decodeSection reads the record of the section whose system keys stand under slot.
func decodeSection(slot uint16, b []byte) (*section, error) {
	r := readRecord(b)
	v := r.U8()
	v, leases := v&^sectionLeases, v&sectionLeases != 0
	v, partitions := v&^sectionPartitions, v&sectionPartitions != 0
	v, numbered := v&^sectionDatabase, v&sectionDatabase != 0
	if v != sectionVersion && v != sectionVersionAgenda {
		return nil, fmt.Errorf("stream: section record has version %d: not known here", v)
	}
	s := &section{slot: slot, names: r.Uvarint(), deadlines: readTimetable(&r), cleanups: r.Uvarint()}
	if v == sectionVersionAgenda {
		s.agenda = readTimetable(&r)
	}
	if partitions {
		s.partitions = r.Uvarint()
	}
	if numbered {
		s.database = KeyCount{Keys: r.Uvarint(), Expires: r.Uvarint()}
	}
	if leases {
		s.leases = readTimetable(&r)
	}
	return s, r.err("section record", nil)
}

func loadSection(r kv.Reader, slot uint16) (*section, error) {
	v, ok, err := r.Get(kv.SystemKey(slot, kv.SystemSection))
	switch {
	case err != nil:
		return nil, fmt.Errorf("stream: read section record: %w", err)
	case !ok:
		return &section{slot: slot}, nil
	}
	return decodeSection(slot, v)
}

// home returns the slot under which the system keys of a name stand.
func (tx *Tx) home(name []byte) uint16 { return kv.SectionSlot(tx.firstSlot, kv.Slot(name)) }

// sectionOf returns the section of a name. Only a write may call it. After a change it calls change.
func (tx *Tx) sectionOf(name []byte) (*section, error) { return tx.section(tx.home(name)) }

// section returns the section whose system keys stand under slot.
func (tx *Tx) section(slot uint16) (*section, error) {
	s := tx.state.sections[slot]
	if s == nil {
		var err error
		if s, err = loadSection(tx.kv, slot); err != nil {
			return nil, err
		}
		tx.state.sections[slot] = s
	}
	return s, nil
}

// eachSection calls f on the sections of the shard, in order, until f returns false or an error.
func (tx *Tx) eachSection(f func(*section) (bool, error)) error {
	for slot := int(tx.firstSlot); slot <= int(tx.lastSlot); slot = kv.NextSection(slot) {
		s, err := tx.section(uint16(slot))
		if err != nil {
			return err
		}
		if more, err := f(s); err != nil || !more {
			return err
		}
	}
	return nil
}

// changeSection marks s, and the record of the shard, as changed.
func (tx *Tx) changeSection(s *section) {
	tx.state.sys.dirty = true
	if !s.dirty {
		s.dirty = true
		tx.state.changedSections = append(tx.state.changedSections, s)
	}
}

// flushSections writes the changed sections into b.
func (s *State) flushSections(b kv.Batch) error {
	for _, sec := range s.changedSections {
		sec.dirty = false
		key := kv.SystemKey(sec.slot, kv.SystemSection)
		var err error
		if sec.names == 0 && sec.cleanups == 0 && sec.leases.count == 0 {
			err = b.Delete(key)
		} else {
			err = b.Set(key, sec.encode())
		}
		if err != nil {
			return fmt.Errorf("stream: write a section record: %w", err)
		}
	}
	s.changedSections = slices.Delete(s.changedSections, 0, len(s.changedSections))
	return nil
}

// dropSections forgets the sections in memory.
func (s *State) dropSections() {
	clear(s.sections)
	clear(s.changedSections)
	s.changedSections = s.changedSections[:0]
}
