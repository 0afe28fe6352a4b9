package keyspace

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/kv"
)

// System is the shard's own record, under kv.SystemKey(firstSlot, kv.SystemState).
//
//	 0         1      9          17
//	+---------+------+----------+-------------------------+----------------------------+
//	| version | keys | modified | chunkMaxEntries uvarint | chunkMaxBytes uvarint      |
//	| u8 = 3  | u64  | u64      | idmpSeconds uvarint     | idmpMaxSize uvarint        |
//	|         |      |          | expires uvarint         | dueMS uvarint              |
//	|         |      |          | cleanups uvarint        |                            |
//	| u8 = 4  | the same, and then: agenda: count uvarint, firstMS                     |
//	|         | uvarint | walk uvarint                                                 |
//	| u8 = 5  | the same as 4, and then: level u8                                      |
//	| u8 = 6  | the same as 5, and then: steps (steps.go)                              |
//	| + 64    | any of these, and then: partitions uvarint                             |
//	| + 32    | any of these, and nothing more: the shard has had tiering              |
//	| + 16    | any of these, and then: leases: count uvarint, firstMS                 |
//	|         | uvarint | popLeaseSeconds uvarint                                      |
//	| + 128   | any of these, and then: jumpedMS uvarint; from level 4 on              |
//	| + 8     | any of these, and then: reset (reset.go)                               |
//	+---------+------------------------------------------------------------------------+
type System struct {
	Keys      uint64 // number of keys
	Modified  uint64 // number of modifications ever; see Tx.Modify
	Deadlines TimeIndex
	Agenda    TimeIndex
	Leases    TimeIndex
	Walk      uint64 // the place from which on _DUE looks for streams with other rules of stream-policies, plus 1; zero: nowhere
	Cleanups  uint64 // number of groups that _CLEANUP has to look at
	Settings  Settings
	Level     uint8 // the highest feature level of the records so far; zero below level.LevelIsStored
	// Partitioned says that the shard has had a root or a partition. Until then no write needs a check of its keys.
	Partitioned bool
	Partitions  uint64 // number of the keys that are partitions, which clients do not see
	Tiered      bool   // whether a stream has ever asked for an upload; until then no call can need a cold block
	// CountsJumps says that a limit of a group has needed a steady clock. From then on, JumpedMS is the sum of all jumps of the shard's clock.
	// A reset is a jump back, so the sum may be negative.
	CountsJumps bool
	JumpedMS    int64
	Reset       TimeReset
	Steps       ClockSteps
	Dirty       bool // whether Flush has to write it
}

// Settings holds Redis's stream-* parameters, and pop-lease. They are part of the state, because they
// influence how commands change it.
type Settings struct {
	ChunkMaxEntries uint64 // stream-node-max-entries; zero: no limit
	ChunkMaxBytes   uint64 // stream-node-max-bytes; zero: no limit
	IdmpSeconds     uint64 // stream-idmp-duration, for new streams
	IdmpMaxSize     uint64 // stream-idmp-maxsize, for new streams
	PopLeaseSeconds uint64 // pop-lease; zero: pops take no lease
}

// defaultSettings holds Redis's defaults.
var defaultSettings = Settings{
	ChunkMaxEntries: DefaultChunkMaxEntries,
	ChunkMaxBytes:   DefaultChunkMaxBytes,
	IdmpSeconds:     100,
	IdmpMaxSize:     100,
	PopLeaseSeconds: defaultPopLeaseSec,
}

// The versions of the record. It has the second one only while a stream is on the agenda, or a walk is under way,
// the third one from feature level 3 on, and the fourth one if it has steps of the clock.
const (
	systemVersion       = 3
	systemVersionAgenda = 4
	systemVersionLevel  = 5
	systemVersionSteps  = 6
	// systemPartitioned is added to the version once the shard has had a root or a partition.
	systemPartitioned = 64
	systemTiered      = 32
	// systemLeases is added while the shard has leases, or pop-lease is not the default.
	systemLeases = 16
	systemJumps  = 128
	systemReset  = 8
)

// Encode returns the stored form of s.
func (s *System) Encode() []byte {
	version := byte(systemVersion)
	switch {
	case s.Steps.n > 0:
		version = systemVersionSteps
	case s.Level > 0:
		version = systemVersionLevel
	case s.Agenda.Count > 0 || s.Walk > 0:
		version = systemVersionAgenda
	}
	b := binary.BigEndian.AppendUint64([]byte{version}, s.Keys)
	b = binary.BigEndian.AppendUint64(b, s.Modified)
	for _, v := range [...]uint64{s.Settings.ChunkMaxEntries, s.Settings.ChunkMaxBytes, s.Settings.IdmpSeconds, s.Settings.IdmpMaxSize} {
		b = binary.AppendUvarint(b, v)
	}
	b = binary.AppendUvarint(s.Deadlines.append(b), s.Cleanups)
	if version >= systemVersionAgenda {
		b = binary.AppendUvarint(s.Agenda.append(b), s.Walk)
	}
	if version >= systemVersionLevel {
		b = append(b, s.Level)
	}
	if version >= systemVersionSteps {
		b = s.Steps.append(b)
	}
	if s.Tiered {
		b[0] |= systemTiered
	}
	if s.Partitioned {
		b[0] |= systemPartitioned
		b = binary.AppendUvarint(b, s.Partitions)
	}
	if s.Leases.Count > 0 || s.Settings.PopLeaseSeconds != defaultPopLeaseSec {
		b[0] |= systemLeases
		b = binary.AppendUvarint(s.Leases.append(b), s.Settings.PopLeaseSeconds)
	}
	if s.CountsJumps {
		b[0] |= systemJumps
		b = binary.AppendUvarint(b, uint64(s.JumpedMS))
	}
	if s.Reset.PeakMS != 0 {
		b[0] |= systemReset
		b = s.Reset.append(b)
	}
	return b
}

