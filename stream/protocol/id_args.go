package protocol

import (
	"strconv"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// ParseIDs reads every word as an ID, or returns a refusal.
func ParseIDs(words [][]byte) ([]streamid.ID, *resp.Value) {
	ids, refusal := ParseNamedIDs(words)
	if refusal != nil {
		return nil, &ErrInvalidID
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
