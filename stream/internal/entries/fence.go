package entries

import (
	"fmt"
	"math"

	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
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
// does the same to its fence. A floor keeps the numbers rising when another cluster takes over (fence_floor.go).

// CheckCondition returns the refusal of an append with the condition c to a stream with this fence and this last ID, or nil.
func CheckCondition(c *protocol.AppendIf, fence uint64, last streamid.ID) *resp.Value {
	switch {
	case c.Fence < fence:
		return protocol.Fenced(fence)
	case c.HasLast && c.Last != last:
		e := resp.Err(fmt.Sprintf("WRONGLAST The last ID is %v. The command was not done.", last))
		return &e
	}
	return nil
}

// XFENCE key [n | OFF]: gives a stream its next fence, or the fence n, and answers it. From then on XADD
// needs the option FENCE with this number or a greater one. XFENCE creates a missing stream. OFF removes
// the fence with its number, and answers zero.
var xfence = keyspace.Command{
	Name: "xfence", Arity: -2, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key fence:[number:int|OFF]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
	Categories: []string{"write", "stream", "fast"},
	Since:      command.OwnSince, Group: "stream",
	Summary:    "Keeps writers that do not know the newest fence from adding entries to a stream.",
	Complexity: "O(1)",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseFence(argv)
		return refusal
	},
	Work: keyspace.ValueWork,
	Run:  store.WithTx(runXFence),
}

// What XFENCE does when no number is given.
const (
	fenceNext = 0
	fenceOff  = -1
)

var errFenceHighest = resp.Err("ERR the fence has the greatest number already")

// parseFence returns the number that XFENCE sets, fenceNext or fenceOff.
func parseFence(argv [][]byte) (n int64, refusal *resp.Value) {
	switch {
	case len(argv) == 2:
		return fenceNext, nil
	case len(argv) > 3:
		return 0, command.WrongArity("xfence")
	case command.IsWord(argv[2], "OFF"):
		return fenceOff, nil
	}
	n, ok := command.ParseInt(argv[2])
	if !ok || n < 1 {
		return 0, detail.Got(command.ErrNotInteger, argv[2])
	}
	return n, nil
}

func runXFence(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	n, refusal := parseFence(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.NamedStream(argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	fence := uint64(0)
	if h != nil {
		fence = h.Fence
	}
	switch {
	case n == fenceOff:
		n = 0
	case n == fenceNext && fence == math.MaxInt64:
		return errFenceHighest, nil
	case n == fenceNext:
		if n, err = nextFence(tx, argv[1], h); err != nil {
			return resp.Value{}, err
		}
	case uint64(n) < fence:
		return *protocol.Fenced(fence), nil
	}
	if uint64(n) == fence {
		return resp.Int(n), nil
	}
	if h == nil {
		if refusal := tx.RefuseNewStream(argv[1]); refusal != nil {
			return *refusal, nil
		}
		if h, err = tx.CreateStream(argv[1]); err != nil {
			return resp.Value{}, err
		}
	}
	h.Fence = uint64(n)
	tx.Modify(&h.Key)
	return resp.Int(n), nil
}
