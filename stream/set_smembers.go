package stream

import (
	"bytes"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/resp"
)

// SMEMBERS key: all members of the set at key. A small set has them in Redis's order; see set_format.go.
var smembers = Command{
	Command: command.Command{
		Name: "smembers", Arity: 2, Flags: command.ReadOnly, Level: level.Three,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "set", "slow"},
		Since:      "1.0.0", Group: "set",
		Summary:    "Answers all members of a set.",
		Complexity: "O(N) for N members.",
		Tips:       []string{"nondeterministic_output_order"},
	},
	Run: runSMembers,
}

func runSMembers(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.headOf(argv[1], TypeSet)
	r := tx.elementReply()
	if h != nil {
		refusal, err = tx.inOrder(h, func(member, _ []byte) (bool, error) { return r.add(resp.Bulk(bytes.Clone(member))), nil })
	}
	switch {
	case err != nil || refusal != nil:
		return refused(refusal, err)
	case !r.fits():
		return refused(tx.tooLarge(&errReplyTooLarge))
	}
	return resp.Set(r.out...), nil
}
