package protocol

import (
	"bytes"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// TicketMark is set in the number of a ticket that stands in place of an ID, in the record of an idempotent ID.
const TicketMark = 1 << 63

// ParseTicket reads a ticket, and reports whether word is one.
func ParseTicket(word []byte) (streamid.ID, bool) {
	text, marked := bytes.CutPrefix(word, []byte("@"))
	ticket, ok := ParseID(text, 0)
	return ticket, marked && ok
}

// The entries that one XSCHED LIST or CANCEL is about.
const (
	defaultSchedCount = 100
	MaxSchedCount     = 1000
)

var (
	errSchedCount = resp.Err(fmt.Sprintf("ERR COUNT must be between 1 and %d", MaxSchedCount))
	errTicket     = resp.Err("ERR AFTER needs a ticket, such as @1733000060000-7")
)

// SchedListArgs holds the options of XSCHED LIST.
type SchedListArgs struct {
	Count int64
	After streamid.ID
	Only  []byte // a ticket or a name; nil: all entries
	Full  bool
}

// ParseSchedListAt reads the options of XSCHED LIST. ONLY and FULL exist from level 3 on.
func ParseSchedListAt(active uint8, words [][]byte) (a SchedListArgs, refusal *resp.Value) {
	a.Count = defaultSchedCount
	for len(words) > 0 {
		var ok bool
		used := 2
		switch {
		case len(words) > 1 && command.IsWord(words[0], "COUNT"):
			if a.Count, ok = command.ParseInt(words[1]); !ok || a.Count < 1 || a.Count > MaxSchedCount {
				return a, detail.Got(errSchedCount, words[1])
			}
		case len(words) > 1 && command.IsWord(words[0], "AFTER"):
			if a.After, ok = ParseTicket(words[1]); !ok {
				return a, detail.Got(errTicket, words[1])
			}
		case len(words) > 1 && command.IsWord(words[0], "ONLY") && active >= level.ScheduleListOptions:
			a.Only = append([]byte{}, words[1]...)
		case command.IsWord(words[0], "FULL") && active >= level.ScheduleListOptions:
			a.Full, used = true, 1
		case command.IsWord(words[0], "COUNT"), command.IsWord(words[0], "AFTER"), command.IsWord(words[0], "ONLY"):
			return a, detail.NoValue(command.ErrSyntax, words[0])
		default:
			return a, detail.Unexpected(command.ErrSyntax, words[0])
		}
		words = words[used:]
	}
	return a, nil
}

// SchedListQuery is an XSCHED LIST that the router answers from the pages of several partitions.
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
	a, refusal := ParseSchedListAt(level.ScheduleListOptions, argv[3:])
	if refusal != nil {
		return SchedListQuery{}, new(detail.Shown(refusal))
	}
	out := SchedListQuery{Count: a.Count, After: a.After, Full: a.Full, Only: a.Only != nil}
	if ticket, ok := ParseTicket(a.Only); ok {
		out.Ticket = ticket
	}
	return out, nil
}
