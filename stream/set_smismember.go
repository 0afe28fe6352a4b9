package stream

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/resp"
)

// SMISMEMBER key member [member …]: the reply of SISMEMBER for each member.
var smismember = Command{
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

func runSMIsMember(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.lookUpMembers(argv)
	if err != nil || refusal != nil {
		return refused(refusal, err)
	}
	defer tx.endLookahead()
	r := tx.elementReply()
	for _, member := range argv[2:] {
		v, err := tx.membership(h, member)
		if err != nil {
			return resp.Value{}, err
		}
		if !r.add(v) {
			return refused(tx.tooLarge(&errReplyTooLarge))
		}
	}
	return resp.Array(r.out...), nil
}
