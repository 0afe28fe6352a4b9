package list

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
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
// From feature level 4 on, a new element has version 2, and the time of its push as a uvarint after the gaps.
//
// LREM moves no element, so it leaves a gap. Both neighbours note the width of the gap, and a walk seeks across it
// instead of stepping over its tombstones. For example, after RPUSH k a b c d, LREM k 1 b and LREM k 1 c:
//
//	position   0          1    2    3
//	gaps       0 2 "a"              2 0 "d"

// kindElement is the kind of all records of a list.
const kindElement = 'E'

// End is an end of a list, or the direction towards that end.
type End uint8

// The two ends of a list.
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

// meta is the metadata of a list, and implements keyspace.Value and keyspace.Content. Key.Length counts the elements. Each array is indexed by an End.
//
//	+----------------------------------------------------+
//	| ends, outer, gapped: left and right, each a varint |
//	+----------------------------------------------------+
//
// The metadata of a list with a table of gaps has tableMetaVersion, and ends with
//
//	+---------+---------------------------------------------------+
//	| gaps u8 | for each: left and right neighbour, each a varint |
//	+---------+---------------------------------------------------+
type meta struct {
	keyspace.Key
	// ends are the positions of the first and the last element.
	ends [2]int64
	// outer are the gaps that these two elements note on their outer sides, because a pop does not rewrite the
	// next element. A push leaves the same gap again, so it need not rewrite that element either.
	outer [2]int64
	// gapped are the positions of two elements that have all gaps between them. Outside of them, an index is a
	// subtraction. Both are zero in a list without gaps.
	gapped [2]int64
	// table has each of these gaps. It is empty if they are too many, or if the oldest is from before level.GapTables.
	table gapTable

	copy listCopy
}

// tableMetaVersion follows keyspace.MetaVersion, from level.GapTables on.
const tableMetaVersion = 4

func newMeta() *meta {
	m := new(meta)
	m.Value = m
	return m
}

func (m *meta) AppendMeta(b []byte) ([]byte, byte) {
	for _, pair := range [...][2]int64{m.ends, m.outer, m.gapped} {
		b = binary.AppendVarint(binary.AppendVarint(b, pair[Left]), pair[Right])
	}
	if len(m.table) == 0 {
		return b, keyspace.MetaVersion
	}
	b = append(b, byte(len(m.table)))
	for _, gap := range m.table {
		b = binary.AppendVarint(binary.AppendVarint(b, gap[Left]), gap[Right])
	}
	return b, tableMetaVersion
}

func decodeMeta(version byte, b []byte) (*keyspace.Key, bool) {
	m, r := newMeta(), keyspace.NewReader(b)
	for _, pair := range [...]*[2]int64{&m.ends, &m.outer, &m.gapped} {
		pair[Left], pair[Right] = r.Varint(), r.Varint()
	}
	if version == tableMetaVersion {
		for range r.U8() {
			m.table = append(m.table, [2]int64{r.Varint(), r.Varint()})
		}
		r.Require(0 < len(m.table) && len(m.table) <= maxTableGaps)
	}
	return &m.Key, r.Done()
}

func (m *meta) PrintMeta() string {
	text := fmt.Sprintf(" ends=%v outer=%v gapped=%v", m.ends, m.outer, m.gapped)
	if len(m.table) > 0 {
		text += fmt.Sprintf(" table=%v", m.table)
	}
	return text
}

func (m *meta) hasGaps() bool { return m.gapped[Left] != m.gapped[Right] }

// narrow fits gapped and the table to the ends, after elements were removed.
func (m *meta) narrow() {
	m.table = m.table.within(m.ends)
	first, last := m.ends[Left], m.ends[Right]
	if uint64(last-first+1) == m.Length {
		m.gapped = [2]int64{}
		return
	}
	m.gapped = [2]int64{max(m.gapped[Left], first), min(m.gapped[Right], last)}
}

const (
	elementVersion = 1
	timedVersion   = 2
)

// element is an element of a list as it is stored.
type element struct {
	position int64
	gaps     [2]int64 // the unused positions on each side, by End
	pushedMS int64    // in milliseconds since the Unix epoch; zero if unknown
	value    []byte
}

// neighbour returns the position of the next element towards an end.
func (e *element) neighbour(toward End) int64 {
	return toward.from(e.position, 1+e.gaps[toward])
}

func (e *element) append(b []byte) []byte {
	at := len(b)
	b = binary.AppendUvarint(binary.AppendUvarint(append(b, elementVersion), uint64(e.gaps[Left])), uint64(e.gaps[Right]))
	if e.pushedMS != 0 {
		b[at] = timedVersion
		b = binary.AppendUvarint(b, uint64(e.pushedMS))
	}
	return wire.AppendBytes(b, e.value)
}

// decodeElement reads the record at a position. The value shares memory with it.
func decodeElement(position int64, record []byte) (e element, err error) {
	err = e.decode(position, record)
	return e, err
}

// decode is decodeElement in place. Copies of elements would take a quarter of the time of a search.
func (e *element) decode(position int64, record []byte) error {
	r := keyspace.NewReader(record)
	version, left, right := r.U8(), r.Uvarint(), r.Uvarint()
	var pushedMS uint64
	if version == timedVersion {
		pushedMS = r.Uvarint()
	}
	value, known := r.Bytes(), version == elementVersion || pushedMS != 0
	if !r.Done() || !known || max(left, right, pushedMS) > math.MaxInt64 {
		return fmt.Errorf("stream: the element of a list at %d cannot be decoded", position)
	}
	e.position, e.gaps[Left], e.gaps[Right], e.pushedMS, e.value = position, int64(left), int64(right), int64(pushedMS), value
	return nil
}

const positionBytes = 8

// appendKey appends the key of the element of m at a position.
func (m *meta) appendKey(dst []byte, position int64) []byte {
	return binary.BigEndian.AppendUint64(append(append(dst, m.Prefix...), kindElement), uint64(position)^1<<63)
}

// positionOfKey returns the position at the end of the key of an element.
func positionOfKey(key []byte) int64 {
	return int64(binary.BigEndian.Uint64(key[len(key)-positionBytes:]) ^ 1<<63)
}

// printKey describes the key of an element for the dump tool.
func printKey(_ byte, at string, rest []byte) (string, bool) {
	if len(rest) != positionBytes {
		return "", false
	}
	return fmt.Sprintf("element %s %d", at, positionOfKey(rest)), true
}

func checkElement(_ byte, _, record []byte) error {
	_, err := decodeElement(0, record)
	return err
}

// printElement describes the record of an element for the dump tool.
func printElement(_ byte, _, record []byte) (string, error) {
	e, err := decodeElement(0, record)
	if e.pushedMS != 0 {
		return fmt.Sprintf("gaps=%v pushedMS=%d %q", e.gaps, e.pushedMS, e.value), err
	}
	return fmt.Sprintf("gaps=%v %q", e.gaps, e.value), err
}
