package keyspace

import (
	"encoding/binary"

	"millrace/internal/kv"
)

// The metadata of a key is stored under the key's name. It holds the number of the value, and all other records of the value are
// under this number. Integers are big-endian, so that byte order is numeric order.
//
//	 0      2      4
//	+------+------+------+
//	| slot | n    | name |                          metadata (key.go)
//	| u16  | u16  | n B  |
//	+------+------+------+
//
//	 0      2        4        12     13
//	+------+--------+--------+------+------+
//	| slot | 0xFFFD | number | kind | rest |        a record of a value
//	| u16  | u16    | u64    | u8   |      |
//	+------+--------+--------+------+------+
//
// The first three fields are Key.Prefix. A data type chooses its kinds (DataType.Kinds), and draws the rest.
//
// slot comes first, so that the records of a slot are adjacent and a shard is one range. The number of a value is never used
// again. Therefore RENAME changes only the metadata, and a key that is created and removed many times has its records in a new
// place each time: no scan crosses the deleted ones. For example, the entries of "t" are under #17. After DEL t and
// another XADD they are under #20.
//
// Two more sorts of records have an n that no name has. A system key, with n = 0xFFFF, belongs to the shard: package kv draws
// it. An index key, with n = 0xFFFE, stands for a key in the order in which SCAN walks: index.go draws it. The records of a
// time index (timeindex.go) are system keys with a time and a name after the tag:
//
//	 0      2        4      5           13
//	+------+--------+------+-----------+------+
//	| slot | 0xFFFF | 'x'  | atMS u64  | name |      deadline
//	| u16  | u16    | 't'  |           | n B  |      agenda
//	+------+--------+------+-----------+------+
const (
	// MaxKeyLen is the greatest length of a name, in bytes. Greater lengths mark other keys.
	MaxKeyLen = ValueLen - 1

	ValueLen = 0xFFFD // in place of the length, in the key of a record of a value
	IndexLen = 0xFFFE // in place of the length, in an index key

	// ValuePrefixLen is the number of bytes before the kind.
	ValuePrefixLen = 12
	// SystemPrefixLen is the number of bytes of a system key up to and including its tag.
	SystemPrefixLen = 5
)

// appendMetaKey appends MetaKey(name).
func appendMetaKey(dst, name []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, kv.Slot(name))
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(name)))
	return append(dst, name...)
}

// MetaKey returns the key of the record with the metadata of the key name.
func MetaKey(name []byte) []byte { return appendMetaKey(make([]byte, 0, 4+len(name)), name) }

// ParseMetaKey returns the name in the key of a record with metadata. ok is false for any other record.
func ParseMetaKey(key []byte) (name []byte, ok bool) {
	if len(key) < metaPrefixLen || binary.BigEndian.Uint16(key[2:]) > MaxKeyLen {
		return nil, false
	}
	return key[metaPrefixLen:], true
}

// TooShort reports whether no record has so short a key. Only the metadata of the empty name has nothing after n.
func TooShort(key []byte) bool {
	return len(key) <= metaPrefixLen && string(key) != string(MetaKey(nil))
}

// ValuePrefix returns the prefix of all records of a value: slot, ValueLen and number. slot is
// that of the value's name.
func ValuePrefix(slot uint16, number uint64) []byte {
	dst := binary.BigEndian.AppendUint16(make([]byte, 0, ValuePrefixLen), slot)
	dst = binary.BigEndian.AppendUint16(dst, ValueLen)
	return binary.BigEndian.AppendUint64(dst, number)
}

// After returns the first key after all keys that start with prefix.
func After(prefix []byte) []byte {
	out := append([]byte(nil), prefix...)
	for i := len(out) - 1; i >= 0; i-- {
		if out[i] != 0xFF {
			out[i]++
			return out[:i+1]
		}
	}
	return nil
}

// TagBounds returns the range of the system keys of a section with the tags from first to last.
func TagBounds(home uint16, first, last byte) (lo, hi []byte) {
	return kv.SystemKey(home, first), kv.SystemKey(home, last+1)
}
