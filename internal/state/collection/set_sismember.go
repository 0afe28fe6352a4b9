package collection

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SISMEMBER key member: whether the set at key has a member.
var sismember = keyspace.Command{
	Command: command.Command{
		Name: "sismember", Arity: 3, Flags: command.ReadOnly | command.Fast, Level: level.Three,
		Usage:      "key member",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Categories: []string{"read", "set", "fast"},
		Since:      "1.0.0", Group: "set",
		Summary:    "Tells whether a set has a member.",
		Complexity: "O(1)",
	},
	Run: runSIsMember,
}

func runSIsMember(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeSet)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return membership(tx, h, argv[2])
}

// membership answers 1 if the set h has a member, and otherwise 0. h may be nil.
func membership(tx *keyspace.Tx, h *meta, member []byte) (resp.Value, error) {
	there, err := inSet(tx, h, member)
	if err != nil || !there {
		return resp.Int(0), err
	}
	return resp.Int(1), nil
}
