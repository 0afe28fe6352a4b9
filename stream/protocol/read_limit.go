package protocol

import (
	"slices"

	"millrace/internal/format/cold"
	"millrace/resp"
)

// MaxReadBytes bounds the memory of a reply of XREAD. The reply ends at the entry that
// reaches it, and the caller continues after that entry. With the largest entry, it is below a client's output limit.
const MaxReadBytes = 32 << 20

// MaxReadGroupBytes bounds the reply of one XREADGROUP in a Raft record, because nothing else runs in the shard meanwhile. Its
// streams share the bound (entries/read_shares.go), and the next call gets the rest.
const MaxReadGroupBytes = 1 << 20

// MaxClaimSkips bounds the pending entries that one XREADGROUP with CLAIM skips. The next one goes on
// after them.
const MaxClaimSkips = 20_000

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

	// The parts of entries.MaxExamined and of the skips that are kept for other streams; see entries/read_shares.go.
	HeldExamined, HeldSkips int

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

// AdmitsLast reports whether the reply can take a last delivery. If so, it is full after its next entry.
func (l *ReadLimit) AdmitsLast() bool {
	if l.Entries > 0 || l.Joined {
		return false
	}
	l.single = true
	return true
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

// BulkLen returns the number of bytes that a bulk string of n bytes takes in a reply.
func BulkLen(n int) int { return 1 + Digits(uint64(n)) + 2 + n + 2 }

// Digits returns the number of decimal digits of n.
func Digits(n uint64) int {
	d := 1
	for ; n >= 10; n /= 10 {
		d++
	}
	return d
}
