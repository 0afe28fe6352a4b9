package stream

import (
	"fmt"

	"millrace/command"
	"millrace/resp"
)

// Two options of XADD keep writers from adding entries that they should not add. Say that a and b take
// turns at one stream:
//
//	a: XADD s IFLAST 5-1 * f v     adds 6-0, because 5-1 is the last ID
//	b: XADD s IFLAST 5-1 * f v     is refused: b has not seen 6-0
//
//	b: XFENCE s                    answers 1, because b takes over while a is paused
//	b: XADD s FENCE 1 * f v        adds an entry
//	a: XADD s * f v                is refused when a goes on, whatever it knows
//
// The number of the fence is in the head of the stream. Everything that replaces or removes the value
// does the same to its fence. entries_fence.go keeps the numbers rising when another cluster takes over.

// appendIf holds the conditions of an append.
type appendIf struct {
	last    ID // the ID that must be the last one
	hasLast bool
	fence   uint64 // the fence that the writer has; zero: none
}

var (
	errLastTwice  = resp.Err("ERR IFLAST specified multiple times")
	errFenceTwice = resp.Err("ERR FENCE specified multiple times")
)

// option reads IFLAST or FENCE at argv[i] and returns the index of its last word, or i-1 when
// there is neither.
func (c *appendIf) option(argv [][]byte, i int) (int, *resp.Value) {
	if i+1 >= len(argv) {
		return i - 1, nil
	}
	switch {
	case command.IsWord(argv[i], "IFLAST"):
		if c.hasLast {
			return i, &errLastTwice
		}
		if c.last, c.hasLast = parseID(argv[i+1], 0); !c.hasLast {
			return i, &errInvalidID
		}
	case command.IsWord(argv[i], "FENCE"):
		if c.fence != 0 {
			return i, &errFenceTwice
		}
		n, ok := command.ParseInt(argv[i+1])
		if !ok || n < 1 {
			return i, &command.ErrNotInteger
		}
		c.fence = uint64(n)
	default:
		return i - 1, nil
	}
	return i + 1, nil
}

// check returns the refusal of an append to a stream with this fence and this last ID, or nil.
func (c *appendIf) check(fence uint64, last ID) *resp.Value {
	switch {
	case c.fence < fence:
		return fenced(fence)
	case c.hasLast && c.last != last:
		e := resp.Err(fmt.Sprintf("WRONGLAST The last ID is %v. The command was not done.", last))
		return &e
	}
	return nil
}

// fenced is the refusal of a writer that does not have the fence.
func fenced(fence uint64) *resp.Value {
	e := resp.Err(fmt.Sprintf("FENCED The fence is %d. The command was not done.", fence))
	return &e
}
