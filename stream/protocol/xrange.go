package protocol

import (
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// RangeArgs holds the arguments of XRANGE and XREVRANGE.
type RangeArgs struct {
	Start, End streamid.ID
	Count      int64 // -1 when there is no COUNT
}

// ParseRange reads the arguments of XRANGE, or of XREVRANGE if reverse is set.
func ParseRange(argv [][]byte, reverse bool) (a RangeArgs, refusal *resp.Value) {
	first, last := argv[2], argv[3]
	if reverse {
		first, last = last, first
	}
	if a.Start, refusal = parseStart(first); refusal != nil {
		return a, refusal
	}
	if a.End, refusal = parseEnd(last); refusal != nil {
		return a, refusal
	}
	a.Count = -1
	for i := 4; i < len(argv); i += 2 {
		if !command.IsWord(argv[i], "COUNT") || i+1 >= len(argv) {
			return a, &command.ErrSyntax
		}
		n, ok := command.ParseInt(argv[i+1])
		if !ok {
			return a, &command.ErrNotInteger
		}
		a.Count = max(n, 0)
	}
	return a, nil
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

// defaultFullCount is the default COUNT of FULL: the number of entries, and of pending entries
// of each group and each consumer, in the answer.
const defaultFullCount = 10

// parseFull reads the options of XINFO STREAM. A zero count means all entries.
func parseFull(argv [][]byte) (full bool, count int64, refusal *resp.Value) {
	opts := argv[3:]
	if len(opts) == 0 {
		return false, 0, nil
	}
	if len(opts) != 1 && len(opts) != 3 || !command.IsWord(opts[0], "FULL") || len(opts) == 3 && !command.IsWord(opts[1], "COUNT") {
		return false, 0, BadSubcommand(argv)
	}
	count = defaultFullCount
	if len(opts) == 3 {
		n, ok := command.ParseInt(opts[2])
		if !ok {
			return false, 0, &command.ErrNotInteger
		}
		if n >= 0 {
			count = n
		}
	}
	return true, count, nil
}
