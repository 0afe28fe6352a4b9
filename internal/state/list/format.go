package list

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/base/wire"
	"millrace/internal/state/keyspace"
)

// A list has one record for each element. The rest of its key is a position, whose sign bit is flipped so that
// byte order is list order. The first element of a new list is at 0, and pushes go on from there in both directions.
//
//	key                   value
//	+--------------+      +---------+----------+-----------+----------------+---------+
//	| position u64 |      | version | left gap | right gap | length uvarint | element |
//	|              |      | u8 = 1  | uvarint  | uvarint   |                |         |
//	+--------------+      +---------+----------+-----------+----------------+---------+
//
// LREM moves no element, so it leaves a gap. Both neighbours note the width of the gap, and a walk seeks across it
// instead of stepping over its tombstones. For example, after RPUSH k a b c d, LREM k 1 b and LREM k 1 c:
//
//	position   0          1    2    3
//	gaps       0 2 "a"              2 0 "d"

const (
	kindListElement = 'E'
)

// End is an end of a list, or the direction towards that end.
type End uint8

const (
	Left End = iota
	Right
)

func (end End) opposite() End { return 1 - end }

// from returns the position that is n places nearer to the end than position.
func (end End) from(position, n int64) int64 {
	if end == Left {
		return position - n
	}
	return position + n
}

// listHead is the part of a head that a list has beside Length. Each array is indexed by a End.
//
//	+----------------------------------------------------+
//	| ends, outer, gapped: left and right, each a varint |
//	+----------------------------------------------------+
type listHead struct {
	// ends are the positions of the first and the last element.
	ends [2]int64
	// outer are the gaps that these two elements note on their outer sides, because a pop does not rewrite the
	// next element. A push leaves the same gap again, so it need not rewrite that element either.
	outer [2]int64
	// gapped are the positions of two elements that have all gaps between them. Outside of them, an index is a
	// subtraction. Both are zero in a list without gaps.
	gapped [2]int64
}

func (l *listHead) append(b []byte) []byte {
	for _, pair := range [...][2]int64{l.ends, l.outer, l.gapped} {
		b = binary.AppendVarint(binary.AppendVarint(b, pair[Left]), pair[Right])
	}
	return b
}

func readListHead(r *keyspace.Reader) (l listHead) {
	for _, pair := range [...]*[2]int64{&l.ends, &l.outer, &l.gapped} {
		pair[Left], pair[Right] = r.Varint(), r.Varint()
	}
	return l
}

func (l *listHead) print() string {
	return fmt.Sprintf("ends=%v outer=%v gapped=%v", l.ends, l.outer, l.gapped)
}

func (l *listHead) hasGaps() bool { return l.gapped[Left] != l.gapped[Right] }

// noteGap notes a gap between the elements at the positions a and b.
func (l *listHead) noteGap(a, b int64) {
	if !l.hasGaps() {
		l.gapped = [2]int64{a, a}
	}
	l.gapped = [2]int64{min(l.gapped[Left], a, b), max(l.gapped[Right], a, b)}
}

// narrow fits gapped to the ends of a list of so many elements.
func (l *listHead) narrow(length uint64) {
	first, last := l.ends[Left], l.ends[Right]
	if uint64(last-first+1) == length {
		l.gapped = [2]int64{}
		return
	}
	l.gapped = [2]int64{max(l.gapped[Left], first), min(l.gapped[Right], last)}
}

const listElementVersion = 1

// listElement is an element of a list as it is stored.
type listElement struct {
	position int64
	gaps     [2]int64 // the unused positions on each side, by End
	value    []byte
}

// neighbour returns the position of the next element towards an end.
func (e *listElement) neighbour(toward End) int64 {
	return toward.from(e.position, 1+e.gaps[toward])
}

func (e *listElement) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(append(b, listElementVersion), uint64(e.gaps[Left])), uint64(e.gaps[Right]))
	return wire.AppendBytes(b, e.value)
}

// decodeListElement reads the record at a position. The value shares memory with it.
func decodeListElement(position int64, record []byte) (listElement, error) {
	r := keyspace.NewReader(record)
	version, left, right, value := r.U8(), r.Uvarint(), r.Uvarint(), r.Bytes()
	if !r.Done() || version != listElementVersion || max(left, right) > math.MaxInt64 {
		return listElement{}, fmt.Errorf("stream: the element of a list at %d cannot be decoded", position)
	}
	return listElement{position, [2]int64{int64(left), int64(right)}, value}, nil
}

const positionBytes = 8

// appendListKey appends the key of the element of h at a position.
func (h *meta) appendListKey(dst []byte, position int64) []byte {
	return binary.BigEndian.AppendUint64(append(append(dst, h.Prefix...), kindListElement), uint64(position)^1<<63)
}

// positionOfKey returns the position at the end of the key of an element.
func positionOfKey(key []byte) int64 {
	return int64(binary.BigEndian.Uint64(key[len(key)-positionBytes:]) ^ 1<<63)
}

// printListElement shows the record of an element.
func printListElement(record []byte) (string, error) {
	e, err := decodeListElement(0, record)
	return fmt.Sprintf("gaps=%v %q", e.gaps, e.value), err
}
