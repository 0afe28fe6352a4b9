package streams

import (
	"encoding/binary"
	"slices"

	"millrace/internal/state/keyspace"
)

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
