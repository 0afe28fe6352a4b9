package format

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
)

// A snapshot travels from one replica to another as a header and then files. The files
// are Pebble tables, which hold all keys of the shard, in order.
//
//	 0        4        5       9       11     13        21     29        37
//	+--------+--------+-------+-------+------+---------+------+---------+--------+---------+-------+---------+
//	| magic  | level  | shard | first | last | applied | term | clockMS | nfiles | files … | crc32 | content |
//	| "MRSN" | u8     | u32   | slot  | slot | u64     | u64  | i64     | u32    |         | u32   | …       |
//	+--------+--------+-------+-------+------+---------+------+---------+--------+---------+-------+---------+
//
//	a file:  size u64 | SHA-256, 32 B
//
// level is the feature level that was active when the snapshot was made. It says how the rest is read.
// crc32 is Castagnoli's, over everything before it. applied, term and clockMS are the
// state's position. A header without files begins a streamed snapshot; see snapshot_stream.go.
const (
	snapMagic   = "MRSN"
	snapFileLen = 8 + sha256.Size
	// SnapshotFixedLen is the length of a header up to its list of files.
	SnapshotFixedLen = 41
	// MaxSnapshotFiles bounds the memory that a header can make a receiver allocate.
	MaxSnapshotFiles = 1 << 16
)

// ErrSnapshot is returned for a snapshot that is damaged, cut short, of another shard,
// or of a format this version does not know.
var ErrSnapshot = errors.New("shard: bad snapshot")

// SnapshotFile describes one table of a snapshot.
type SnapshotFile struct {
	Size uint64 // bytes
	Sum  [sha256.Size]byte
}

// SnapshotHeader is the start of a snapshot.
type SnapshotHeader struct {
	Level               uint8 // 0 is written as 1
	Shard               uint32
	FirstSlot, LastSlot uint16
	Applied             Position
	Files               []SnapshotFile
}

// Len returns the length of the encoded header.
func (h *SnapshotHeader) Len() int { return SnapshotFixedLen + len(h.Files)*snapFileLen + 4 }

// ContentBytes returns the size of all files.
func (h *SnapshotHeader) ContentBytes() int64 {
	var n int64
	for _, f := range h.Files {
		n += int64(f.Size)
	}
	return n
}

// Encode returns the bytes of the header.
func (h *SnapshotHeader) Encode() []byte {
	b := append(make([]byte, 0, h.Len()), snapMagic...)
	b = append(b, max(h.Level, 1))
	b = binary.BigEndian.AppendUint32(b, h.Shard)
	b = binary.BigEndian.AppendUint16(b, h.FirstSlot)
	b = binary.BigEndian.AppendUint16(b, h.LastSlot)
	b = binary.BigEndian.AppendUint64(b, h.Applied.Index)
	b = binary.BigEndian.AppendUint64(b, h.Applied.Term)
	b = binary.BigEndian.AppendUint64(b, uint64(h.Applied.ClockMS))
	b = binary.BigEndian.AppendUint32(b, uint32(len(h.Files)))
	for _, f := range h.Files {
		b = binary.BigEndian.AppendUint64(b, f.Size)
		b = append(b, f.Sum[:]...)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// SnapshotHeaderLen returns the length of the header that starts with b, or 0 when b is too
// short to tell.
func SnapshotHeaderLen(b []byte) (int, error) {
	if len(b) < SnapshotFixedLen {
		return 0, nil
	}
	if string(b[:4]) != snapMagic {
		return 0, fmt.Errorf("%w: it begins with %x", ErrSnapshot, b[:4])
	}
	if err := level.Readable(b[4]); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	n := binary.BigEndian.Uint32(b[37:])
	if n > MaxSnapshotFiles {
		return 0, fmt.Errorf("%w: %d files", ErrSnapshot, n)
	}
	return SnapshotFixedLen + int(n)*snapFileLen + 4, nil
}

// DecodeSnapshotHeader reads a header of exactly the length SnapshotHeaderLen tells.
func DecodeSnapshotHeader(b []byte) (SnapshotHeader, error) {
	n, err := SnapshotHeaderLen(b)
	if err != nil {
		return SnapshotHeader{}, err
	}
	if n != len(b) || n == 0 {
		return SnapshotHeader{}, fmt.Errorf("%w: header of %d bytes", ErrSnapshot, len(b))
	}
	end := len(b) - 4
	if crc32.Checksum(b[:end], crc32.MakeTable(crc32.Castagnoli)) != binary.BigEndian.Uint32(b[end:]) {
		return SnapshotHeader{}, fmt.Errorf("%w: checksum of its header", ErrSnapshot)
	}
	r := wire.Reader{Rest: b[len(snapMagic):end]}
	h := SnapshotHeader{Level: r.U8(), Shard: r.U32(), FirstSlot: r.U16(), LastSlot: r.U16()}
	h.Applied = Position{Index: r.U64(), Term: r.U64(), ClockMS: int64(r.U64()), Shard: h.Shard}
	var total uint64
	for range r.U32() {
		f := SnapshotFile{Size: r.U64()}
		copy(f.Sum[:], r.Take(sha256.Size))
		if f.Size == 0 || f.Size > math.MaxInt64-total {
			return SnapshotHeader{}, fmt.Errorf("%w: file of %d bytes", ErrSnapshot, f.Size)
		}
		total += f.Size
		h.Files = append(h.Files, f)
	}
	return h, nil
}

// String describes h on one line, for logs and errors.
func (h *SnapshotHeader) String() string {
	return fmt.Sprintf("shard=%d slots=%d-%d applied=%d term=%d clock=%d files=%d bytes=%d",
		h.Shard, h.FirstSlot, h.LastSlot, h.Applied.Index, h.Applied.Term, h.Applied.ClockMS, len(h.Files), h.ContentBytes())
}
