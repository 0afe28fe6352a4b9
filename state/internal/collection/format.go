package collection

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

// Hashes, sets and sorted sets consist of elements: fields with values, members, or members with scores.
// An element has a key that names it; a member of a sorted set has a second one in the order of scores
// (see below). The rest of the first key is
//
//	 0      5      5+n
//	+------+------+
//	| hash | name |
//	| u40  | n B  |
//	+------+------+
//
// A long name is stored elsewhere, and its digest stands here (long.go).
// The hash comes first so that HSCAN, SSCAN and ZSCAN can walk in its order: a cursor is a hash,
// which stays valid while elements come and go. The metadata counts the elements. It also
// knows whether Redis would keep the collection as a listpack, because a client can see
// the difference: OBJECT ENCODING, the order of HGETALL, a HSCAN that answers all at once.

// The kinds of records.
const (
	kindField  = 'h' // a field of a hash, or a member of a set
	kindMember = 'm' // a member of a sorted set, by name
	kindScore  = 's' // the same member, by score

	kindFieldChunk  = 'b' // a part of a long field, or of a long member of a set
	kindMemberChunk = 'B' // a part of a long member of a sorted set
)

const (
	// maxInlineBytes bounds a field or a member that is a part of its keys. Below level.LargeMembers there are no longer ones.
	maxInlineBytes = 1<<16 - 1

	elementHashLen = 5

	// Redis keeps a collection as a listpack up to so many elements, each of so many bytes.
	// The bounds are Redis's defaults.
	compactFields  = 512
	compactMembers = 128
	compactBytes   = 64
)

// meta is the metadata of a hash, a set or a sorted set, and implements keyspace.Value and keyspace.Content. Key.Length counts the elements.
//
//	+---------------+----------+-----------------------------------------------------+
//	| added uvarint | large u8 | of a set: integers uvarint                          |
//	|               |          | of a sorted set: loose uvarint, least and greatest, |
//	|               |          | each a length uvarint and its bytes                 |
//	+---------------+----------+-----------------------------------------------------+
//
// The metadata of a collection with long names has longMetaVersion, and ends with longBytes as a uvarint.
// That of a sorted set with counted ranges has countedMetaVersion, and ends with
//
//	+-------------------+-----------+-------------------------------------------+
//	| longBytes uvarint | ranges u8 | for each: lo u64, hi u64, members uvarint |
//	+-------------------+-----------+-------------------------------------------+
type meta struct {
	keyspace.Key
	// added counts the elements that were ever added.
	added uint64
	// large says that Redis would not keep the collection as a listpack. As in Redis, it stays set when the collection shrinks.
	large bool
	// integers counts the members that were added to a set while it was an intset (set.go).
	integers uint64
	// least and greatest bound the keys in the order of scores: no member comes before least, nor after all keys that start
	// with greatest. Both are prefixes of such keys. Walks begin there, and so skip the tombstones of popped members.
	least, greatest []byte
	// loose counts removals since both bounds were exact; see keyspace.MaxLoose.
	loose uint64
	// longBytes is the sum of the lengths of all long names.
	longBytes uint64
	// counted has the results of earlier ZCOUNTs. putMember and dropMember keep them right.
	counted countedRanges

	// ahead belongs to the command that runs, and is not stored. It is nil if that command has read nothing ahead.
	ahead lookahead
}

// The versions that follow keyspace.MetaVersion.
const (
	longMetaVersion    = 4
	countedMetaVersion = 5
)

func newMeta() *meta {
	m := new(meta)
	m.Value = m
	return m
}

