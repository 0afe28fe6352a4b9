package protocol

import (
	"fmt"
	"slices"

	"millrace/internal/format/detail"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/streamid"
)

// AppendIf holds the conditions of an append.
type AppendIf struct {
	Last    streamid.ID // the ID that must be the last one
	HasLast bool
	Fence   uint64 // the fence that the writer has; zero: none
}

var (
	errLastTwice  = resp.Err("ERR IFLAST specified multiple times")
	errFenceTwice = resp.Err("ERR FENCE specified multiple times")
)

// Option reads IFLAST or FENCE at argv[i] and returns the index of its last word, or i-1 when
// there is neither.
func (c *AppendIf) Option(argv [][]byte, i int) (int, *resp.Value) {
	if i+1 >= len(argv) {
		return i - 1, nil
	}
	switch {
	case command.IsWord(argv[i], "IFLAST"):
		if c.HasLast {
			return i, &errLastTwice
		}
		if c.Last, c.HasLast = ParseID(argv[i+1], 0); !c.HasLast {
			return i, &ErrInvalidID
		}
	case command.IsWord(argv[i], "FENCE"):
		if c.Fence != 0 {
			return i, &errFenceTwice
		}
		n, ok := command.ParseInt(argv[i+1])
		if !ok || n < 1 {
			return i, detail.Attach(command.ErrNotInteger, "FENCE "+detail.Quote(argv[i+1]))
		}
		c.Fence = uint64(n)
	default:
		return i - 1, nil
	}
	return i + 1, nil
}

// AddHasCondition reports whether an XADD has IFLAST or FENCE, also if it is malformed.
func AddHasCondition(argv [][]byte) bool {
	a, _ := ParseAdd(argv)
	if a.Cond != (AppendIf{}) || a.Words != nil {
		return a.Cond != AppendIf{}
	}
	if a.ParseID(argv[2]) {
		return false // it has no options
	}
	options := argv[2:]
	if auto := slices.IndexFunc(options, func(word []byte) bool { return string(word) == "*" }); auto >= 0 {
		options = options[:auto]
	}
	return slices.ContainsFunc(options, IsConditionWord)
}

// IsConditionWord reports whether a word is IFLAST or FENCE.
func IsConditionWord(word []byte) bool {
	return command.IsWord(word, "IFLAST") || command.IsWord(word, "FENCE")
}

// FloorPerMS is more than the fences that a stream can get in a millisecond. Floors stay below 2^53, so that doubles are exact.
const FloorPerMS = 1000

// FenceFloor returns the floor of a cluster that takes over at a time.
func FenceFloor(nowMS int64) uint64 { return uint64(max(nowMS, 1)) * FloorPerMS }

// Fenced is the refusal of a writer that does not have the fence.
func Fenced(fence uint64) *resp.Value {
	e := resp.Err(fmt.Sprintf("FENCED The fence is %d. The command was not done.", fence))
	return &e
}
