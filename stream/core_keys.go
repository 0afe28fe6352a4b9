package streams

import (
	"encoding/binary"
	"slices"

	"millrace/internal/keyspace"
)

// All records of a stream but its head begin with the prefix of its value, which keyspace/layout.go explains. A byte for
// the kind follows. Integers are big-endian, and an ID is ms u64, seq u64, so byte order is ID order.
//
//	 0      2        4        12     13
//	+------+--------+--------+------+------+
//	| slot | 0xFFFD | number | kind | rest |
//	| u16  | u16    | u64    | u8   |      |
//	+------+--------+--------+------+------+
//
//	kind  rest                       record                             see
//	'e'   ID                         entry                              entries.go
//	'e'   ID, 'b'                    block of entries up to this one    entries_block.go
//	'x'   ID                         deleted entries of that block      entries_block_holes.go
//	'G'   ID                         deleted entries of a cold block    cold_gaps.go
//	'n'   ID                         chunk that begins there            entries_chunk.go
//	'd'   n u16, producer, text      idempotent ID                      entries_idmp.go
//	'f'   n u16, producer, u64       the same, by producer and age
//	'w'   u64                        the same, by age
//	'u'   producer                   producer
//	'g'   group name                 group                              group.go
//	'i'   gid u64, consumer name     consumer's number
//	'c'   gid u64, cid u64           consumer
//	'p'   gid u64, ID                run of pending entries             pending_run_format.go
//	'q'   gid u64, cid u64, ID       the same, by owner
//	't'   gid u64, due u64, ID       the same, in the order of claims
//	'O'   gid u64, epoch u64, …      busy keys and parked entries       ordered_format.go
//	'r'   group name                 group with a retry policy          queue_retry_due.go
//	'a'   dueMS u64, number u64      scheduled entry                    queue_scheduled.go
//	'y'   name                       ticket of a repeating entry
//	'l'   atMS u64, ID               deadline of an entry               retention_entry_ttl.go
//	'k'   hash 16 B                  newest entry with a value          retention_compaction.go
//	'L'   –                          layout of a root or a partition    partition.go
//
// gid and cid are numbers that groups and consumers get when they are created. They are never used again, so that a key
// left from a destroyed group cannot be taken for one of a new group. due is the place in the order of claims:
// pendingEntry.due.
const (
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
	kindEnd       = 'l'
	kindRetry     = 'r'
	kindScheduled = 'a'
	kindRepeating = 'y'
	kindNewest    = 'k'
	kindLayout    = 'L'
)

// The functions below append a key of a consumer group to dst. prefix comes from
// keyspace.ValuePrefix.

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

// namedKey returns the key of h's record of a kind whose rest is name.
func (h *Head) namedKey(kind byte, name []byte) []byte {
	return append(append(slices.Clip(h.Prefix), kind), name...)
}

// idSpan returns the range [lo, hi) of the keys of a kind from one ID to another, both
// included.
func (h *Head) idSpan(kind byte, from, to ID) (lo, hi []byte) {
	prefix := append(slices.Clip(h.Prefix), kind)
	return from.appendBytes(prefix), append(to.appendBytes(slices.Clip(prefix)), 0)
}

// idOfKey returns the ID at the end of an entry, chunk, pending, owned or due key. In the last three
// it is the start of a run.
func idOfKey(key []byte) ID { return idFromBytes(key[len(key)-idBytes:]) }

// dueOfKey returns the place in the order of claims in a due key.
func dueOfKey(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-idBytes-8:]) }

// IsPending reports whether key is the key of a run of pending entries.
func IsPending(key []byte) bool {
	return len(key) > keyspace.ValuePrefixLen && binary.BigEndian.Uint16(key[2:]) == keyspace.ValueLen && key[keyspace.ValuePrefixLen] == kindPending
}
