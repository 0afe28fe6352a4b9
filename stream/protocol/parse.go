package protocol

import (
	"bytes"
	"math"
	"strconv"
	"strings"

	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// Refusals that several commands share, with Redis's texts.
var (
	ErrInvalidID     = resp.Err("ERR Invalid stream ID specified as stream command argument")
	errInvalidStart  = resp.Err("ERR invalid start ID for the interval")
	errInvalidEnd    = resp.Err("ERR invalid end ID for the interval")
	ErrNumIDs        = resp.Err("ERR Number of IDs must be a positive integer")
	ErrNumIDsCount   = resp.Err("ERR The `numids` parameter must match the number of arguments")
	ErrIDsRequired   = resp.Err("ERR IDS option is required")
	errCountPositive = resp.Err("ERR COUNT must be > 0")
)

// maxIDText is the greatest length of an ID's text. Redis copies it into a buffer of 128
// bytes, of which the last is zero.
const maxIDText = 127

// splitID reads "ms" or "ms-seq". Redis works on C strings, so text ends at a zero byte.
func splitID(b []byte) (ms, seqText []byte, hasSeq, ok bool) {
	if len(b) > maxIDText {
		return nil, nil, false, false
	}
	if i := bytes.IndexByte(b, 0); i >= 0 {
		b = b[:i]
	}
	ms, seqText, hasSeq = bytes.Cut(b, []byte{'-'})
	return ms, seqText, hasSeq, true
}

// ParseID reads an ID; without a sequence number it gets missingSeq. "-" and "+" are
// refused. The rule is Redis's streamParseStrictIDOrReply.
func ParseID(b []byte, missingSeq uint64) (streamid.ID, bool) {
	msText, seqText, hasSeq, ok := splitID(b)
	if !ok {
		return streamid.ID{}, false
	}
	id := streamid.ID{Seq: missingSeq}
	if id.MS, ok = keyspace.ParseUnsigned(msText); !ok {
		return streamid.ID{}, false
	}
	if hasSeq {
		id.Seq, ok = keyspace.ParseUnsigned(seqText)
	}
	return id, ok
}

// parseNewID reads the ID of XADD: an ID, or "ms-*". For "ms-*" autoSeq is true, and the
// stream chooses the sequence number. The caller handles "*" alone.
func parseNewID(b []byte) (id streamid.ID, autoSeq, ok bool) {
	msText, seqText, hasSeq, ok := splitID(b)
	if ok && hasSeq && len(seqText) == 1 && seqText[0] == '*' {
		id.MS, ok = keyspace.ParseUnsigned(msText)
		return id, true, ok
	}
	id, ok = ParseID(b, 0)
	return id, false, ok
}

// ParseRangeID is ParseID that also accepts "-" for the least and "+" for the greatest ID.
func ParseRangeID(b []byte, missingSeq uint64) (streamid.ID, bool) {
	if len(b) == 1 && b[0] == '-' {
		return streamid.ID{}, true
	}
	if len(b) == 1 && b[0] == '+' {
		return streamid.Max, true
	}
	return ParseID(b, missingSeq)
}

// parseStart reads the start of an interval and returns the first ID in it, or a refusal.
// "(" before an ID excludes the ID. For example, "(5-1" returns 5-2.
func parseStart(b []byte) (streamid.ID, *resp.Value) {
	return parseBound(b, 0, streamid.ID.Succ, &errInvalidStart)
}

// parseEnd reads the end of an interval and returns the last ID in it, or a refusal. "("
// before an ID excludes the ID. For example, "(5-1" returns 5-0.
func parseEnd(b []byte) (streamid.ID, *resp.Value) {
	return parseBound(b, math.MaxUint64, streamid.ID.Pred, &errInvalidEnd)
}

// parseBound reads one end of an interval. seq completes an ID that has no sequence number.
// inward steps over an excluded ID; where it fails, the refusal is noNeighbor.
func parseBound(b []byte, seq uint64, inward func(streamid.ID) (streamid.ID, error), noNeighbor *resp.Value) (streamid.ID, *resp.Value) {
	if len(b) > 1 && b[0] == '(' {
		id, ok := ParseID(b[1:], seq)
		if !ok {
			return streamid.ID{}, &ErrInvalidID
		}
		id, err := inward(id)
		if err != nil {
			return streamid.ID{}, noNeighbor
		}
		return id, nil
	}
	id, ok := ParseRangeID(b, seq)
	if !ok {
		return streamid.ID{}, &ErrInvalidID
	}
	return id, nil
}

// ParseIDs reads every word as an ID, or returns a refusal.
func ParseIDs(words [][]byte) ([]streamid.ID, *resp.Value) {
	ids, refusal := ParseNamedIDs(words)
	if refusal != nil {
		return nil, &ErrInvalidID
	}
	return ids, nil
}

// ParseNamedIDs is ParseIDs for a command that Redis lacks. Its refusal names the word that is no ID.
func ParseNamedIDs(words [][]byte) ([]streamid.ID, *resp.Value) {
	ids := make([]streamid.ID, len(words))
	for i, w := range words {
		id, ok := ParseID(w, 0)
		if !ok {
			return nil, detail.Got(ErrInvalidID, w)
		}
		ids[i] = id
	}
	return ids, nil
}

// IDsFrom returns the finder of the IDs for a command whose IDs begin at a word. options says that
// other words may follow the IDs, as in XCLAIM. Otherwise a word that is no ID makes the command
// malformed, as in XACK.
func IDsFrom(from int, options bool) func(argv [][]byte) command.IDs {
	return func(argv [][]byte) command.IDs {
		to := from
		for to < len(argv) && isID(argv[to]) {
			to++
		}
		if to < len(argv) && !options {
			return command.IDs{}
		}
		return command.IDs{From: from, To: to}
	}
}

// IDsCounted finds the IDs of a command that counts them, such as XDELEX key IDS 2 1-1 1-2.
func IDsCounted(argv [][]byte) command.IDs {
	for i := 2; i+1 < len(argv); i++ {
		if !command.IsWord(argv[i], "IDS") {
			continue
		}
		n, err := strconv.Atoi(string(argv[i+1]))
		ids := IDsFrom(i+2, true)(argv)
		if err != nil || ids.To-ids.From != n {
			break
		}
		ids.Count = i + 1
		return ids
	}
	return command.IDs{}
}

func isID(word []byte) bool {
	_, ok := ParseID(word, 0)
	return ok
}

// TextTooCold begins the refusal of a call that needs more blocks than a shard keeps loaded.
const TextTooCold = "ERR the command needs too many cold entries"

// BadSubcommand returns the refusal of arguments that do not fit the subcommand argv[1].
func BadSubcommand(argv [][]byte) *resp.Value {
	e := resp.Err("ERR unknown subcommand or wrong number of arguments for '" + command.Printable(argv[1], 128) +
		"'. Try " + strings.ToUpper(string(argv[0])) + " HELP.")
	return &e
}

// NotOnPartitioned returns the refusal of a command or an option, which word names in capitals.
func NotOnPartitioned(word string) *resp.Value {
	return new(resp.Err("ERR " + word + " is not supported on a partitioned stream"))
}
