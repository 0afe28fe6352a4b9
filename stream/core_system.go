package stream

import (
	"encoding/binary"
	"fmt"
	"millrace/kv"
)

// system is the shard's own record, under kv.SystemKey(firstSlot, kv.SystemState).
//
//	 0         1      9          17
//	+---------+------+----------+-------------------------+----------------------------+
//	| version | keys | modified | chunkMaxEntries uvarint | chunkMaxBytes uvarint      |
//	| u8 = 3  | u64  | u64      | idmpSeconds uvarint     | idmpMaxSize uvarint        |
//	|         |      |          | expires uvarint         | dueMS uvarint              |
//	|         |      |          | cleanups uvarint        |                            |
//	| u8 = 4  | the same, and then: agenda (core_timeindex.go): count uvarint, firstMS |
//	|         | uvarint | walk uvarint                                                 |
//	| u8 = 5  | the same as 4, and then: level u8                                      |
//	| + 64    | any of these, and then: partitions uvarint                             |
//	| + 32    | any of these, and nothing more: the shard has had tiering              |
//	| + 16    | any of these, and then: leases (pop_lease.go): count uvarint, firstMS  |
//	|         | uvarint | popLeaseSeconds uvarint                                      |
//	+---------+------------------------------------------------------------------------+
type system struct {
	keys      uint64 // number of names
	modified  uint64 // number of modifications ever; see Tx.modified
	deadlines timetable
	agenda    timetable
	leases    timetable
	walk      uint64 // the place from which on _DUE looks for streams with other rules of stream-policies, plus 1; zero: nowhere
	cleanups  uint64 // number of groups that _CLEANUP has to look at
	settings  settings
	level     uint8 // the highest feature level of the records so far; zero below level.Three
	// partitioned says that the shard has had a root or a partition. Until then no write needs a check of its keys.
	partitioned bool
	partitions  uint64 // number of the names that are partitions, which clients do not see
	tiered      bool   // whether a stream has ever asked for an upload; until then no call can need a cold block
	dirty       bool   // whether Flush has to write it
}

// settings holds Redis's stream-* parameters, and pop-lease. They are part of the state, because they
// influence how commands change it.
type settings struct {
	chunkMaxEntries uint64 // stream-node-max-entries; zero: no limit
	chunkMaxBytes   uint64 // stream-node-max-bytes; zero: no limit
	idmpSeconds     uint64 // stream-idmp-duration, for new streams
	idmpMaxSize     uint64 // stream-idmp-maxsize, for new streams
	popLeaseSeconds uint64 // pop-lease; zero: pops take no lease
}

// defaultSettings holds Redis's defaults.
var defaultSettings = settings{
	chunkMaxEntries: defaultChunkMaxEntries,
	chunkMaxBytes:   defaultChunkMaxBytes,
	idmpSeconds:     100,
	idmpMaxSize:     100,
	popLeaseSeconds: defaultPopLeaseSec,
}

// The versions of the record. It has the second one only while a stream is on the agenda, or a walk is under way,
// and the third one from feature level 3 on.
const (
	systemVersion       = 3
	systemVersionAgenda = 4
	systemVersionLevel  = 5
	// systemPartitioned is added to the version once the shard has had a root or a partition.
	systemPartitioned = 64
	systemTiered      = 32
	// systemLeases is added while the shard has leases, or pop-lease is not the default.
	systemLeases = 16
)

func (s *system) encode() []byte {
	version := byte(systemVersion)
	switch {
	case s.level > 0:
		version = systemVersionLevel
	case s.agenda.count > 0 || s.walk > 0:
		version = systemVersionAgenda
	}
	b := binary.BigEndian.AppendUint64([]byte{version}, s.keys)
	b = binary.BigEndian.AppendUint64(b, s.modified)
	for _, v := range [...]uint64{s.settings.chunkMaxEntries, s.settings.chunkMaxBytes, s.settings.idmpSeconds, s.settings.idmpMaxSize} {
		b = binary.AppendUvarint(b, v)
	}
	b = binary.AppendUvarint(s.deadlines.append(b), s.cleanups)
	if version >= systemVersionAgenda {
		b = binary.AppendUvarint(s.agenda.append(b), s.walk)
	}
	if version >= systemVersionLevel {
		b = append(b, s.level)
	}
	if s.tiered {
		b[0] |= systemTiered
	}
	if s.partitioned {
		b[0] |= systemPartitioned
		b = binary.AppendUvarint(b, s.partitions)
	}
	if s.leases.count > 0 || s.settings.popLeaseSeconds != defaultPopLeaseSec {
		b[0] |= systemLeases
		b = binary.AppendUvarint(s.leases.append(b), s.settings.popLeaseSeconds)
	}
	return b
}

func decodeSystem(b []byte) (*system, error) {
	r := readRecord(b)
	v := r.U8()
	v, leases := v&^systemLeases, v&systemLeases != 0
	v, partitioned, tiered := v&^(systemPartitioned|systemTiered), v&systemPartitioned != 0, v&systemTiered != 0
	if v < systemVersion || v > systemVersionLevel {
		return nil, fmt.Errorf("stream: system record has version %d: not known here", v)
	}
	s := &system{keys: r.U64(), modified: r.U64(), tiered: tiered}
	for _, v := range [...]*uint64{&s.settings.chunkMaxEntries, &s.settings.chunkMaxBytes, &s.settings.idmpSeconds, &s.settings.idmpMaxSize} {
		*v = r.Uvarint()
	}
	s.deadlines, s.cleanups = readTimetable(&r), r.Uvarint()
	if v >= systemVersionAgenda {
		s.agenda, s.walk = readTimetable(&r), r.Uvarint()
	}
	if v >= systemVersionLevel {
		s.level = r.U8()
	}
	if partitioned {
		s.partitioned, s.partitions = true, r.Uvarint()
	}
	if s.settings.popLeaseSeconds = defaultPopLeaseSec; leases {
		s.leases, s.settings.popLeaseSeconds = readTimetable(&r), r.Uvarint()
	}
	return s, r.err("system record", nil)
}

func loadSystem(r kv.Reader, firstSlot uint16) (*system, error) {
	v, ok, err := r.Get(kv.SystemKey(firstSlot, kv.SystemState))
	if err != nil {
		return nil, fmt.Errorf("stream: read system record: %w", err)
	}
	if !ok {
		return &system{settings: defaultSettings}, nil
	}
	return decodeSystem(v)
}

// settings returns the parameters in force. Only a write may call it.
func (tx *Tx) settings() *settings { return &tx.state.sys.settings }

// system returns the shard's own record. A write may change it.
func (tx *Tx) system() (*system, error) {
	if tx.state != nil {
		return tx.state.sys, nil
	}
	return loadSystem(tx.kv, tx.firstSlot)
}

// printWalk describes a walk that is under way.
func (s *system) printWalk() string {
	if s.walk == 0 {
		return ""
	}
	return fmt.Sprintf(" walk=%d", s.walk)
}
