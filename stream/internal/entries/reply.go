package entries

import (
	"errors"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// IDReply returns id as a bulk string.
func IDReply(id streamid.ID) resp.Value { return resp.Bulk(id.Append(make([]byte, 0, 24))) }

// Reply returns the reply [id, [field, value, …]]. It copies raw.
func Reply(id streamid.ID, raw []byte) (resp.Value, error) { return ReplyWith(id, raw, 0) }

// ReplyWith is Reply with extra more elements after the fields: Elems[2:],
// which the caller fills.
func ReplyWith(id streamid.ID, raw []byte, extra int) (resp.Value, error) {
	// Two allocations: one for the text of the ID and the copy, one for all elements.
	buf := id.Append(make([]byte, 0, 41+len(raw)))
	n := len(buf)
	buf = append(buf, raw...)
	elems, err := replyElems(buf[n:], 2+extra)
	if err != nil {
		return resp.Value{}, fmt.Errorf("entry %v: %w", id, err)
	}
	elems[0] = resp.Bulk(buf[:n:n])
	elems[1] = resp.Array(elems[2+extra:]...)
	return resp.Array(elems[: 2+extra : 2+extra]...), nil
}

// replyElems returns the fields and values of raw as reply elements, after head empty
// elements that the caller fills. They share memory with raw.
func replyElems(raw []byte, head int) ([]resp.Value, error) {
	r := keyspace.NewReader(raw)
	pairs := r.Uvarint()
	if pairs > uint64(len(raw)) {
		return nil, fmt.Errorf("stream: entry of %d bytes claims %d fields", len(raw), pairs)
	}
	elems := make([]resp.Value, head, head+2*int(pairs))
	for range 2 * pairs {
		elems = append(elems, resp.Bulk(r.Bytes()))
	}
	protocol.ReadEnd(&r)
	if !r.Done() {
		return nil, fmt.Errorf("stream: entry of %d bytes cannot be decoded", len(raw))
	}
	return elems, nil
}

// AppendEntryReply appends the two elements of an entry's reply: the ID, and the array of fields and values.
func AppendEntryReply(b []byte, id streamid.ID, raw []byte) ([]byte, error) {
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
	protocol.ReadEnd(&r)
	if !r.Done() {
		return nil, fmt.Errorf("stream: entry %v of %d bytes cannot be decoded", id, len(raw))
	}
	return b, nil
}

// EntryReplyLen returns the number of bytes that AppendEntryReply appends. It fails for the same entries.
func EntryReplyLen(id streamid.ID, raw []byte) (int, error) {
	r := keyspace.NewReader(raw)
	pairs := r.Uvarint()
	if pairs > uint64(len(raw)) {
		return 0, fmt.Errorf("stream: entry %v of %d bytes claims %d fields", id, len(raw), pairs)
	}
	n := protocol.BulkLen(protocol.Digits(id.MS) + len("-") + protocol.Digits(id.Seq))
	n += len("*\r\n") + protocol.Digits(2*pairs)
	for range 2 * pairs {
		n += protocol.BulkLen(len(r.Bytes()))
	}
	protocol.ReadEnd(&r)
	if !r.Done() {
		return 0, fmt.Errorf("stream: entry %v of %d bytes cannot be decoded", id, len(raw))
	}
	return n, nil
}

// ReplySize returns a counter of the memory that the reply of the present command may still take.
func ReplySize(tx *store.Tx) *store.ReplySize {
	return &store.ReplySize{Left: tx.Room(keyspace.MaxReplyMemory)}
}

// SizedReply returns the reply v, or a refusal if err is keyspace.ErrReplySize.
func SizedReply(tx *store.Tx, v resp.Value, err error) (resp.Value, error) {
	if errors.Is(err, keyspace.ErrReplySize) {
		return keyspace.Refused(tx.TooLarge(&errRangeTooLarge))
	}
	return v, err
}

var errRangeTooLarge = resp.Err("ERR the reply would take more than 128 MiB of memory; ask for fewer entries with COUNT, if the command has it")