func (m *meta) AppendMeta(b []byte) ([]byte, byte) {
	large := byte(0)
	if m.large {
		large = 1
	}
	b = append(binary.AppendUvarint(b, m.added), large)
	switch m.Type {
	case keyspace.TypeSet:
		b = binary.AppendUvarint(b, m.integers)
	case keyspace.TypeZSet:
		b = wire.AppendBytes(wire.AppendBytes(binary.AppendUvarint(b, m.loose), m.least), m.greatest)
	}
	if len(m.counted) > 0 {
		b = append(binary.AppendUvarint(b, m.longBytes), byte(len(m.counted)))
		for _, r := range m.counted {
			b = binary.AppendUvarint(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.lo), r.hi), r.members)
		}
		return b, countedMetaVersion
	}
	if m.longBytes > 0 {
		return binary.AppendUvarint(b, m.longBytes), longMetaVersion
	}
	return b, keyspace.MetaVersion
}

func decodeMeta(t keyspace.Type, version byte, b []byte) (*keyspace.Key, bool) {
	m, r := newMeta(), keyspace.NewReader(b)
	m.added, m.large = r.Uvarint(), r.U8() == 1
	switch t {
	case keyspace.TypeSet:
		m.integers = r.Uvarint()
	case keyspace.TypeZSet:
		m.loose, m.least, m.greatest = r.Uvarint(), bytes.Clone(r.Bytes()), bytes.Clone(r.Bytes())
	}
	switch version {
	case longMetaVersion:
		m.longBytes = r.Uvarint()
		r.Require(m.longBytes > 0)
	case countedMetaVersion:
		m.longBytes = r.Uvarint()
		for range r.U8() {
			m.counted = append(m.counted, countedRange{lo: r.U64(), hi: r.U64(), members: r.Uvarint()})
		}
		r.Require(t == keyspace.TypeZSet && 0 < len(m.counted) && len(m.counted) <= maxCountedRanges)
	}
	return &m.Key, r.Done()
}

func (m *meta) PrintMeta() string {
	text := fmt.Sprintf(" added=%d large=%v", m.added, m.large)
	switch m.Type {
	case keyspace.TypeSet:
		text += fmt.Sprintf(" integers=%d", m.integers)
	case keyspace.TypeZSet:
		text += fmt.Sprintf(" loose=%d least=%s greatest=%s", m.loose, printBound(m.least), printBound(m.greatest))
	}
	if m.longBytes > 0 {
		text += fmt.Sprintf(" longBytes=%d", m.longBytes)
	}
	return text + printCounted(m.counted)
}

func printCounted(ranges countedRanges) string {
	var text []byte
	for _, r := range ranges {
		text = fmt.Appendf(text, " counted[%v,%v]=%d", scoreOf(r.lo), scoreOf(r.hi-1), r.members)
	}
	return string(text)
}

func printBound(b []byte) string {
	if len(b) < scoreBytes {
		return fmt.Sprintf("?%x", b)
	}
	return fmt.Sprintf("%v/%q", scoreOf(binary.BigEndian.Uint64(b)), b[scoreBytes:])
}

// elementKind returns the kind of the keys that name the elements of m.
func (m *meta) elementKind() byte {
	if m.Type == keyspace.TypeZSet {
		return kindMember
	}
	return kindField
}

// chunkKind returns the kind of the chunks of the long names of a type.
func chunkKind(t keyspace.Type) byte {
	if t == keyspace.TypeZSet {
		return kindMemberChunk
	}
	return kindFieldChunk
}

// elementHash returns the hash of an element's name. Elements that share one are answered
// by one step of a scan, so nobody must be able to construct many of those.
func elementHash(name []byte) uint64 {
	sum := sha256.Sum256(name)
	return binary.BigEndian.Uint64(sum[:]) >> (64 - keyspace.HashBits)
}

func appendElementHash(dst []byte, hash uint64) []byte {
	return binary.BigEndian.AppendUint32(append(dst, byte(hash>>32)), uint32(hash))
}

// elementKey returns the key that names an element of m. It is valid until the next key is
// built.
func elementKey(tx *keyspace.Tx, m *meta, name []byte) []byte {
	b := append(append(tx.KeyBuf[:0], m.Prefix...), m.elementKind())
	if isLong(name) {
		tx.Spend(len(name) / digestUnit)
		tx.KeyBuf = appendDigestKey(b, sha256.Sum256(name))
	} else {
		tx.KeyBuf = append(appendElementHash(b, elementHash(name)), name...)
	}
	return tx.KeyBuf
}

