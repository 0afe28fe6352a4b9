package stream

import (
	"encoding/binary"
	"fmt"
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
//	                           'e'    ms u64, seq u64, 'b'        block of entries up to this one (entries_block.go)
//	                           'x'    ms u64, seq u64             deleted entries of that block (entries_block_holes.go)
//	                           'G'    ms u64, seq u64             deleted entries of a cold block (cold_gaps.go)
//	                           'n'    ms u64, seq u64             chunk: a run of entries
//	                           'g'    group name                  group
//	                           'i'    gid u64, consumer name      consumer's number
//	                           'c'    gid u64, cid u64            consumer
//	                           'p'    gid u64, ms u64, seq u64    run of pending entries (pending_run_format.go)
//	                           'q'    gid u64, cid u64, ms, seq   run by consumer
//	                           't'    gid u64, due u64, ms, seq   run by order of claims
//	                           'O'    gid u64, epoch u64, …       busy keys and parked entries (ordered_format.go)
//	                           'h'    hash u40, field             field of a hash, member of a set (element_format.go)
//	                           'm'    hash u40, member            member of a sorted set
//	                           's'    score u64, member           member by score (zset_format.go)
//	                           'E'    position u64                element of a list (list_format.go)
//	                           'l'    atMS u64, ms, seq           deadline of an entry (retention_entry_ttl.go)
//	                           'r'    group name                  group with a retry policy (queue_retry_due.go)
//	                           'a'    dueMS u64, number u64       scheduled entry (queue_scheduled.go)
//	                           'y'    name                        ticket of a repeating entry
//	                           'k'    hash 16 B                   newest entry with a value (retention_compaction.go)
//	                           'L'    –                           layout of a root or a partition (partition_head.go)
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
// order in which SCAN walks: core_keyindex.go draws it. The keys of a timetable (core_timeindex.go) are system
// keys with a time and a name after the tag:
//
//	 0      2        4      5           13
//	+------+--------+------+-----------+------+
//	| slot | 0xFFFF | 'x'  | atMS u64  | name |      deadline
//	| u16  | u16    | 't'  |           | n B  |      agenda
//	+------+--------+------+-----------+------+
const (
	kindValue     = 'v'
	kindEntry     = 'e'
	kindHoles     = 'x'
	kindGaps      = 'G'
	kindChunk     = 'n'
	kindGroup     = 'g'
	kindName      = 'i'
	kindConsumer  = 'c'
	kindPending   = 'p'
	kindOwned     = 'q'
	kindDue       = 't'
	kindOrder     = 'O'
	kindIID       = 'd'
	kindIIDOrder  = 'f'
	kindIIDAge    = 'w'
	kindProducer  = 'u'
	kindField     = 'h'
	kindMember    = 'm'
	kindScore     = 's'
	kindEnd       = 'l'
	kindRetry     = 'r'
	kindScheduled = 'a'
	kindRepeating = 'y'
	kindNewest    = 'k'
	kindLayout    = 'L'

	kindListElement = 'E'

	// MaxKeyLen is the greatest length of a name, in bytes. Greater lengths mark other keys.
	MaxKeyLen = valueLen - 1

	valueLen = 0xFFFD // in place of the length, in the key of a record of a value
	indexLen = 0xFFFE // in place of the length, in an index key

	// valuePrefixLen is the number of bytes before the kind.
	valuePrefixLen = 12
)

// appendHeadKey appends the key of the head of name.
func appendHeadKey(dst, name []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, kv.Slot(name))
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(name)))
	return append(dst, name...)
}

func headKey(name []byte) []byte { return appendHeadKey(make([]byte, 0, 4+len(name)), name) }

// valuePrefix returns the prefix of all records of a value: slot, valueLen and number. slot is
// that of the value's name.
func valuePrefix(slot uint16, number uint64) []byte {
	dst := binary.BigEndian.AppendUint16(make([]byte, 0, valuePrefixLen), slot)
	dst = binary.BigEndian.AppendUint16(dst, valueLen)
	return binary.BigEndian.AppendUint64(dst, number)
}

