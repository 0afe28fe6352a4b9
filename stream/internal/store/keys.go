package store

import (
	"encoding/binary"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/streamid"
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
//	'e'   ID                         entry                              entry.go
//	'e'   ID, 'b'                    block of entries up to this one    entry_block.go
//	'x'   ID                         deleted entries of that block      entry_block_holes.go
//	'G'   ID                         deleted entries of a cold block    cold_gaps.go
//	'n'   ID                         chunk that begins there            entry_chunk.go
//	'd'   n u16, producer, text      idempotent ID                      idmp.go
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
//	'r'   group name                 group with a retry policy          retry.go
//	'a'   DueMS u64, number u64      scheduled entry                    entries/scheduled.go
//	'y'   name                       ticket of a repeating entry
//	'l'   AtMS u64, ID               deadline of an entry               entry_ends.go
//	'k'   hash 16 B                  newest entry with a value          retention/compaction.go
//	'L'   –                          layout of a root or a partition    partition.go
//
// gid and cid are numbers that groups and consumers get when they are created. They are never used again, so that a key
// left from a destroyed group cannot be taken for one of a new group. due is the place in the order of claims:
// PendingEntry.Due.
const (
	KindEntry     = 'e'
	KindHoles     = 'x'
	KindGaps      = 'G'
	KindChunk     = 'n'
	KindGroup     = 'g'
	KindName      = 'i'
	KindConsumer  = 'c'
	KindPending   = 'p'
	KindOwned     = 'q'
	KindDue       = 't'
	KindOrder     = 'O'
	KindIID       = 'd'
	KindIIDOrder  = 'f'
	KindIIDAge    = 'w'
	KindProducer  = 'u'
	KindEnd       = 'l'
	KindRetry     = 'r'
	KindScheduled = 'a'
	KindRepeating = 'y'
	KindNewest    = 'k'
	KindLayout    = 'L'
)

// The functions whose names begin with Append add a key of a consumer group to dst. prefix is Head.Prefix.

// AppendGroupKey appends the key of a group's record.
func AppendGroupKey(dst, prefix, group []byte) []byte {
	return append(append(append(dst, prefix...), KindGroup), group...)
}

// AppendRetryKey appends the key that marks a group with a retry policy. prefix is that of its stream.
//
//	 0      2        4        12    13
//	+------+--------+--------+-----+------------+
//	| slot | 0xFFFD | number | 'r' | group name |
//	| u16  | u16    | u64    |     |            |
//	+------+--------+--------+-----+------------+
func AppendRetryKey(dst, prefix, group []byte) []byte {
	return append(append(append(dst, prefix...), KindRetry), group...)
}

// AppendGIDKey appends the common prefix of all keys of one kind of one group.
func AppendGIDKey(dst, prefix []byte, kind byte, gid uint64) []byte {
	return binary.BigEndian.AppendUint64(append(append(dst, prefix...), kind), gid)
}

// AppendConsumerNameKey appends the key under which a consumer's name leads to its number.
func AppendConsumerNameKey(dst, prefix []byte, gid uint64, consumer []byte) []byte {
	return append(AppendGIDKey(dst, prefix, KindName, gid), consumer...)
}

// AppendConsumerKey appends the key of a consumer's record.
func AppendConsumerKey(dst, prefix []byte, gid, cid uint64) []byte {
	return binary.BigEndian.AppendUint64(AppendGIDKey(dst, prefix, KindConsumer, gid), cid)
}

// AppendPendingKey appends the key of the run that starts at id.
func AppendPendingKey(dst, prefix []byte, gid uint64, id streamid.ID) []byte {
	return id.AppendBytes(AppendGIDKey(dst, prefix, KindPending, gid))
}

// AppendOwnedKey appends the key of that run in the index by owner.
func AppendOwnedKey(dst, prefix []byte, gid, cid uint64, id streamid.ID) []byte {
	return id.AppendBytes(binary.BigEndian.AppendUint64(AppendGIDKey(dst, prefix, KindOwned, gid), cid))
}

// AppendDueKey appends the key of that run in the order of claims.
func AppendDueKey(dst, prefix []byte, gid, due uint64, id streamid.ID) []byte {
	return id.AppendBytes(binary.BigEndian.AppendUint64(AppendGIDKey(dst, prefix, KindDue, gid), due))
}

// NamedKey returns the key of h's record of a kind whose rest is name.
func (h *Head) NamedKey(kind byte, name []byte) []byte {
	return append(append(slices.Clip(h.Prefix), kind), name...)
}

// IDSpan returns the range [lo, hi) of the keys of a kind from one ID to another, both
// included.
func (h *Head) IDSpan(kind byte, from, to streamid.ID) (lo, hi []byte) {
	prefix := append(slices.Clip(h.Prefix), kind)
	return from.AppendBytes(prefix), append(to.AppendBytes(slices.Clip(prefix)), 0)
}

// IDKey returns the key of h's record of kind at id. It is valid until the next key is
// built.
func (tx *Tx) IDKey(h *Head, kind byte, id streamid.ID) []byte {
	tx.KeyBuf = id.AppendBytes(append(append(tx.KeyBuf[:0], h.Prefix...), kind))
	return tx.KeyBuf
}

// Bounds returns the range [lo, hi) of the keys of h's records of kind from from to to, both
// included. It is valid until the next key is built.
func (tx *Tx) Bounds(h *Head, kind byte, from, to streamid.ID) (lo, hi []byte) {
	b := from.AppendBytes(append(append(tx.KeyBuf[:0], h.Prefix...), kind))
	n := len(b)
	b = to.AppendBytes(append(append(b, h.Prefix...), kind))
	b = append(b, 0) // right after to
	tx.KeyBuf = b
	return b[:n:n], b[n:]
}

// IDOfKey returns the ID at the end of an entry, chunk, pending, owned or due key. In the last three
// it is the start of a run.
func IDOfKey(key []byte) streamid.ID { return streamid.FromBytes(key[len(key)-streamid.Size:]) }

// DueOfKey returns the place in the order of claims in a due key.
func DueOfKey(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-streamid.Size-8:]) }

// IsPending reports whether key is the key of a run of pending entries.
func IsPending(key []byte) bool {
	return len(key) > keyspace.ValuePrefixLen && binary.BigEndian.Uint16(key[2:]) == keyspace.ValueLen && key[keyspace.ValuePrefixLen] == KindPending
}
