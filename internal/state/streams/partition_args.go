package streams

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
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
	a, refusal := (&Tx{Tx: keyspace.Tx{Level: level.Three}}).parseSchedList(argv[3:])
	out := SchedListArgs{Count: a.count, After: a.after, Full: a.full, Only: a.only != nil}
	if ticket, ok := parseTicket(a.only); ok {
		out.Ticket = ticket
	}
	return out, refusal
}
