package protocol

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/streamid"
)

// MaxEntryFields bounds the fields of an entry, because each takes 144 bytes in a reply of XREADGROUP, even if
// it is empty.
const MaxEntryFields = 1 << 16

// ErrEntryFields refuses an entry with more than MaxEntryFields fields.
var ErrEntryFields = resp.Err(fmt.Sprintf("ERR an entry has at most %d fields", MaxEntryFields))

// AppendEntry appends the value of an entry with these words: field, value, field, value …
//
// The ID is in the key, or in the block (store/entry_block.go). The format has no version of its own, because the version
// of the stream's head covers it.
//
//	+---------+----------+-------+----------+-------+----
//	| pairs   | n        | field | n        | value | …
//	| uvarint | uvarint  | n B   | uvarint  | n B   |
//	+---------+----------+-------+----------+-------+----
//
// If the entry has a deadline (retention/entry_ttl.go), that follows as a uvarint, in ms.
func AppendEntry(dst []byte, words [][]byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(words)/2))
	for _, w := range words {
		dst = wire.AppendBytes(dst, w)
	}
	return dst
}

// EntryWords returns the words of an entry's value. They share memory with raw.
func EntryWords(raw []byte) ([][]byte, error) {
	words, _, err := decodeEntry(raw)
	return words, err
}

// decodeEntry is EntryWords, and also returns the deadline of the entry, or zero.
func decodeEntry(raw []byte) (words [][]byte, endMS int64, err error) {
	r := keyspace.NewReader(raw)
	pairs := r.Uvarint()
	if pairs > uint64(len(raw)) {
		return nil, 0, fmt.Errorf("stream: entry of %d bytes claims %d fields", len(raw), pairs)
	}
	words = make([][]byte, 0, 2*pairs)
	for range 2 * pairs {
		words = append(words, r.Bytes())
	}
	endMS = ReadEnd(&r)
	if !r.Done() {
		return nil, 0, fmt.Errorf("stream: entry of %d bytes cannot be decoded", len(raw))
	}
	return words, endMS, nil
}

// ReadEnd reads the deadline behind the words of an entry, or zero if there is none.
func ReadEnd(r *keyspace.Reader) int64 {
	if len(r.Rest) == 0 {
		return 0
	}
	atMS := r.Uvarint()
	if atMS == 0 {
		r.Bad = true
	}
	return int64(atMS)
}

// ReadID returns an ID that streamid.ID.AppendBytes wrote.
func ReadID(r *keyspace.Reader) streamid.ID { return streamid.ID{MS: r.U64(), Seq: r.U64()} }

// ReadShortID returns an ID that streamid.ID.AppendShort wrote.
func ReadShortID(r *keyspace.Reader) streamid.ID {
	return streamid.ID{MS: r.Uvarint(), Seq: r.Uvarint()}
}

// StoredID reads a record that is an ID.
func StoredID(b []byte) (streamid.ID, error) {
	r := keyspace.NewReader(b)
	id := ReadID(&r)
	return id, r.Err("stored ID", nil)
}
