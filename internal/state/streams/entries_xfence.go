package streams

import (
	"math"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// XFENCE key [n | OFF]: gives a stream its next fence, or the fence n, and answers it. From then on XADD
// needs the option FENCE with this number or a greater one. XFENCE creates a missing stream. OFF removes
// the fence with its number, and answers zero.
var xfence = keyspace.Command{
	Command: command.Command{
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
	},
	Work: keyspace.ValueWork,
	Run:  withTx(runXFence),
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
		return 0, &command.ErrNotInteger
	}
	return n, nil
}

func runXFence(tx *Tx, argv [][]byte) (resp.Value, error) {
	n, refusal := parseFence(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.stream(argv[1])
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
		if n, err = tx.nextFence(argv[1], h); err != nil {
			return resp.Value{}, err
		}
	case uint64(n) < fence:
		return *fenced(fence), nil
	}
	if uint64(n) == fence {
		return resp.Int(n), nil
	}
	if h == nil {
		if h, err = tx.createStream(argv[1]); err != nil {
			return resp.Value{}, err
		}
	}
	h.Fence = uint64(n)
	tx.Modify(&h.Key)
	return resp.Int(n), nil
}
