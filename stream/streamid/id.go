package streamid

import (
	"encoding/binary"
	"errors"
	"math"
	"strconv"
)

// ID identifies an entry of a stream: milliseconds since the Unix epoch, and a sequence
// number within the millisecond.
type ID struct {
	MS, Seq uint64
}

// Max is the greatest ID; no entry can follow it.
var Max = ID{math.MaxUint64, math.MaxUint64}

// ErrSpace means that no ID follows, because the greatest ID is already in use.
var ErrSpace = errors.New("stream: no ID follows the greatest one")

// Size is the size of an ID in a key or record: two big-endian u64.
const Size = 16

// Less reports whether a is before b.
func (a ID) Less(b ID) bool { return a.MS < b.MS || a.MS == b.MS && a.Seq < b.Seq }

// Compare returns -1, 0 or 1 as a is before, equal to or after b.
func (a ID) Compare(b ID) int {
	switch {
	case a == b:
		return 0
	case a.Less(b):
		return -1
	}
	return 1
}

// Lesser returns the earlier of two IDs.
func Lesser(a, b ID) ID {
	if b.Less(a) {
		return b
	}
	return a
}

// Greater returns the later of two IDs.
func Greater(a, b ID) ID {
	if a.Less(b) {
		return b
	}
	return a
}

// IsZero reports whether a is 0-0.
func (a ID) IsZero() bool { return a == ID{} }

// Succ returns the ID right after a, or ErrSpace for Max.
func (a ID) Succ() (ID, error) {
	if a.Seq < math.MaxUint64 {
		return ID{a.MS, a.Seq + 1}, nil
	}
	if a.MS < math.MaxUint64 {
		return ID{a.MS + 1, 0}, nil
	}
	return ID{}, ErrSpace
}

// Following returns the ID after id, or Max if there is none.
func Following(id ID) ID {
	if next, err := id.Succ(); err == nil {
		return next
	}
	return Max
}

// Pred returns the ID right before a, or ErrSpace for 0-0.
func (a ID) Pred() (ID, error) {
	if a.Seq > 0 {
		return ID{a.MS, a.Seq - 1}, nil
	}
	if a.MS > 0 {
		return ID{a.MS - 1, math.MaxUint64}, nil
	}
	return ID{}, ErrSpace
}

// PositionBefore returns the position of a group that delivers the entry id next. Many clients read both halves of an ID as
// signed numbers, so the position before 7-0 is 6-9223372036854775807.
func PositionBefore(id ID) ID {
	before, _ := id.Pred() // no entry has the ID 0-0
	if id.Seq == 0 {
		before.Seq = min(before.Seq, math.MaxInt64)
	}
	return before
}

// Next returns the ID of an entry added at nowMS, in milliseconds since the Unix
// epoch, to a stream whose greatest ID is a. The result is above a even when the
// clock went back. Next returns ErrSpace when a is Max.
// The rule is Redis's: streamNextID in redis src/t_stream.c.
func (a ID) Next(nowMS uint64) (ID, error) {
	if nowMS > a.MS {
		return ID{nowMS, 0}, nil
	}
	return a.Succ()
}

// Append appends "ms-seq" to dst.
func (a ID) Append(dst []byte) []byte {
	dst = strconv.AppendUint(dst, a.MS, 10)
	dst = append(dst, '-')
	return strconv.AppendUint(dst, a.Seq, 10)
}

// String returns "ms-seq".
func (a ID) String() string { return string(a.Append(make([]byte, 0, 41))) }

// AppendBytes appends the 16 bytes of a, whose byte order is ID order.
func (a ID) AppendBytes(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, a.MS)
	return binary.BigEndian.AppendUint64(dst, a.Seq)
}

// AppendShort appends a as two uvarints, which take 7 bytes for an entry of today. protocol.ReadShortID reads them.
func (a ID) AppendShort(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, a.MS), a.Seq)
}

// FromBytes reads the ID that AppendBytes wrote. b must have at least Size bytes.
func FromBytes(b []byte) ID {
	return ID{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
}
