package streams

import (
	"errors"
	"fmt"
	"slices"

	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// entryList is a reply [[id, [field, value, …]], …] that is encoded while it grows. As Values, an
// entry of one field would take two allocations and three times the memory.
type entryList struct {
	n        int // entries
	b        []byte
	expected uint64 // most entries that may come; zero: unknown
}

// listAhead bounds the memory that entryList reserves for entries to come.
const listAhead = 64 << 10

// MaxListBuf bounds the memory that reads on a view leave to later ones.
const MaxListBuf = 64 << 10

// newList returns a list to which at most expected entries will be added; zero: it is not known.
func (tx *Tx) newList(expected uint64) entryList {
	l := entryList{b: tx.listBuf[:0], expected: expected}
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
		b = slices.Grow(b, int(min(uint64(len(b))*(l.expected-8)/7, listAhead)))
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
