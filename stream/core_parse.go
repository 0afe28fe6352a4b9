package streams

import (
	"bytes"
	"math"
	"strconv"

	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// Refusals that several commands share, with Redis's texts.
var (
	errInvalidID     = resp.Err("ERR Invalid stream ID specified as stream command argument")
	errInvalidStart  = resp.Err("ERR invalid start ID for the interval")
	errInvalidEnd    = resp.Err("ERR invalid end ID for the interval")
	errNumIDs        = resp.Err("ERR Number of IDs must be a positive integer")
	errNumIDsCount   = resp.Err("ERR The `numids` parameter must match the number of arguments")
	errIDsRequired   = resp.Err("ERR IDS option is required")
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

// parseID reads an ID; without a sequence number it gets missingSeq. "-" and "+" are
// refused. The rule is Redis's streamParseStrictIDOrReply.
func parseID(b []byte, missingSeq uint64) (ID, bool) {
	msText, seqText, hasSeq, ok := splitID(b)
	if !ok {
		return ID{}, false
	}
	id := ID{Seq: missingSeq}
	if id.MS, ok = keyspace.ParseUnsigned(msText); !ok {
		return ID{}, false
	}
	if hasSeq {
		id.Seq, ok = keyspace.ParseUnsigned(seqText)
	}
	return id, ok
}

// parseNewID reads the ID of XADD: an ID, or "ms-*". For "ms-*" autoSeq is true, and the
// stream chooses the sequence number. The caller handles "*" alone.
func parseNewID(b []byte) (id ID, autoSeq, ok bool) {
	msText, seqText, hasSeq, ok := splitID(b)
	if ok && hasSeq && len(seqText) == 1 && seqText[0] == '*' {
		id.MS, ok = keyspace.ParseUnsigned(msText)
		return id, true, ok
	}
	id, ok = parseID(b, 0)
	return id, false, ok
}

// parseRangeID is parseID that also accepts "-" for the least and "+" for the greatest ID.
func parseRangeID(b []byte, missingSeq uint64) (ID, bool) {
	if len(b) == 1 && b[0] == '-' {
		return ID{}, true
	}
	if len(b) == 1 && b[0] == '+' {
		return MaxID, true
	}
	return parseID(b, missingSeq)
}

// parseStart reads the start of an interval and returns the first ID in it, or a refusal.
// "(" before an ID excludes the ID. For example, "(5-1" returns 5-2.
func parseStart(b []byte) (ID, *resp.Value) { return parseBound(b, 0, ID.Succ, &errInvalidStart) }

// parseEnd reads the end of an interval and returns the last ID in it, or a refusal. "("
// before an ID excludes the ID. For example, "(5-1" returns 5-0.
func parseEnd(b []byte) (ID, *resp.Value) {
	return parseBound(b, math.MaxUint64, ID.Pred, &errInvalidEnd)
}

// parseBound reads one end of an interval. seq completes an ID that has no sequence number.
// inward steps over an excluded ID; where it fails, the refusal is noNeighbor.
func parseBound(b []byte, seq uint64, inward func(ID) (ID, error), noNeighbor *resp.Value) (ID, *resp.Value) {
	if len(b) > 1 && b[0] == '(' {
		id, ok := parseID(b[1:], seq)
		if !ok {
			return ID{}, &errInvalidID
		}
		id, err := inward(id)
		if err != nil {
			return ID{}, noNeighbor
		}
		return id, nil
	}
	id, ok := parseRangeID(b, seq)
	if !ok {
		return ID{}, &errInvalidID
	}
	return id, nil
}

// parseIDs reads every word as an ID, or returns a refusal.
func parseIDs(words [][]byte) ([]ID, *resp.Value) {
	ids, refusal := parseNamedIDs(words)
	if refusal != nil {
		return nil, &errInvalidID
	}
	return ids, nil
}

// parseNamedIDs is parseIDs for a command that Redis lacks. Its refusal names the word that is no ID.
func parseNamedIDs(words [][]byte) ([]ID, *resp.Value) {
	ids := make([]ID, len(words))
	for i, w := range words {
		id, ok := parseID(w, 0)
		if !ok {
			return nil, detail.Got(errInvalidID, w)
		}
		ids[i] = id
	}
	return ids, nil
}

// refPolicy decides how deleting an entry treats the pending entries of groups.
type refPolicy uint8

const (
	keepRef  refPolicy = iota // they stay pending, although the entry is gone
	delRef                    // they are deleted with the entry
	ackedRef                  // the entry is deleted only if every group has read and acknowledged it
)

// parseRefPolicy reads KEEPREF, DELREF or ACKED.
func parseRefPolicy(b []byte) (refPolicy, bool) {
	switch {
	case command.IsWord(b, "KEEPREF"):
		return keepRef, true
	case command.IsWord(b, "DELREF"):
		return delRef, true
	case command.IsWord(b, "ACKED"):
		return ackedRef, true
	}
	return keepRef, false
}

// idsFrom returns the finder of the IDs for a command whose IDs begin at a word. options says that
// other words may follow the IDs, as in XCLAIM. Otherwise a word that is no ID makes the command
// malformed, as in XACK.
func idsFrom(from int, options bool) func(argv [][]byte) command.IDs {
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

// idsCounted finds the IDs of a command that counts them, such as XDELEX key IDS 2 1-1 1-2.
func idsCounted(argv [][]byte) command.IDs {
	for i := 2; i+1 < len(argv); i++ {
		if !command.IsWord(argv[i], "IDS") {
			continue
		}
		n, err := strconv.Atoi(string(argv[i+1]))
		ids := idsFrom(i+2, true)(argv)
		if err != nil || ids.To-ids.From != n {
			break
		}
		ids.Count = i + 1
		return ids
	}
	return command.IDs{}
}

func isID(word []byte) bool {
	_, ok := parseID(word, 0)
	return ok
}
