package protocol

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"

	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// PendingArgs holds the arguments of XPENDING after the group.
type PendingArgs struct {
	Summary   bool
	Retry     bool
	MinIdleMS int64
	From, To  streamid.ID
	Count     int64
	Consumer  []byte
	ByOne     bool // only entries of Consumer
}

// ParsePendingArgs reads the arguments of XPENDING.
func ParsePendingArgs(argv [][]byte) (a PendingArgs, refusal *resp.Value) {
	at := 3 // of RETRY
	if len(argv) > at && command.IsWord(argv[at], "IDLE") {
		at += 2
	}
	if a.Retry = len(argv) > at+3 && command.IsWord(argv[at], "RETRY"); a.Retry {
		argv = slices.Concat(argv[:at], argv[at+1:])
	}
	n := len(argv)
	if n == 3 {
		return PendingArgs{Summary: true}, nil
	}
	if n < 6 || n > 9 {
		return a, &command.ErrSyntax
	}
	i := 3
	if command.IsWord(argv[3], "IDLE") {
		var ok bool
		if a.MinIdleMS, ok = command.ParseInt(argv[4]); !ok {
			return a, &command.ErrNotInteger
		}
		if n < 8 {
			return a, &command.ErrSyntax
		}
		i = 5
	}
	count, ok := command.ParseInt(argv[i+2])
	if !ok {
		return a, &command.ErrNotInteger
	}
	a.Count = max(count, 0)
	if a.From, refusal = parseStart(argv[i]); refusal != nil {
		return a, refusal
	}
	if a.To, refusal = parseEnd(argv[i+1]); refusal != nil {
		return a, refusal
	}
	if i+3 < n { // words after the consumer are ignored, as in Redis
		a.Consumer, a.ByOne = argv[i+3], true
	}
	return a, nil
}

// PendingQuery is an XPENDING whose list can be read in pages.
type PendingQuery struct {
	Summary bool
	From    streamid.ID
	Count   int64

	argv  [][]byte
	start int // index of the first ID among the words
}

// ParsePending reads an XPENDING for the router, which merges the pages of several partitions.
func ParsePending(argv [][]byte) (PendingQuery, *resp.Value) {
	a, refusal := ParsePendingArgs(argv)
	q := PendingQuery{Summary: a.Summary, From: a.From, Count: a.Count, argv: argv, start: 3}
	if len(argv) > q.start && command.IsWord(argv[q.start], "IDLE") {
		q.start += 2
	}
	if a.Retry {
		q.start++
	}
	return q, refusal
}

// Page returns the words that ask for count entries from an ID on. The query must not be a summary.
func (q *PendingQuery) Page(from streamid.ID, count int) [][]byte {
	argv := slices.Clone(q.argv)
	argv[q.start], argv[q.start+2] = from.Append(nil), strconv.AppendInt(nil, int64(count), 10)
	return argv
}

// The bounds of XAUTOCLAIM.
const (
	defaultAutoClaim = 100
	// AutoClaimLooks is the number of entries that may be looked at for each one that may
	// be claimed. For example, COUNT 5 looks at no more than 50.
	AutoClaimLooks = 10
	// MaxAutoClaim bounds the entries that one call claims, because nothing else runs in
	// the shard meanwhile. The cursor in the reply leads to the rest.
	MaxAutoClaim = 10000
	// AutoClaimMemory is the COUNT from which on Redis refuses the call, because the IDs of
	// deleted entries would need a tebibyte of memory.
	AutoClaimMemory = 1 << 36
)

// Refusals of XAUTOCLAIM.
var (
	errAutoMinIdle = resp.Err("ERR Invalid min-idle-time argument for XAUTOCLAIM")
	ErrAutoMemory  = resp.Err("ERR Insufficient memory, failed allocating transient memory, COUNT too high.")
)

// AutoClaimArgs holds the arguments of XAUTOCLAIM after the consumer.
type AutoClaimArgs struct {
	MinIdleMS int64
	Start     streamid.ID
	Count     int64
	JustID    bool
}

// ParseAutoClaimArgs reads the arguments of XAUTOCLAIM as the client has given them.
func ParseAutoClaimArgs(argv [][]byte) (a AutoClaimArgs, refusal *resp.Value) {
	var ok bool
	if a.MinIdleMS, ok = command.ParseInt(argv[4]); !ok {
		return a, &errAutoMinIdle
	}
	if a.Start, refusal = parseStart(argv[5]); refusal != nil {
		return a, refusal
	}
	a.Count = defaultAutoClaim
	for i := 6; i < len(argv); i++ {
		switch {
		case command.IsWord(argv[i], "COUNT") && i+1 < len(argv):
			i++
			if a.Count, ok = command.ParseInt(argv[i]); !ok || a.Count < 1 || a.Count > math.MaxInt64/16 {
				return a, &errCountPositive
			}
		case command.IsWord(argv[i], "JUSTID"):
			a.JustID = true
		default:
			return a, &command.ErrSyntax
		}
	}
	return a, nil
}

// AutoClaim is the arguments of an XAUTOCLAIM, within the bounds of one call.
type AutoClaim struct {
	Start  streamid.ID
	Count  int // of entries that it may claim or drop
	Looks  int // of pending entries that it may look at
	JustID bool
}

// ParseAutoClaim reads an XAUTOCLAIM for the router, which applies the bounds of one call to all partitions together.
func ParseAutoClaim(argv [][]byte) (AutoClaim, *resp.Value) {
	a, refusal := ParseAutoClaimArgs(argv)
	if refusal == nil && a.Count >= AutoClaimMemory {
		refusal = &ErrAutoMemory
	}
	count := int(min(a.Count, MaxAutoClaim))
	return AutoClaim{a.Start, count, count * AutoClaimLooks, a.JustID}, refusal
}

const maxReplayIDs = 1000

var errReplayMany = resp.Err(fmt.Sprintf("ERR XREPLAY takes at most %d IDs", maxReplayIDs))

// ParseReplay reads the IDs and the option of XREPLAY.
func ParseReplay(argv [][]byte) (ids []streamid.ID, readd bool, refusal *resp.Value) {
	words := argv[3:]
	if readd = command.IsWord(words[0], "READD"); readd {
		words = words[1:]
	}
	switch n, ok := command.ParseInt(words[1]); {
	case bytes.Equal(argv[1], argv[2]):
		refusal = &keyspace.ErrSameObject
	case !command.IsWord(words[0], "IDS"):
		refusal = detail.Got(ErrIDsRequired, words[0])
	case !ok || n < 1:
		refusal = detail.Got(ErrNumIDs, words[1])
	case n != int64(len(words)-2):
		refusal = &ErrNumIDsCount
	case n > maxReplayIDs:
		refusal = &errReplayMany
	default:
		ids, refusal = ParseNamedIDs(words[2:])
	}
	return ids, readd, refusal
}
