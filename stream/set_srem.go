package stream

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/resp"
)

// SREM key member [member …]: removes members from the set at key, and answers how many there were. An
// empty set is removed.
var srem = Command{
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
	Work: elementsWork,
	Run:  runSRem,
}

func runSRem(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.lookUpMembers(argv)
	if err != nil || refusal != nil {
		return refused(refusal, err)
	}
	defer tx.endLookahead()
	removed := int64(0)
	for _, member := range argv[2:] {
		there, err := tx.inSet(h, member)
		if err == nil && there {
			removed++
			err = tx.dropFromSet(h, member)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	if removed > 0 {
		err = tx.shrunk(h)
	}
	return resp.Int(removed), err
}