func decodeSystem(b []byte) (*System, error) {
	r := NewReader(b)
	v := r.U8()
	v, jumps := v&^systemJumps, v&systemJumps != 0
	v, reset := v&^systemReset, v&systemReset != 0
	v, leases := v&^systemLeases, v&systemLeases != 0
	v, partitioned, tiered := v&^(systemPartitioned|systemTiered), v&systemPartitioned != 0, v&systemTiered != 0
	if v < systemVersion || v > systemVersionSteps {
		return nil, fmt.Errorf("stream: system record has version %d: not known here", v)
	}
	s := &System{Keys: r.U64(), Modified: r.U64(), Tiered: tiered}
	for _, v := range [...]*uint64{&s.Settings.ChunkMaxEntries, &s.Settings.ChunkMaxBytes, &s.Settings.IdmpSeconds, &s.Settings.IdmpMaxSize} {
		*v = r.Uvarint()
	}
	s.Deadlines, s.Cleanups = readTimeIndex(&r), r.Uvarint()
	if v >= systemVersionAgenda {
		s.Agenda, s.Walk = readTimeIndex(&r), r.Uvarint()
	}
	if v >= systemVersionLevel {
		s.Level = r.U8()
	}
	if v >= systemVersionSteps {
		s.Steps = readClockSteps(&r)
	}
	if partitioned {
		s.Partitioned, s.Partitions = true, r.Uvarint()
	}
	if s.Settings.PopLeaseSeconds = defaultPopLeaseSec; leases {
		s.Leases, s.Settings.PopLeaseSeconds = readTimeIndex(&r), r.Uvarint()
	}
	if jumps {
		s.CountsJumps, s.JumpedMS = true, int64(r.Uvarint())
	}
	if reset {
		s.Reset = readTimeReset(&r)
	}
	return s, r.Err("system record", nil)
}

// LoadSystem reads the record of a shard. It returns that of a new shard if there is none.
func LoadSystem(r kv.Reader, firstSlot uint16) (*System, error) {
	v, ok, err := r.Get(kv.SystemKey(firstSlot, kv.SystemState))
	if err != nil {
		return nil, fmt.Errorf("stream: read system record: %w", err)
	}
	if !ok {
		return &System{Settings: defaultSettings}, nil
	}
	return decodeSystem(v)
}

// Settings returns the parameters in force. Only a write may call it.
func (tx *Tx) Settings() *Settings { return &tx.Store.Sys.Settings }

// System returns the shard's own record. A write may change it.
func (tx *Tx) System() (*System, error) {
	if tx.Store != nil && tx.Store.Sys != nil { // a read may use the caches of a Store that is not loaded
		return tx.Store.Sys, nil
	}
	return LoadSystem(tx.KV, tx.FirstSlot)
}

// printWalk describes a walk that is under way.
func (s *System) printWalk() string {
	if s.Walk == 0 {
		return ""
	}
	return fmt.Sprintf(" walk=%d", s.Walk)
}

// printJumps describes the jumps of the clock, if there were any.
func (s *System) printJumps() string {
	if s.JumpedMS == 0 {
		return ""
	}
	return fmt.Sprintf(" jumpedMS=%d", s.JumpedMS)
}

// Count sets the counts of s to the sums over the sections of the slots first to last.
func (s *System) Count(r kv.Reader, first, last uint16) error {
	s.clearCounts()
	for slot := int(first); slot <= int(last); slot = kv.NextSection(slot) {
		sec, err := loadSection(r, uint16(slot))
		if err != nil {
			return err
		}
		s.Keys += sec.Keys
		s.Partitions += sec.Partitions
		s.Deadlines.Merge(&sec.Deadlines)
		s.Agenda.Merge(&sec.Agenda)
		s.Leases.Merge(&sec.Leases)
		s.Cleanups += sec.Cleanups
	}
	return nil
}

const (
	DefaultChunkMaxEntries = 100
	DefaultChunkMaxBytes   = 4096
)

const (
	defaultPopLeaseSec = 30
)

// clearCounts makes s the record of a shard without keys.
func (s *System) clearCounts() {
	s.Keys, s.Partitions, s.Cleanups = 0, 0, 0
	s.Deadlines, s.Agenda, s.Leases = TimeIndex{}, TimeIndex{}, TimeIndex{}
}
