// Package partition defines how a partitioned stream is divided: the names of its partitions, the partition of a
// key or an ID, and the forms in which routers and shards talk about them. It is pure, so that the state
// machine and the router compute the same. docs/design/partitions.md has the reasons.
package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"strconv"

	"millrace/internal/base/wire"
)

const (
	// Max is the greatest number of partitions of a stream.
	Max = 256
	// Stride is the distance between two sequence numbers of one partition: partition 7 counts 7, 1007, 2007.
	Stride = 1000
	// MaxSeq is above all sequence numbers, so that they fit an int32 and a double.
	MaxSeq = 1_000_000_000
	// MaxNameBytes and MaxFieldBytes bound the name of a partitioned stream and its partition field, because
	// a change repeats them for each partition.
	MaxNameBytes, MaxFieldBytes = 512, 256
)

// Layout is one version of the definition of a partitioned stream. It is not changed once it is shared.
//
//	+--------+-------------+-----------------+----------------------+------------------------+
//	| u8 = 1 | name, field | number, version | n, and then n salts  | n, and then n earlier  |
//	|        | with length | uvarints        | uvarints             | sizes: uvarints        |
//	+--------+-------------+-----------------+----------------------+------------------------+
//
// A converted stream has the format 2, and its [Origin] follows.
type Layout struct {
	Name  []byte // of the root, which clients use
	Field []byte // the first value of this field is an entry's key
	// Number is the value number of the root. It tells this stream from earlier ones with the same name.
	Number uint64
	// Version is 1 at first, and rises with each SCALE.
	Version uint64
	// Salts has an element for each partition: the number that steers the hash of its name. A Layout
	// without salts says that Name is no partitioned stream.
	Salts []uint32
	// Earlier are the numbers of partitions before each SCALE, the oldest first.
	Earlier []int
	// Origin is nil unless XPART CONVERT has made the stream.
	Origin *Origin `json:",omitempty"`
}

// Len returns the number of partitions, without an origin.
func (l *Layout) Len() int { return len(l.Salts) }

// NameOf returns the name of partition p, such as {p7.41}orders. From Len on, p stands for the origin.
func (l *Layout) NameOf(p int) []byte {
	if p >= l.Len() {
		return l.OriginName()
	}
	return Name(l.Name, p, l.Salts[p])
}

// OfKey returns the partition of the entries with a key.
func (l *Layout) OfKey(key []byte) int { return OfKey(key, l.Len()) }

// Parent returns the partition that had the keys of p before p was created. ok is false if no SCALE has created p.
func (l *Layout) Parent(p int) (parent int, ok bool) {
	for _, n := range slices.Backward(l.Earlier) {
		if n <= p && p < l.Len() {
			return p % n, true
		}
	}
	return 0, false
}

// Before returns l as it was before the SCALE that has the index i in l.Earlier.
func (l *Layout) Before(i int) *Layout {
	old := *l
	old.Version -= uint64(len(l.Earlier) - i)
	old.Salts = l.Salts[:l.Earlier[i]]
	old.Earlier = l.Earlier[:i]
	return &old
}

// OfKey returns the partition of the entries with a key, among n partitions.
func OfKey(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }

// OfSeq returns the partition that has assigned the IDs and tickets with a sequence number. The stream may not have it.
func OfSeq(seq uint64) int { return int(seq % Stride) }

// Key returns the first value of field among the fields and values of an entry, or nil.
func Key(entry [][]byte, field []byte) []byte {
	for i := 0; i+1 < len(entry); i += 2 {
		if bytes.Equal(entry[i], field) {
			return entry[i+1]
		}
	}
	return nil
}

// Name returns the name of partition p of the stream root.
func Name(root []byte, p int, salt uint32) []byte {
	return append(appendTag(make([]byte, 0, len(root)+16), p, salt), root...)
}

func appendTag(b []byte, p int, salt uint32) []byte {
	b = append(strconv.AppendInt(append(b, "{p"...), int64(p), 10), '.')
	return append(strconv.AppendUint(b, uint64(salt), 10), '}')
}

// RootOf returns the name of the stream that a partition belongs to.
func RootOf(partition []byte) []byte { return partition[bytes.IndexByte(partition, '}')+1:] }

// ParseName takes apart a name that [Name] could have made. An ordinary stream may have such a name too.
func ParseName(name []byte) (root []byte, p int, ok bool) {
	rest, ok := bytes.CutPrefix(name, []byte("{p"))
	if !ok {
		return nil, 0, false
	}
	tag, root, _ := bytes.Cut(rest, []byte("}"))
	number, salt, _ := bytes.Cut(tag, []byte("."))
	n, errNumber := strconv.ParseUint(string(number), 10, 16)
	s, errSalt := strconv.ParseUint(string(salt), 10, 32)
	if errNumber != nil || errSalt != nil || n > OriginNumber || !bytes.Equal(name, Name(root, int(n), uint32(s))) {
		return nil, 0, false
	}
	return root, int(n), true
}

// IsReserved reports whether a name is kept for partitions. A bare tag is not, and neither is one before a colon, because that is how
// programs name their own keys: {p1.2}:jobs.
func IsReserved(name []byte) bool {
	root, _, ok := ParseName(name)
	return ok && len(root) > 0 && root[0] != ':'
}

const layoutFormat, convertedFormat = 1, 2

// Append appends the encoding of l.
func (l *Layout) Append(b []byte) []byte {
	format := byte(layoutFormat)
	if l.Origin != nil {
		format = convertedFormat
	}
	b = wire.AppendBytes(wire.AppendBytes(append(b, format), l.Name), l.Field)
	b = binary.AppendUvarint(binary.AppendUvarint(b, l.Number), l.Version)
	b = binary.AppendUvarint(b, uint64(len(l.Salts)))
	for _, salt := range l.Salts {
		b = binary.AppendUvarint(b, uint64(salt))
	}
	b = binary.AppendUvarint(b, uint64(len(l.Earlier)))
	for _, n := range l.Earlier {
		b = binary.AppendUvarint(b, uint64(n))
	}
	if l.Origin != nil {
		b = l.Origin.append(b)
	}
	return b
}

var errLayout = errors.New("partition: the layout cannot be decoded")

// DecodeLayout reads the result of [Layout.Append]. The layout keeps no reference to b.
func DecodeLayout(b []byte) (*Layout, error) {
	r := wire.Reader{Rest: bytes.Clone(b)}
	format := r.U8()
	r.Require(format == layoutFormat || format == convertedFormat)
	l := &Layout{Name: r.Bytes(), Field: r.Bytes(), Number: r.Uvarint(), Version: r.Uvarint()}
	n := r.Uvarint()
	r.Require(n <= Max)
	for ; n > 0 && !r.Bad; n-- {
		salt := r.Uvarint()
		r.Require(salt == uint64(uint32(salt)))
		l.Salts = append(l.Salts, uint32(salt))
	}
	for n = r.Uvarint(); n > 0 && !r.Bad; n-- {
		size := r.Uvarint()
		r.Require(size > 0 && size < uint64(l.Len()))
		l.Earlier = append(l.Earlier, int(size))
	}
	if format == convertedFormat {
		l.Origin = readOrigin(&r)
	}
	if !r.Done() {
		return nil, errLayout
	}
	return l, nil
}
