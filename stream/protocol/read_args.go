package protocol

import (
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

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

// RangeArgs holds the arguments of XRANGE and XREVRANGE.
type RangeArgs struct {
	Start, End streamid.ID
	Count      int64 // -1 when there is no COUNT
}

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

var errReadGreater = resp.Err("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")

// MaxReadBytes bounds the memory of a reply of XREAD. The reply ends at the entry that
// reaches it, and the caller continues after that entry. With the largest entry, it is below a client's output limit.
const MaxReadBytes = 32 << 20

// The bounds of one XREADGROUP. Its streams share them (entries/read_shares.go), and the next call gets the rest.
const MaxReadGroupBytes = 1 << 20 // in a record, because nothing else runs in the shard meanwhile

var (
	errDollarID = meaninglessID("$")
	errPlusID   = meaninglessID("+")
)

func meaninglessID(id string) resp.Value {
	return resp.Err("ERR The " + id + " ID is meaningless in the context of XREADGROUP: you want to read the history " +
		"of this consumer by specifying a proper ID, or use the > ID to get new messages. The " + id +
		" ID would just return an empty result set.")
}

// GroupReadID reads an ID of XREADGROUP that ReadIDRefusal accepts. The greatest ID means the
// same as ">", because Redis keeps ">" as that ID.
func GroupReadID(word []byte) (after streamid.ID, fresh bool) {
	id, ok := ParseID(word, 0)
	return id, !ok || id == streamid.Max
}

// ReadsNew reports whether an ID of XREADGROUP asks for entries that the group has not
// delivered yet. ReadIDRefusal must accept the ID.
func ReadsNew(word []byte) bool {
	_, fresh := GroupReadID(word)
	return fresh
}

// UnknownRead is the entries-read of a group when the number is not known.
const UnknownRead = -1
