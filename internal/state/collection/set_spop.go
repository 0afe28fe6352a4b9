package collection

import (
	"bytes"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SPOP key [count]: removes a random member from the set at key, or so many, and answers them.
var spop = keyspace.Command{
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
			_, refusal := keyspace.ParsePopCount(argv)
			return refusal
		},
	},
	Work: keyspace.RangeWork,
	Run:  runSPop,
}

func runSPop(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	count, refusal := keyspace.ParsePopCount(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil && count < 0:
		return resp.Null(), nil
	case h == nil || count == 0:
		return resp.Set(), nil
	}
	var popped []resp.Value
	size := 0
	refusal, err = chooseMembers(tx, h, uint64(max(count, 1)), generatorFor(tx, h), func(member []byte) bool {
		popped, size = append(popped, resp.Bulk(bytes.Clone(member))), size+len(member)
		return size <= maxStepBytes
	})
	if size > maxStepBytes {
		refusal = &errWalkInRecord
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	for _, member := range popped {
		if err := dropFromSet(tx, h, member.Str); err != nil {
			return resp.Value{}, err
		}
	}
	if count < 0 {
		return popped[0], shrunk(tx, h)
	}
	return resp.Set(popped...), shrunk(tx, h)
}