// The functions below append a key of a consumer group to dst. prefix comes from
// valuePrefix.

func appendGroupKey(dst, prefix, group []byte) []byte {
	return append(append(append(dst, prefix...), kindGroup), group...)
}

// appendGIDKey appends the common prefix of all keys of one kind of one group.
func appendGIDKey(dst, prefix []byte, kind byte, gid uint64) []byte {
	return binary.BigEndian.AppendUint64(append(append(dst, prefix...), kind), gid)
}

func appendConsumerNameKey(dst, prefix []byte, gid uint64, consumer []byte) []byte {
	return append(appendGIDKey(dst, prefix, kindName, gid), consumer...)
}

func appendConsumerKey(dst, prefix []byte, gid, cid uint64) []byte {
	return binary.BigEndian.AppendUint64(appendGIDKey(dst, prefix, kindConsumer, gid), cid)
}

func appendPendingKey(dst, prefix []byte, gid uint64, id ID) []byte {
	return id.appendBytes(appendGIDKey(dst, prefix, kindPending, gid))
}

func appendOwnedKey(dst, prefix []byte, gid, cid uint64, id ID) []byte {
	return id.appendBytes(binary.BigEndian.AppendUint64(appendGIDKey(dst, prefix, kindOwned, gid), cid))
}

func appendDueKey(dst, prefix []byte, gid, due uint64, id ID) []byte {
	return id.appendBytes(binary.BigEndian.AppendUint64(appendGIDKey(dst, prefix, kindDue, gid), due))
}

// idOfKey returns the ID at the end of an entry, chunk, pending, owned or due key. In the last three
// it is the start of a run.
func idOfKey(key []byte) ID { return idFromBytes(key[len(key)-idBytes:]) }

// dueOfKey returns the place in the order of claims in a due key.
func dueOfKey(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-idBytes-8:]) }

// IsPending reports whether key is the key of a run of pending entries.
func (s *State) IsPending(key []byte) bool {
	return len(key) > valuePrefixLen && binary.BigEndian.Uint16(key[2:]) == valueLen && key[valuePrefixLen] == kindPending
}

// after returns the first key after all keys that start with prefix.
func after(prefix []byte) []byte {
	out := append([]byte(nil), prefix...)
	for i := len(out) - 1; i >= 0; i-- {
		if out[i] != 0xFF {
			out[i]++
			return out[:i+1]
		}
	}
	return nil
}

// PrintKey describes a key of the state in words, for the dump tool and for errors. For
// example, a key of an entry is `entry slot=15891 #17 5-1`. A key that it cannot read is
// shown in hex after "?".
func PrintKey(key []byte) string {
	if len(key) < 4 {
		return fmt.Sprintf("?%x", key)
	}
	slot, n := binary.BigEndian.Uint16(key), int(binary.BigEndian.Uint16(key[2:]))
	if n == kv.SystemLen && len(key) > 4 && key[4] == kv.SystemCleanup {
		name, group, ok := parseCleanupKey(key)
		if !ok {
			return fmt.Sprintf("?%x", key)
		}
		return fmt.Sprintf("cleanup slot=%d %q %q", slot, name, group)
	}
	if n == kv.SystemLen && len(key) >= timeHead && (key[4] == kv.SystemExpiry || key[4] == kv.SystemAgenda) {
		what := "deadline"
		if key[4] == kv.SystemAgenda {
			what = "agenda"
		}
		atMS, name := timeOfKey(key)
		return fmt.Sprintf("%s slot=%d %d %q", what, slot, atMS, name)
	}
	if n == kv.SystemLen && len(key) > 4 && isIntentTag(key[4]) {
		text, _ := printIntentKey(key)
		return text
	}
	if n == kv.SystemLen && len(key) > 5 && key[4] == kv.SystemScripts {
		return fmt.Sprintf("script slot=%d %x", slot, key[5:])
	}
	if n == kv.SystemLen && len(key) > 4 && isLeaseTag(key[4]) {
		return printLeaseKey(key)
	}
	if n == kv.SystemLen {
		return fmt.Sprintf("system slot=%d tag=%q", slot, key[4:])
	}
	if n == indexLen {
		p, name, ok := parseIndexKey(key)
		if !ok {
			return fmt.Sprintf("?%x", key)
		}
		return fmt.Sprintf("index slot=%d hash=%010x %q", slot, p.hash(), name)
	}
	if n != valueLen && len(key) == 4+n {
		return fmt.Sprintf("head slot=%d %q", slot, key[4:])
	}
	if n != valueLen || len(key) <= valuePrefixLen {
		return fmt.Sprintf("?%x", key)
	}
	return printValueKey(slot, binary.BigEndian.Uint64(key[4:]), key[valuePrefixLen], key[valuePrefixLen+1:])
}

