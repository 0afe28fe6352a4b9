package stream

import (
	"bytes"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/resp"
)

// SPOP key [count]: removes a random member from the set at key, or so many, and answers them.
var spop = Command{
	Command: command.Command{
		Name: "spop", Arity: -2, Flags: command.Write | command.Fast, Level: level.Three,
		Usage:      "key [count:int]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
		Categories: []string{"write", "set", "fast"},
		Since:      "1.0.0", Group: "set",
		Summary:    "Takes members out of a set by chance, and answers them.",
		Complexity: "O(N) for N members that are removed.",
		History:    []string{"3.2.0 `count` is new."},
		Tips:       []string{"nondeterministic_output"},
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parsePop(argv)
			return refusal
		},
	},
	Work: rangeWork,
	Run:  runSPop,
}

func runSPop(tx *Tx, argv [][]byte) (resp.Value, error) {
	count, refusal := parsePop(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.headOf(argv[1], TypeSet)
	switch {
	case err != nil || refusal != nil:
		return refused(refusal, err)
	case h == nil && count < 0:
		return resp.Null(), nil
	case h == nil || count == 0:
		return resp.Set(), nil
	}
	var popped []resp.Value
	size := 0
	refusal, err = tx.chooseMembers(h, uint64(max(count, 1)), tx.generatorFor(h), func(member []byte) bool {
		popped, size = append(popped, resp.Bulk(bytes.Clone(member))), size+len(member)
		return size <= maxStepBytes
	})
	if size > maxStepBytes {
		refusal = &errWalkInRecord
	}
	if err != nil || refusal != nil {
		return refused(refusal, err)
	}
	for _, member := range popped {
		if err := tx.dropFromSet(h, member.Str); err != nil {
			return resp.Value{}, err
		}
	}
	if count < 0 {
		return popped[0], tx.shrunk(h)
	}
	return resp.Set(popped...), tx.shrunk(h)
}
