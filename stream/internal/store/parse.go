package store

import (
	"slices"
	"strconv"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// ParseIDs reads every word as an ID, or returns a refusal.
func ParseIDs(words [][]byte) ([]streamid.ID, *resp.Value) {
	ids, refusal := protocol.ParseNamedIDs(words)
	if refusal != nil {
		return nil, &protocol.ErrInvalidID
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
	_, ok := protocol.ParseID(word, 0)
	return ok
}

// PlainOptions returns argv with plain values in argv[from:to], which holds options and their values in turn. It does not change argv.
func PlainOptions(argv [][]byte, from, to int) ([][]byte, *resp.Value) {
	out, copied := argv, false
	for i := from; i+1 < to; i += 2 {
		plain, err := protocol.PlainValue(string(argv[i]), string(argv[i+1]))
		if err != nil {
			return argv, new(resp.Err("ERR " + err.Error()))
		}
		if plain == string(argv[i+1]) {
			continue
		}
		if !copied {
			out, copied = slices.Clone(argv), true
		}
		out[i+1] = []byte(plain)
	}
	return out, nil
}

// Resolver returns the words for the record of a command. With a refusal it returns words that it would refuse again.
type Resolver func(argv [][]byte) ([][]byte, *resp.Value)

// Resolve serves as Command.Resolve.
func (r Resolver) Resolve(argv [][]byte) [][]byte {
	argv, _ = r(argv)
	return argv
}

// Check serves as Command.Check.
func (r Resolver) Check(argv [][]byte) *resp.Value {
	_, refusal := r(argv)
	return refusal
}
