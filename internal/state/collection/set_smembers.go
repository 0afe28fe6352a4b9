package collection

import (
	"bytes"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SMEMBERS key: all members of the set at key. A small set has them in Redis's order; see set_format.go.
var smembers = keyspace.Command{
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

func runSMembers(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeSet)
	r := tx.NewArrayReply()
	if h != nil {
		refusal, err = inOrder(tx, h, func(member, _ []byte) (bool, error) { return r.Add(resp.Bulk(bytes.Clone(member))), nil })
	}
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case !r.Fits():
		return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
	}
	return resp.Set(r.Out...), nil
}
