package streams

import (
	"errors"
	"fmt"
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// entryList is a reply [[id, [field, value, …]], …] that is encoded while it grows. As Values, an
// entry of one field would take two allocations and three times the memory.
type entryList struct {
	n        int // entries
	b        []byte
	expected uint64 // most entries that may come; zero: unknown
	ahead    uint64 // most bytes to reserve for them
}

// These bound the memory that one list, and all lists of a reply, reserve for entries to come. Those may never come, because a
// stream ends or reaches its share of the reply.
const (
	listAhead  = 64 << 10
	replyAhead = 1 << 20
)

// MaxListBuf bounds the memory that reads on a view leave to later ones.
const MaxListBuf = 64 << 10

// newList returns one of so many lists of a reply. At most expected entries will be added to it; zero: it is not known.
func (tx *Tx) newList(expected uint64, lists int) entryList {
	l := entryList{b: tx.listBuf[:0], expected: expected, ahead: uint64(min(listAhead, replyAhead/lists))}
	tx.listBuf = nil
	return l
}

// keepList leaves the memory of l to the next command on the view. By then the reply was encoded.
func (tx *Tx) keepList(l *entryList) {
	if tx.notes != nil && cap(l.b) <= MaxListBuf {
		tx.notes.listBuf = l.b
	}
}

// reply returns the list.
func (l *entryList) reply() resp.Value { return resp.Encoded(l.n, l.b) }

// add appends the entry id with the value raw, which it copies.
func (l *entryList) add(id ID, raw []byte) error {
	b, err := appendEntryReply(resp.AppendArrayLen(l.b, 2), id, raw)
	if err != nil {
		return err
	}
	if l.n++; l.n == 8 && l.expected > 8 { // the others are probably as long as these
		b = slices.Grow(b, int(min(uint64(len(b))*(l.expected-8)/7, l.ahead)))
	}
	l.b = b
	return nil
}

// appendEntryReply appends the two elements of an entry's reply: the ID, and the array of fields and values.
func appendEntryReply(b []byte, id ID, raw []byte) ([]byte, error) {
	r := keyspace.NewReader(raw)
	pairs := r.Uvarint()
	if pairs > uint64(len(raw)) {
		return nil, fmt.Errorf("stream: entry %v of %d bytes claims %d fields", id, len(raw), pairs)
	}
	var text [41]byte
	b = resp.AppendBulk(b, id.Append(text[:0]))
	b = resp.AppendArrayLen(b, int(2*pairs))
	for range 2 * pairs {
		b = resp.AppendBulk(b, r.Bytes())
	}
	readEnd(&r)
	if !r.Done() {
		return nil, fmt.Errorf("stream: entry %v of %d bytes cannot be decoded", id, len(raw))
	}
	return b, nil
}

// replySize counts the memory of a reply that has a row for each group, consumer or pending entry.
type replySize struct{ left int }

func (tx *Tx) replySize() *replySize { return &replySize{left: tx.Room(keyspace.MaxReplyMemory)} }

// add counts a row. It returns keyspace.ErrReplySize if the reply is too large with it.
func (s *replySize) add(row *resp.Value) error {
	return s.take(keyspace.ValueBytes + keyspace.ReplyMemory(row))
}

// take is add for n bytes.
func (s *replySize) take(n int) error {
	if s.left -= n; s.left < 0 {
		return keyspace.ErrReplySize
	}
	return nil
}

// sized returns the reply v, or a refusal if err is keyspace.ErrReplySize.
func (tx *Tx) sized(v resp.Value, err error) (resp.Value, error) {
	if errors.Is(err, keyspace.ErrReplySize) {
		return keyspace.Refused(tx.TooLarge(&errRangeTooLarge))
	}
	return v, err
}

var errRangeTooLarge = resp.Err("ERR the reply would take more than 128 MiB of memory; ask for fewer entries with COUNT, if the command has it")

// ReadIDRefusal returns the refusal of an ID that XREADGROUP, or XREAD when group is false,
// does not accept for any stream, or nil. The router uses it for calls over several shards.
func ReadIDRefusal(id []byte, group bool) *resp.Value {
	switch string(id) {
	case "$":
		if group {
			return &errDollarID
		}
	case "+":
		if group {
			return &errPlusID
		}
	case ">":
		if !group {
			return &errReadGreater
		}
	default:
		if _, ok := parseID(id, 0); !ok {
			return &errInvalidID
		}
	}
	return nil
}

// readLimit counts the entries and bytes of one reply of XREAD or XREADGROUP against its
// MAXCOUNT and MAXSIZE.
type readLimit struct {
	entries  int64 // in the reply so far
	bytes    int64 // of the reply so far, as RESP2
	maxCount int64 // zero: no limit
	maxSize  int64 // zero: no limit
	memory   int   // bytes of memory that the reply may still take
	skips    int   // units for entries that the call may still pass over, and for filters
	examined int   // entries of ordered groups so far; see maxExamined
	probed   int   // units of their probes so far; see probeUnits

	heldExamined, heldSkips int // the parts of maxExamined and of the skips that are kept for other streams; see entries_reply_shares.go

	joined bool // whether the router joins the reply with other entries; see queue_retry_last.go
	single bool // whether the first entry ends the reply

	isolation isolation // see queue_retry_isolation.go

	passed  *cold.Miss // of the first cold entry that an XREADGROUP has passed over; see cold_pass.go
	dropped bool       // whether it has dropped maxGoneRetries pending entries
}

// full reports whether no further entry may follow. MAXSIZE never excludes the first entry.
func (l *readLimit) full() bool {
	if l.entries == 0 {
		return l.memory < 0
	}
	atCount := l.maxCount > 0 && l.entries >= l.maxCount
	atSize := l.maxSize > 0 && l.bytes >= l.maxSize
	return atCount || atSize || l.memory < 0 || l.single
}

// stream counts the bytes around the entries of one stream.
func (l *readLimit) stream(key []byte) {
	l.bytes += int64(len("*2\r\n") + bulkLen(len(key)) + len("*1\r\n"))
}

// entry counts the reply of one entry.
func (l *readLimit) entry(v resp.Value) { l.encoded(replyLen(v)) }

// encoded counts an entry whose reply takes n bytes in RESP2.
func (l *readLimit) encoded(n int) {
	l.entries++
	l.bytes += int64(n)
}

// ReadTaken returns the numbers of entries and bytes that a reply of XREAD or XREADGROUP,
// in either protocol version, counts against MAXCOUNT and MAXSIZE. The router uses it for
// calls over several shards.
func ReadTaken(reply resp.Value) (entries, bytes int64) {
	var l readLimit
	take := func(pair []resp.Value) {
		if len(pair) < 2 || len(pair[1].Elems) == 0 {
			return
		}
		l.stream(pair[0].Str)
		for _, v := range pair[1].Elems {
			l.entry(v)
		}
	}
	if reply.Kind == resp.KindMap {
		for pair := range slices.Chunk(reply.Elems, 2) {
			take(pair)
		}
	} else {
		for _, v := range reply.Elems {
			take(v.Elems)
		}
	}
	return l.entries, l.bytes
}

// replyLen returns the number of bytes of an entry's reply in RESP2. It does not use the
// client's protocol version, because all replicas must compute the same number.
func replyLen(v resp.Value) int {
	switch v.Kind {
	case resp.KindBulk:
		return bulkLen(len(v.Str))
	case resp.KindInt:
		return 1 + digits(uint64(max(v.Int, -v.Int))) + 2
	case resp.KindEncoded:
		return 1 + digits(uint64(v.Int)) + 2 + len(v.Str)
	case resp.KindArray:
		n := 1 + digits(uint64(len(v.Elems))) + 2
		for _, e := range v.Elems {
			n += replyLen(e)
		}
		return n
	}
	return len("$-1\r\n")
}

func bulkLen(n int) int { return 1 + digits(uint64(n)) + 2 + n + 2 }

func digits(n uint64) int {
	d := 1
	for ; n >= 10; n /= 10 {
		d++
	}
	return d
}