// parseElementKey returns the hash and the name in the rest of a key that names an element.
func parseElementKey(rest []byte) (hash uint64, name []byte, ok bool) {
	if len(rest) < elementHashLen {
		return 0, nil, false
	}
	return uint64(rest[0])<<32 | uint64(binary.BigEndian.Uint32(rest[1:])), rest[elementHashLen:], true
}

// The record of a field. seq rises with each field that is added to the hash, so that a
// small hash can be answered in the order in which its fields came to be, as in Redis. A
// field that is set again keeps its number.
//
//	+---------+-------------+-------+
//	| version | seq uvarint | value |
//	| u8 = 1  |             |       |
//	+---------+-------------+-------+
//
// The record of a long field has longVersion, and seq is the number of its name.
const fieldVersion = 1

// longVersion is the version of the record of an element with a long name.
const longVersion = 2

func appendField(dst, field []byte, seq uint64, value []byte) []byte {
	version := byte(fieldVersion)
	if isLong(field) {
		version = longVersion
	}
	return append(binary.AppendUvarint(append(dst, version), seq), value...)
}

// decodeField returns the number and the value in the record of a field. value shares
// memory with it.
func decodeField(record []byte) (seq uint64, value []byte, err error) {
	r := keyspace.NewReader(record)
	version := r.U8()
	seq = r.Uvarint()
	if r.Bad || version != fieldVersion && version != longVersion {
		return 0, nil, fmt.Errorf("stream: the record of a field cannot be decoded: %x", record[:min(len(record), 16)])
	}
	return seq, r.Rest, nil
}

// A member of a sorted set has two keys. The one that names it (see above) holds its score;
// the other one has no value, and stands in the order of scores. After the kind it has
//
//	 0       8       8+n
//	+-------+--------+
//	| score | member |
//	| u64   | n B    |
//	+-------+--------+
//
// score is the bits of the double, changed so that their order is that of numbers: for
// example, -1 is 400fffffffffffff, 0 is 8000000000000000 and 1 is bff0000000000000. So the
// keys are in Redis's order: by score, then by the bytes of the member. The first key's
// record is
//
//	+---------+-------+
//	| version | score |
//	| u8 = 1  | u64   |
//	+---------+-------+
//
// with the same score. The record of a long member has longVersion, and ends with the number of its name as a uvarint.
// Its second key is that of a bucket (long.go). Only putMember, dropMember and dropRun write these keys, so that they agree.
const (
	memberVersion = 1
	scoreBytes    = 8

	// boundBytes is how much of a member stands in meta.least and meta.greatest, so that
	// the metadata stays small.
	boundBytes = 64
)

// sortable returns the number of score in the order of scores.
func sortable(score float64) uint64 {
	b := math.Float64bits(score)
	if b>>63 == 1 {
		return ^b
	}
	return b | 1<<63
}

// scoreOf is the reverse of sortable.
func scoreOf(n uint64) float64 {
	if n>>63 == 1 {
		return math.Float64frombits(n &^ (1 << 63))
	}
	return math.Float64frombits(^n)
}

func appendScored(dst []byte, score float64, member []byte) []byte {
	return append(binary.BigEndian.AppendUint64(dst, sortable(score)), member...)
}

// appendScore appends the record of a member.
func appendScore(dst []byte, score float64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, memberVersion), sortable(score))
}

// appendLongScore appends the record of a long member.
func appendLongScore(dst []byte, score float64, number uint64) []byte {
	return binary.AppendUvarint(binary.BigEndian.AppendUint64(append(dst, longVersion), sortable(score)), number)
}

