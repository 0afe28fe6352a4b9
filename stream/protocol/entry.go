package protocol

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// MaxEntryFields bounds the fields of an entry, because each takes 144 bytes in a reply of XREADGROUP, even if
// it is empty.
const MaxEntryFields = 1 << 16

var ErrEntryFields = resp.Err(fmt.Sprintf("ERR an entry has at most %d fields", MaxEntryFields))

// AppendEntry appends the value of an entry with these words: field, value, field, value …
//
// The ID is in the key, or in the block (store/entry_block.go).
// The format has no version of its own: the version of the stream's head covers it.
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
	r := keyspace.NewReader(raw)
	pairs := r.Uvarint()
	if pairs > uint64(len(raw)) {
		return nil, fmt.Errorf("stream: entry of %d bytes claims %d fields", len(raw), pairs)
	}
	words := make([][]byte, 0, 2*pairs)
	for range 2 * pairs {
		words = append(words, r.Bytes())
	}
	ReadEnd(&r)
	if !r.Done() {
		return nil, fmt.Errorf("stream: entry of %d bytes cannot be decoded", len(raw))
	}
	return words, nil
}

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
		if _, ok := ParseID(id, 0); !ok {
			return &ErrInvalidID
		}
	}
	return nil
}

// ReadLimit counts the entries and bytes of one reply of XREAD or XREADGROUP against its
// MAXCOUNT and MAXSIZE.
type ReadLimit struct {
	Entries  int64 // in the reply so far
	Bytes    int64 // of the reply so far, as RESP2
	MaxCount int64 // zero: no limit
	MaxSize  int64 // zero: no limit
	Memory   int   // bytes of memory that the reply may still take
	Skips    int   // units for entries that the call may still pass over, and for filters
	Examined int   // entries of ordered groups so far; see entries.MaxExamined
	Probed   int   // units of their probes so far; see groups.probeUnits

	HeldExamined, HeldSkips int // the parts of entries.MaxExamined and of the skips that are kept for other streams; see entries/read_shares.go

	Joined bool // whether the router joins the reply with other entries; see groups/retry_last.go
	single bool // whether the first entry ends the reply

	Isolation Isolation // see groups/retry_isolation.go

	Passed  *cold.Miss // of the first cold entry that an XREADGROUP has passed over; see groups/cold_pass.go
	Dropped bool       // whether it has dropped groups.maxGoneRetries pending entries
}

// Full reports whether no further entry may follow. MAXSIZE never excludes the first entry.
func (l *ReadLimit) Full() bool {
	if l.Entries == 0 {
		return l.Memory < 0
	}
	atCount := l.MaxCount > 0 && l.Entries >= l.MaxCount
	atSize := l.MaxSize > 0 && l.Bytes >= l.MaxSize
	return atCount || atSize || l.Memory < 0 || l.single
}

// Stream counts the bytes around the entries of one stream.
func (l *ReadLimit) Stream(key []byte) {
	l.Bytes += int64(len("*2\r\n") + BulkLen(len(key)) + len("*1\r\n"))
}

// Entry counts the reply of one entry.
func (l *ReadLimit) Entry(v resp.Value) { l.Encoded(ReplyLen(v)) }

// Encoded counts an entry whose reply takes n bytes in RESP2.
func (l *ReadLimit) Encoded(n int) {
	l.Entries++
	l.Bytes += int64(n)
}

// ReadTaken returns the numbers of entries and bytes that a reply of XREAD or XREADGROUP,
// in either protocol version, counts against MAXCOUNT and MAXSIZE. The router uses it for
// calls over several shards.
func ReadTaken(reply resp.Value) (entries, bytes int64) {
	var l ReadLimit
	take := func(pair []resp.Value) {
		if len(pair) < 2 || len(pair[1].Elems) == 0 {
			return
		}
		l.Stream(pair[0].Str)
		for _, v := range pair[1].Elems {
			l.Entry(v)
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
	return l.Entries, l.Bytes
}

// ReplyLen returns the number of bytes of an entry's reply in RESP2. It does not use the
// client's protocol version, because all replicas must compute the same number.
func ReplyLen(v resp.Value) int {
	switch v.Kind {
	case resp.KindBulk:
		return BulkLen(len(v.Str))
	case resp.KindInt:
		return 1 + Digits(uint64(max(v.Int, -v.Int))) + 2
	case resp.KindEncoded:
		return 1 + Digits(uint64(v.Int)) + 2 + len(v.Str)
	case resp.KindArray:
		n := 1 + Digits(uint64(len(v.Elems))) + 2
		for _, e := range v.Elems {
			n += ReplyLen(e)
		}
		return n
	}
	return len("$-1\r\n")
}

func BulkLen(n int) int { return 1 + Digits(uint64(n)) + 2 + n + 2 }

func Digits(n uint64) int {
	d := 1
	for ; n >= 10; n /= 10 {
		d++
	}
	return d
}

// CompileFilter returns the filter of an expression, or its refusal.
func CompileFilter(text string) (*filter.Filter, *resp.Value) {
	f, err := filter.Compile(text)
	if err != nil {
		return nil, new(resp.Err("ERR " + command.Printable([]byte(err.Error()), 256)))
	}
	return f, nil
}

// Project takes all fields out of the reply for an entry that are not among names. Without names, all stay.
func Project(entry resp.Value, names [][]byte) resp.Value {
	if len(names) == 0 {
		return entry
	}
	all := entry.Elems[1].Elems
	kept := all[:0]
	for i := 0; i < len(all); i += 2 {
		if slices.ContainsFunc(names, func(name []byte) bool { return bytes.Equal(name, all[i].Str) }) {
			kept = append(kept, all[i], all[i+1])
		}
	}
	entry.Elems[1].Elems = kept
	return entry
}
