package streams

import (
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The router answers some reads of a partitioned stream itself. These functions give it the parsers of the commands.

// ParseRange reads the words of XRANGE, or of XREVRANGE if reverse is set. count is -1 without COUNT.
func ParseRange(argv [][]byte, reverse bool) (start, end ID, count int64, refusal *resp.Value) {
	a, refusal := parseRange(argv, reverse)
	return a.start, a.end, a.count, refusal
}

// ParseReadID reads an ID of XREAD other than "$" and "+".
func ParseReadID(word []byte) (ID, *resp.Value) {
	id, _ := parseID(word, 0)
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

// SchedListArgs holds the options of XSCHED LIST.
type SchedListArgs struct {
	Count int64
	After ID
	Full  bool
	// Only says that the option ONLY is given. Ticket is its value, or zero if that is a name.
	Only   bool
	Ticket ID
}

// ParseSchedList reads the words of XSCHED LIST, by the rules of feature level 3.
func ParseSchedList(argv [][]byte) (SchedListArgs, *resp.Value) {
	a, refusal := parseSchedList(level.Three, argv[3:])
	if refusal != nil {
		return SchedListArgs{}, new(detail.Shown(refusal))
	}
	out := SchedListArgs{Count: a.count, After: a.after, Full: a.full, Only: a.only != nil}
	if ticket, ok := ParseTicket(a.only); ok {
		out.Ticket = ticket
	}
	return out, nil
}

// PendingQuery is an XPENDING whose list can be read in pages.
type PendingQuery struct {
	Summary bool
	From    ID
	Count   int64

	argv  [][]byte
	start int // index of the first ID among the words
}

// ParsePending reads the words of XPENDING.
func ParsePending(argv [][]byte) (PendingQuery, *resp.Value) {
	a, refusal := parseXPending(argv)
	q := PendingQuery{Summary: a.summary, From: a.from, Count: a.count, argv: argv, start: 3}
	if len(argv) > q.start && command.IsWord(argv[q.start], "IDLE") {
		q.start += 2
	}
	if a.retry {
		q.start++
	}
	return q, refusal
}

// Page returns the words that ask for count entries from an ID on. The query must not be a summary.
func (q *PendingQuery) Page(from ID, count int) [][]byte {
	argv := slices.Clone(q.argv)
	argv[q.start], argv[q.start+2] = from.Append(nil), strconv.AppendInt(nil, int64(count), 10)
	return argv
}

// AutoClaim is the arguments of an XAUTOCLAIM, within the bounds of one call.
type AutoClaim struct {
	Start  ID
	Count  int // of entries that it may claim or drop
	Looks  int // of pending entries that it may look at
	JustID bool
}

// ParseAutoClaim reads the words of XAUTOCLAIM.
func ParseAutoClaim(argv [][]byte) (AutoClaim, *resp.Value) {
	a, refusal := parseAutoClaim(argv)
	if refusal == nil && a.count >= autoClaimMemory {
		refusal = &errAutoMemory
	}
	count := int(min(a.count, maxAutoClaim))
	return AutoClaim{a.start, count, count * autoClaimLooks, a.justID}, refusal
}

// The router reads these parts of a command to find its partitions.

// ParseEntryID reads an entry's ID as XACK does, and reports whether word is one.
func ParseEntryID(word []byte) (ID, bool) { return parseID(word, 0) }

// EntryOf returns the fields and values of an XADD, and whether it has IDMP or IDMPAUTO. The entry is nil if the
// command is malformed.
func EntryOf(argv [][]byte) (entry [][]byte, idempotent bool) {
	a, refusal := parseAdd(argv)
	if refusal != nil {
		return nil, false
	}
	return a.words, a.pid != nil
}

// MinIDTrim is the option MINID of an XADD.
type MinIDTrim struct {
	MinID  ID
	Approx bool
	Argv   [][]byte // an XTRIM with the same effect
}

// MinIDTrimOf returns the trim of an XADD, or nil unless it has a MINID above 0-0 and suits a partitioned stream.
func MinIDTrimOf(argv [][]byte) *MinIDTrim {
	if string(argv[2]) == "*" {
		return nil
	}
	a, refusal := parseAdd(argv)
	t := &a.trim
	if refusal != nil || t.by != trimMinID || t.minID.IsZero() || a.unfitForPartitions() != nil {
		return nil
	}
	refs := [...]string{keepRef: "KEEPREF", delRef: "DELREF", ackedRef: "ACKED"}[t.refs]
	words := [][]byte{[]byte("XTRIM"), argv[1], []byte(refs), []byte("MINID")}
	if t.approx {
		words = append(words, []byte("~"))
	}
	words = append(words, t.minID.Append(nil))
	if t.limitGiven {
		words = append(words, []byte("LIMIT"), strconv.AppendUint(nil, t.limit, 10))
	}
	return &MinIDTrim{t.minID, t.approx, append(words, []byte(ofAddMark))}
}

// MaxTickets is the greatest number of tickets and names in one XSCHED CANCEL.
const MaxTickets = maxSchedCount

// AddsUnconditionally reports whether an XADD has no condition that depends on the stream.
func AddsUnconditionally(argv [][]byte) bool {
	a, _ := parseAdd(argv)
	return !a.cond.hasLast && a.cond.fence == 0
}
