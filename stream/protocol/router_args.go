package protocol

import (
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// The router answers some reads of a partitioned stream itself. These functions give it the parsers of the commands.

// ParseReadID reads an ID of XREAD other than "$" and "+".
func ParseReadID(word []byte) (streamid.ID, *resp.Value) {
	id, _ := ParseID(word, 0)
	return id, ReadIDRefusal(word, false)
}

// StreamInfoArgs holds the options of XINFO STREAM.
type StreamInfoArgs struct {
	Policy, Counts, Full bool
	Count                int64 // of FULL; zero: no limit
}

// ParseStreamInfo reads the words of XINFO STREAM.
func ParseStreamInfo(argv [][]byte) (a StreamInfoArgs, refusal *resp.Value) {
	a.Counts = len(argv) == 4 && command.IsWord(argv[3], "COUNTS")
	if a.Policy = len(argv) == 4 && command.IsWord(argv[3], "POLICY"); !a.Policy && !a.Counts {
		a.Full, a.Count, refusal = parseFull(argv)
	}
	return a, refusal
}

// SchedListQuery holds the options of XSCHED LIST.
type SchedListQuery struct {
	Count int64
	After streamid.ID
	Full  bool
	// Only says that the option ONLY is given. Ticket is its value, or zero if that is a name.
	Only   bool
	Ticket streamid.ID
}

// ParseSchedList reads the words of XSCHED LIST, by the rules of feature level 3.
func ParseSchedList(argv [][]byte) (SchedListQuery, *resp.Value) {
	a, refusal := ParseSchedListAt(level.Three, argv[3:])
	if refusal != nil {
		return SchedListQuery{}, new(detail.Shown(refusal))
	}
	out := SchedListQuery{Count: a.Count, After: a.After, Full: a.Full, Only: a.Only != nil}
	if ticket, ok := ParseTicket(a.Only); ok {
		out.Ticket = ticket
	}
	return out, nil
}

// PendingQuery is an XPENDING whose list can be read in pages.
type PendingQuery struct {
	Summary bool
	From    streamid.ID
	Count   int64

	argv  [][]byte
	start int // index of the first ID among the words
}

// ParsePending reads the words of XPENDING.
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

// AutoClaim is the arguments of an XAUTOCLAIM, within the bounds of one call.
type AutoClaim struct {
	Start  streamid.ID
	Count  int // of entries that it may claim or drop
	Looks  int // of pending entries that it may look at
	JustID bool
}

// ParseAutoClaim reads the words of XAUTOCLAIM.
func ParseAutoClaim(argv [][]byte) (AutoClaim, *resp.Value) {
	a, refusal := ParseAutoClaimArgs(argv)
	if refusal == nil && a.Count >= AutoClaimMemory {
		refusal = &ErrAutoMemory
	}
	count := int(min(a.Count, MaxAutoClaim))
	return AutoClaim{a.Start, count, count * AutoClaimLooks, a.JustID}, refusal
}

// The router reads these parts of a command to find its partitions.

// EntryOf returns the fields and values of an XADD, and whether it has IDMP or IDMPAUTO. The entry is nil if the
// command is malformed.
func EntryOf(argv [][]byte) (entry [][]byte, idempotent bool) {
	a, refusal := ParseAdd(argv)
	if refusal != nil {
		return nil, false
	}
	return a.Words, a.PID != nil
}

// MinIDTrim is the option MINID of an XADD.
type MinIDTrim struct {
	MinID  streamid.ID
	Approx bool
	Argv   [][]byte // an XTRIM with the same effect
}

// MinIDTrimOf returns the trim of an XADD, or nil unless it has a MINID above 0-0 and suits a partitioned stream.
func MinIDTrimOf(argv [][]byte) *MinIDTrim {
	if string(argv[2]) == "*" {
		return nil
	}
	a, refusal := ParseAdd(argv)
	t := &a.Trim
	if refusal != nil || t.By != TrimMinID || t.MinID.IsZero() || a.UnfitForPartitions() != nil {
		return nil
	}
	refs := [...]string{KeepRef: "KEEPREF", DelRef: "DELREF", AckedRef: "ACKED"}[t.Refs]
	words := [][]byte{[]byte("XTRIM"), argv[1], []byte(refs), []byte("MINID")}
	if t.Approx {
		words = append(words, []byte("~"))
	}
	words = append(words, t.MinID.Append(nil))
	if t.LimitGiven {
		words = append(words, []byte("LIMIT"), strconv.AppendUint(nil, t.Limit, 10))
	}
	return &MinIDTrim{t.MinID, t.Approx, append(words, []byte(OfAddMark))}
}

// AddsUnconditionally reports whether an XADD has no condition that depends on the stream.
func AddsUnconditionally(argv [][]byte) bool {
	a, _ := ParseAdd(argv)
	return !a.Cond.HasLast && a.Cond.Fence == 0
}
