package cold

import (
	"encoding/binary"
	"errors"
	"math"

	"millrace/internal/base/wire"
	"millrace/stream/streamid"
)

const (
	// SegmentBlocks is the greatest number of blocks in a segment that is uploaded for the first time.
	SegmentBlocks = 256
	// SegmentBytes is the size at which such a segment takes no further block.
	SegmentBytes = 64 << 20
	// MaxObjectLen bounds the name of an object, in bytes.
	MaxObjectLen = 200
)

// ErrFormat is the error for a record or a reply that cannot be decoded.
var ErrFormat = errors.New("cold: the bytes cannot be decoded")

// Row describes one block of a segment.
//
//	+------------------------+---------+---------+---------+-----+
//	| first, last: ms, seq   | count   | size    | plain   | sum |
//	| 4 uvarints             | uvarint | uvarint | uvarint | u32 |
//	+------------------------+---------+---------+---------+-----+
type Row struct {
	First, Last streamid.ID // of its entries
	Count       uint32      // of its entries, also those that were deleted since
	Size        uint32      // stored bytes
	Plain       uint32      // bytes without compression
	Sum         uint32      // CRC-32C of the stored bytes
}

func (w *Row) append(b []byte) []byte {
	b = w.Last.AppendShort(w.First.AppendShort(b))
	for _, n := range [...]uint32{w.Count, w.Size, w.Plain} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return binary.BigEndian.AppendUint32(b, w.Sum)
}

func readRow(r *wire.Reader) Row {
	w := Row{First: readID(r), Last: readID(r), Count: readU32(r), Size: readU32(r), Plain: readU32(r), Sum: r.U32()}
	r.Require(w.First.Compare(w.Last) <= 0 && 0 < w.Count && w.Count <= BlockEntries && w.Size > 0 && w.Plain > 0)
	return w
}

func readU32(r *wire.Reader) uint32 {
	n := r.Uvarint()
	r.Require(n <= math.MaxUint32)
	return uint32(n)
}

// Ref names a block in the bucket, and has all that is needed to fetch and verify it. It can be the key of a map.
type Ref struct {
	Object string // "CLUSTER/RANDOM"
	Offset uint32 // in the segment, before any encryption
	Row
}

// Append appends the object, the offset and the row of r.
func (r Ref) Append(b []byte) []byte {
	return r.append(binary.AppendUvarint(wire.AppendBytes(b, r.Object), uint64(r.Offset)))
}

// ReadRef reads what [Ref.Append] wrote.
func ReadRef(r *wire.Reader) Ref {
	return Ref{Object: readObject(r), Offset: readU32(r), Row: readRow(r)}
}

func readObject(r *wire.Reader) string {
	name := r.Bytes()
	r.Require(0 < len(name) && len(name) <= MaxObjectLen)
	return string(name)
}

// Segment is a record of the manifest. One without rows stands for an upload that is under way.
//
//	+---------+------------------+----------------+--------------+-------+---+
//	| version | object           | bornMS uvarint | rows uvarint | row 1 | … |
//	| u8 = 1  | n uvarint, n B   |                |              |       |   |
//	+---------+------------------+----------------+--------------+-------+---+
type Segment struct {
	Object string
	BornMS int64 // the shard's time at which its upload began
	Rows   []Row // in the order of their IDs, which is that of the blocks in the object
}

const segmentVersion = 1

// Append appends the record of s.
func (s *Segment) Append(b []byte) []byte {
	b = binary.AppendUvarint(wire.AppendBytes(append(b, segmentVersion), s.Object), uint64(s.BornMS))
	b = binary.AppendUvarint(b, uint64(len(s.Rows)))
	for i := range s.Rows {
		b = s.Rows[i].append(b)
	}
	return b
}

// DecodeSegment reads what [Segment.Append] wrote, or returns ErrFormat.
func DecodeSegment(b []byte) (Segment, error) {
	r := wire.Reader{Rest: b}
	r.Require(r.U8() == segmentVersion)
	s := Segment{Object: readObject(&r), BornMS: int64(r.Uvarint())}
	n := r.Uvarint()
	if r.Bad || n > SegmentBlocks {
		return Segment{}, ErrFormat
	}
	s.Rows = make([]Row, n)
	for i := range s.Rows {
		s.Rows[i] = readRow(&r)
		r.Require(i == 0 || s.Rows[i-1].Last.Compare(s.Rows[i].First) < 0)
	}
	if !r.Done() || s.Size() > math.MaxUint32 {
		return Segment{}, ErrFormat
	}
	return s, nil
}

// Size returns the bytes of the object, before any encryption.
func (s *Segment) Size() (n int64) {
	for i := range s.Rows {
		n += int64(s.Rows[i].Size)
	}
	return n
}

// Refs returns a reference to each block.
func (s *Segment) Refs() []Ref {
	refs, offset := make([]Ref, len(s.Rows)), uint32(0)
	for i, row := range s.Rows {
		refs[i] = Ref{Object: s.Object, Offset: offset, Row: row}
		offset += row.Size
	}
	return refs
}

// Garbage is an object that no stream uses any more.
type Garbage struct {
	Key    []byte // for [ForgetCommand]
	Object string
	// BornMS is the shard's time at which its upload began, and DiedMS its cut time when it became garbage.
	// So DiedMS is not before the moment of any backup that has the segment.
	BornMS, DiedMS int64
	Size           int64 // bytes before any encryption; zero if its upload was never committed
}
