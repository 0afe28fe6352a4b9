package collection

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SREM key member [member …]: removes members from the set at key, and answers how many there were. An
// empty set is removed.
var srem = keyspace.Command{
	Command: command.Command{
		Name: "srem", Arity: -3, Flags: command.Write | command.Fast, Level: level.Three,
		Usage:      "key member...",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
		Categories: []string{"write", "set", "fast"},
		Since:      "1.0.0", Group: "set",
		Summary:    "Removes members from a set, and answers how many were there.",
		Complexity: "O(N) for N members.",
		History:    []string{"2.4.0 Takes any number of members."},
		Check:      checkSetMembers,
	},
	Work: keyspace.ElementsWork,
	Run:  runSRem,
}

func runSRem(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookUpMembers(tx, argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer h.endLookahead()
	removed := int64(0)
	for _, member := range argv[2:] {
		there, err := inSet(tx, h, member)
		if err == nil && there {
			removed++
			err = dropFromSet(tx, h, member)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	if removed > 0 {
		err = shrunk(tx, h)
	}
	return resp.Int(removed), err
}
