package entries

import (
	"encoding/binary"
	"math"

	"millrace/internal/base/replybuf"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// entryList is a reply [[id, [field, value, …]], …] that is encoded while it grows. As Values, an
// entry of one field would take two allocations and three times the memory.
type entryList struct {
	N        int // entries
	B        []byte
	memory   *replybuf.Builder // nil in a record or a transaction
	expected uint64            // most entries that may come; zero: unknown
	ahead    int               // most bytes to reserve for them at once, beyond a doubling
}

// These bound the memory that lists reserve for entries to come. Those may never come, because a stream ends or reaches its
// share of the reply.
const (
	// sampleBytes is the length from which a list expects that its other entries are as long as those so far.
	sampleBytes = 32 << 10
	// replyAhead is for all lists of a reply, unless it has only one, in reused memory.
	replyAhead = 1 << 20
)

// newList returns one of so many lists of a reply. At most expected entries will be added to it; zero: it is not known.
func newList(tx *store.Tx, expected uint64, lists int) entryList {
	l := entryList{memory: tx.Lists, expected: expected, ahead: min(sampleBytes, replyAhead/lists)}
	if lists == 1 && tx.Lists != nil {
		l.ahead = tx.Lists.Most
	}
	return l
}

// Reply returns the list as a reply, which shares its memory.
func (l *entryList) Reply() resp.Value { return resp.Encoded(l.N, l.B) }

// Add appends the entry id with the value raw, which it copies. It returns keyspace.ErrReplySize if there is no memory for it.
func (l *entryList) Add(id streamid.ID, raw []byte) error {
	if need := mostReplyBytes(raw); cap(l.B)-len(l.B) < need {
		var ok bool
		if l.B, ok = l.memory.Grow(l.B, need, l.likelyBytes(need)); !ok {
			return keyspace.ErrReplySize
		}
	}
	b, err := AppendEntryReply(resp.AppendArrayLen(l.B, 2), id, raw)
	if err != nil {
		return err
	}
	l.N, l.B = l.N+1, b
	return nil
}

// mostReplyBytes bounds the reply for the entry with the value raw.
func mostReplyBytes(raw []byte) int {
	const (
		idBytes   = 64 // with the heads of both arrays
		pairBytes = 20 // the lengths and line ends of a field and its value, less the lengths in raw
	)
	pairs, _ := binary.Uvarint(raw)
	return idBytes + len(raw) + pairBytes*int(min(pairs, uint64(len(raw))))
}

// likelyBytes returns how many bytes to reserve, from an entry on that needs so many. A list grows by at least an eighth,
// because otherwise its copies would take quadratic time.
func (l *entryList) likelyBytes(need int) int {
	likely := l.estimate(need)
	if l.memory != nil && l.memory.Most > 0 {
		likely = min(likely, l.memory.Most-len(l.B))
	}
	return max(likely, len(l.B)/8)
}

// estimate returns how many bytes the list will probably still get, as far as it may reserve them.
func (l *entryList) estimate(need int) int {
	if l.expected <= uint64(l.N) {
		return len(l.B)
	}
	each := need
	if l.N > 0 {
		each = len(l.B) / l.N
	}
	left := int(min(l.expected-uint64(l.N), math.MaxInt32))
	rest := need + left*(each+each/32)
	if len(l.B) < sampleBytes/2 {
		return min(rest, l.ahead, sampleBytes)
	}
	return min(rest, max(l.ahead-len(l.B), len(l.B)))
}
