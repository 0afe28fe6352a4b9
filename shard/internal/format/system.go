package format

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/kv"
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
// The shard's ID is there because a shard that was split leaves its slots to others; see shard/end.go.
const (
	appliedVersion = 2
	appliedLen     = 29
)

// Position is the place of a state in its shard's log.
type Position struct {
	Index, Term uint64
	ClockMS     int64
	Shard       uint32
}

// Encode returns the value of the system key.
func (p Position) Encode() []byte {
	b := append(make([]byte, 0, appliedLen), appliedVersion)
	b = binary.BigEndian.AppendUint64(b, p.Index)
	b = binary.BigEndian.AppendUint64(b, p.Term)
	b = binary.BigEndian.AppendUint64(b, uint64(p.ClockMS))
	return binary.BigEndian.AppendUint32(b, p.Shard)
}

// DecodePosition reads the value of the system key. The error wraps disk.ErrCorrupt.
func DecodePosition(b []byte) (Position, error) {
	r := wire.Reader{Rest: b}
	r.Require(r.U8() == appliedVersion)
	p := Position{Index: r.U64(), Term: r.U64(), ClockMS: int64(r.U64()), Shard: r.U32()}
	if !r.Done() {
		return Position{}, fmt.Errorf("applied index: %d bytes %x: %w", len(b), b, disk.ErrCorrupt)
	}
	return p, nil
}

func isPositionKey(key []byte) bool {
	return len(key) >= 2 && bytes.Equal(key, kv.SystemKey(binary.BigEndian.Uint16(key), kv.SystemApplied))
}

// PrintSystem describes the key of a Position and its value. ok is false for every other key.
func PrintSystem(key, value []byte) (text string, ok bool) {
	if !isPositionKey(key) {
		return "", false
	}
	p, err := DecodePosition(value)
	if err != nil {
		return fmt.Sprintf("applied slot=%d: %v", binary.BigEndian.Uint16(key), err), true
	}
	return fmt.Sprintf("applied slot=%d index=%d term=%d clock=%d", binary.BigEndian.Uint16(key), p.Index, p.Term, p.ClockMS), true
}

// CheckSystem returns why the value under the key of a Position cannot be decoded, or nil. ok is false for every other key.
func CheckSystem(key, value []byte) (ok bool, err error) {
	if ok = isPositionKey(key); ok {
		_, err = DecodePosition(value)
	}
	return ok, err
}

// End is the end of the log of a shard that was split.
type End struct {
	Index uint64 `json:"index"` // of the last record
	Term  uint64 `json:"term"`
	At    uint16 `json:"at"`   // the first slot of the right child shard
	Heir  uint32 `json:"heir"` // the left child shard; the right one is Heir + 1
}

// The bytes of an End are the value of the system key with the tag kv.SystemEnd. The database of the Raft log has a copy.
//
//	 0         1       5       13     21     23
//	+---------+-------+-------+------+------+------+
//	| version | shard | index | term | at   | heir |
//	| u8 = 1  | u32   | u64   | u64  | u16  | u32  |
//	+---------+-------+-------+------+------+------+
const endVersion = 1

// ErrForeignState says that another shard's state is in the slots of a replica.
var ErrForeignState = errors.New("another shard has the slots on this node")

// EncodeEnd returns the bytes of the end of a shard.
func EncodeEnd(shard uint32, e *End) []byte {
	b := binary.BigEndian.AppendUint32([]byte{endVersion}, shard)
	b = binary.BigEndian.AppendUint64(b, e.Index)
	b = binary.BigEndian.AppendUint64(b, e.Term)
	b = binary.BigEndian.AppendUint16(b, e.At)
	return binary.BigEndian.AppendUint32(b, e.Heir)
}

// DecodeEnd returns the end of a shard, or ErrForeignState if b is anything else.
func DecodeEnd(shard uint32, b []byte) (*End, error) {
	r := wire.Reader{Rest: b}
	r.Require(r.U8() == endVersion && r.U32() == shard)
	e := &End{Index: r.U64(), Term: r.U64(), At: r.U16(), Heir: r.U32()}
	if !r.Done() {
		return nil, fmt.Errorf("shard %d: %x is not the end of its log: %w", shard, b, ErrForeignState)
	}
	return e, nil
}