// decodeMember reads the record of a member. number is zero unless the member is long.
func decodeMember(record []byte) (score float64, number uint64, err error) {
	r := keyspace.NewReader(record)
	version := r.U8()
	score = scoreOf(r.U64())
	if version == longVersion {
		number = r.Uvarint()
	}
	if !r.Done() || version != memberVersion && number == 0 || math.IsNaN(score) {
		return 0, 0, fmt.Errorf("stream: the record of a member cannot be decoded: %x", record)
	}
	return score, number, nil
}

func decodeScore(record []byte) (float64, error) {
	score, _, err := decodeMember(record)
	return score, err
}

// hasLongName reports whether the record of an element belongs to a long name.
func hasLongName(record []byte) bool { return len(record) > 0 && record[0] == longVersion }

// decodeNumber returns the number of the long name in the record of an element of a kind.
func decodeNumber(kind byte, record []byte) (number uint64, err error) {
	if kind == kindMember {
		_, number, err = decodeMember(record)
	} else {
		number, _, err = decodeField(record)
	}
	if err == nil && (number == 0 || !hasLongName(record)) {
		err = fmt.Errorf("stream: the record of a long name has no number: %x", record[:min(len(record), 16)])
	}
	return number, err
}

// scoreKey returns the key of a member of m that is not long, in the order of scores. It is valid until the
// next key is built.
func scoreKey(tx *keyspace.Tx, m *meta, score float64, member []byte) []byte {
	tx.KeyBuf = appendScored(append(append(tx.KeyBuf[:0], m.Prefix...), kindScore), score, member)
	return tx.KeyBuf
}

// printKey shows the rest of a key of an element; at is the start of the text. ok is
// false if the key is none.
func printKey(kind byte, at string, rest []byte) (text string, ok bool) {
	switch kind {
	case kindField, kindMember:
		hash, name, ok := parseElementKey(rest)
		if !ok {
			return "", false
		}
		return fmt.Sprintf("%s %s hash=%010x %q", map[byte]string{kindField: "field", kindMember: "member"}[kind], at, hash, name), true
	case kindScore:
		if len(rest) < scoreBytes {
			return "", false
		}
		return fmt.Sprintf("score %s %v %q", at, scoreOf(binary.BigEndian.Uint64(rest)), rest[scoreBytes:]), true
	case kindFieldChunk, kindMemberChunk:
		number, index, ok := parseChunkKey(rest)
		return fmt.Sprintf("name %s long=%d chunk=%d", at, number, index), ok
	}
	return "", false
}

// printRecord shows the record of an element.
func printRecord(kind byte, rest, value []byte) (string, error) {
	switch {
	case kind == kindField && hasLongName(value):
		seq, v, err := decodeField(value)
		return fmt.Sprintf("long=%d %q", seq, v), err
	case kind == kindField:
		seq, v, err := decodeField(value)
		return fmt.Sprintf("seq=%d %q", seq, v), err
	case kind == kindMember && hasLongName(value):
		score, number, err := decodeMember(value)
		return fmt.Sprintf("long=%d %v", number, score), err
	case kind == kindMember:
		score, err := decodeScore(value)
		return fmt.Sprint(score), err
	case kind == kindFieldChunk || kind == kindMemberChunk:
		_, index, ok := parseChunkKey(rest)
		if !ok {
			return "", fmt.Errorf("stream: the key of a chunk has %d bytes", len(rest))
		}
		chunk, nameBytes, err := decodeChunk(value, index)
		return fmt.Sprintf("of=%d %q", nameBytes, chunk), err
	case len(rest) == bucketKeyBytes:
		b, err := decodeBucket(value)
		return fmt.Sprint("long=", b), err
	}
	if len(value) != 0 {
		return "", fmt.Errorf("stream: the key of a score has a value")
	}
	return "-", nil
}

func checkRecord(kind byte, rest, value []byte) (err error) {
	if kind == kindField {
		_, _, err = decodeField(value)
	} else {
		_, err = printRecord(kind, rest, value)
	}
	return err
}