// printValueKey describes the key of a record of a value; rest is the key after the kind.
func printValueKey(slot uint16, number uint64, kind byte, rest []byte) string {
	u64 := func(i int) uint64 { return binary.BigEndian.Uint64(rest[i:]) }
	at := fmt.Sprintf("slot=%d #%d", slot, number)
	switch {
	case kind == kindValue && len(rest) == 0:
		return "value " + at
	case (kind == kindEntry || kind == kindChunk) && len(rest) == idBytes:
		what := "entry "
		if kind == kindChunk {
			what = "node " // the word in dumps and in the scripts of testdata
		}
		return what + at + " " + idOfKey(rest).String()
	case kind == kindEntry && len(rest) == idBytes+1 && rest[idBytes] == blockSuffix:
		return "block " + at + " " + idFromBytes(rest).String()
	case kind == kindHoles && len(rest) == idBytes:
		return "holes " + at + " " + idOfKey(rest).String()
	case kind == kindGaps && len(rest) == idBytes:
		return "gaps " + at + " " + idOfKey(rest).String()
	case kind == kindGroup:
		return fmt.Sprintf("group %s %q", at, rest)
	case kind == kindScheduled && len(rest) == idBytes:
		return fmt.Sprintf("scheduled %s @%v", at, idOfKey(rest))
	case kind == kindRepeating:
		return fmt.Sprintf("repeating %s %q", at, rest)
	case kind == kindNewest:
		return fmt.Sprintf("newest %s %x", at, rest)
	case kind == kindLayout && len(rest) == 0:
		return "layout " + at
	case kind == kindListElement && len(rest) == positionBytes:
		return fmt.Sprintf("element %s %d", at, positionOfKey(rest))
	case kind == kindRetry:
		return fmt.Sprintf("retry %s %q", at, rest)
	case kind == kindName && len(rest) >= 8:
		return fmt.Sprintf("consumer-name %s gid=%d %q", at, u64(0), rest[8:])
	case kind == kindConsumer && len(rest) == 16:
		return fmt.Sprintf("consumer %s gid=%d cid=%d", at, u64(0), u64(8))
	case kind == kindPending && len(rest) == 8+idBytes:
		return fmt.Sprintf("pending %s gid=%d %v", at, u64(0), idOfKey(rest))
	case kind == kindOwned && len(rest) == 16+idBytes:
		return fmt.Sprintf("owned %s gid=%d cid=%d %v", at, u64(0), u64(8), idOfKey(rest))
	case kind == kindDue && len(rest) == 16+idBytes:
		return fmt.Sprintf("due %s gid=%d due=%#x %v", at, u64(0), u64(8), idOfKey(rest))
	}
	if k, ok := parseOrderKey(rest); ok && kind == kindOrder {
		return "order " + at + " " + k.print()
	}
	if e, ok := endOfKey(rest); ok && kind == kindEnd {
		return fmt.Sprintf("end %s %d %v", at, e.atMS, e.id)
	}
	if text, ok := printElementKey(kind, at, rest); ok {
		return text
	}
	if what, which, ok := printIDMPKey(kind, rest); ok {
		return what + " " + at + " " + which
	}
	return fmt.Sprintf("? %s kind=%q %x", at, kind, rest)
}
