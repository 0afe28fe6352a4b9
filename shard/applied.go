package shard

import (
	"encoding/binary"
	"fmt"

	"millrace/raftlog/disk"
)

// A shard's state holds its own position, under kv.SystemKey(first slot, 'a'): the last
// record of the log that was applied, and the shard's clock. The position is written in
// the same batch as the effects, so it is right after any crash.
//
//	 0         1       9      17        25
//	+---------+-------+------+---------+-------+
//	| version | index | term | clockMS | shard |
//	| u8 = 2  | u64   | u64  | i64     | u32   |
//	+---------+-------+------+---------+-------+
//
// The shard's ID is there because a shard that was split leaves its slots to others; see end.go.
const (
	appliedVersion = 2
	appliedLen     = 29
)

type applied struct {
	index, term uint64
	clockMS     int64
	shard       uint32
}

func (a applied) encode() []byte {
	b := append(make([]byte, 0, appliedLen), appliedVersion)
	b = binary.BigEndian.AppendUint64(b, a.index)
	b = binary.BigEndian.AppendUint64(b, a.term)
	b = binary.BigEndian.AppendUint64(b, uint64(a.clockMS))
	return binary.BigEndian.AppendUint32(b, a.shard)
}

func decodeApplied(b []byte) (applied, error) {
	if len(b) != appliedLen || b[0] != appliedVersion {
		return applied{}, fmt.Errorf("applied index: %d bytes %x: %w", len(b), b, disk.ErrCorrupt)
	}
	return applied{
		index:   binary.BigEndian.Uint64(b[1:]),
		term:    binary.BigEndian.Uint64(b[9:]),
		clockMS: int64(binary.BigEndian.Uint64(b[17:])),
		shard:   binary.BigEndian.Uint32(b[25:]),
	}, nil
}
