package collection

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SMISMEMBER key member [member …]: the reply of SISMEMBER for each member.
var smismember = keyspace.Command{
	Command: command.Command{
		Name: "smismember", Arity: -3, Flags: command.ReadOnly | command.Fast, Level: level.Three,
		Usage:      "key member...",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "set", "fast"},
		Since:      "6.2.0", Group: "set",
		Summary:    "Tells for each of several members whether a set has it.",
		Complexity: "O(N) for N members.",
		Check:      checkSetMembers,
	},
	Run: runSMIsMember,
}

func runSMIsMember(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookUpMembers(tx, argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer h.endLookahead()
	r := tx.NewArrayReply()
	for _, member := range argv[2:] {
		v, err := membership(tx, h, member)
		if err != nil {
			return resp.Value{}, err
		}
		if !r.Add(v) {
			return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
		}
	}
	return resp.Array(r.Out...), nil
}
