package keyspace

import (
	"encoding/binary"

	"millrace/kv"
)

// A name has one key, that of its head. The head holds the number of the value, and all other
// records of the value are under this number. Integers are big-endian, so byte order is ID order.
//
//	 0      2      4
//	+------+------+------+
//	| slot | n    | name |                                              head
//	| u16  | u16  | n B  |
//	+------+------+------+
//
//	 0      2        4        12     13
//	+------+--------+--------+------+---------------------------+
//	| slot | 0xFFFD | number | kind | rest                      |
//	| u16  | u16    | u64    | u8   |                           |
//	+------+--------+--------+------+---------------------------+
//	                           'v'    –                           value of a string
//	                           'e'    ms u64, seq u64             entry
//	                           'e'    ms u64, seq u64, 'b'        block of entries up to this one (streams/entries_block.go)
//	                           'x'    ms u64, seq u64             deleted entries of that block (streams/entries_block_holes.go)
//	                           'G'    ms u64, seq u64             deleted entries of a cold block (streams/cold_gaps.go)
//	                           'n'    ms u64, seq u64             chunk: a run of entries
//	                           'g'    group name                  group
//	                           'i'    gid u64, consumer name      consumer's number
//	                           'c'    gid u64, cid u64            consumer
//	                           'p'    gid u64, ms u64, seq u64    run of pending entries (streams/pending_run_format.go)
//	                           'q'    gid u64, cid u64, ms, seq   run by consumer
//	                           't'    gid u64, due u64, ms, seq   run by order of claims
//	                           'O'    gid u64, epoch u64, …       busy keys and parked entries (streams/ordered_format.go)
//	                           'h'    hash u40, field             field of a hash, member of a set (collection/element_format.go)
//	                           'm'    hash u40, member            member of a sorted set
//	                           's'    score u64, member           member by score (collection/zset_format.go)
//	                           'E'    position u64                element of a list (list/format.go)
//	                           'l'    atMS u64, ms, seq           deadline of an entry (streams/retention_entry_ttl.go)
//	                           'r'    group name                  group with a retry policy (streams/queue_retry_due.go)
//	                           'a'    dueMS u64, number u64       scheduled entry (streams/queue_scheduled.go)
//	                           'y'    name                        ticket of a repeating entry
//	                           'k'    hash 16 B                   newest entry with a value (streams/retention_compaction.go)
//	                           'L'    –                           layout of a root or a partition (streams/partition_head.go)
//
// slot comes first, so that the keys of a slot are adjacent and a shard is one range of keys.
// The number of a value is never used again. Therefore RENAME changes only the head, and a name
// that is created and removed many times has its records in a new place each time: no scan
// crosses the deleted ones. For example, the entries of "t" are under #17. After DEL t and
// another XADD they are under #20.
//
// gid and cid are numbers that groups and consumers get when they are created. They are never
// used again either, so that a key left from a destroyed group cannot be taken for one of a new
// group. due is the place in the order of claims: pendingEntry.due.
//
// Two more sorts of keys have an n that no name has. A system key, with n = 0xFFFF, belongs
// to the shard: package kv draws it. An index key, with n = 0xFFFE, stands for a name in the
// order in which SCAN walks: index.go draws it. The keys of a timetable (timeindex.go) are system
// keys with a time and a name after the tag:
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
)

// appendMetaKey appends the key of the head of name.
func appendMetaKey(dst, name []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, kv.Slot(name))
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(name)))
	return append(dst, name...)
}

func MetaKey(name []byte) []byte { return appendMetaKey(make([]byte, 0, 4+len(name)), name) }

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

const (
	SystemPrefixLen = 5
)
