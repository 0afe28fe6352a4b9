package stream

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/resp"
)

// SADD key member [member …]: adds members to the set at key, which is created if there is none. It answers
// how many are new.
var sadd = Command{
	Command: command.Command{
		Name: "sadd", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Three,
		Usage:      "key member...",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
		Categories: []string{"write", "set", "fast"},
		Since:      "1.0.0", Group: "set",
		Summary:    "Adds members to a set, and answers how many are new.",
		Complexity: "O(N) for N members.",
		History:    []string{"2.4.0 Takes any number of members."},
		Check:      checkSetMembers,
	},
	Work: elementsWork,
	Run:  runSAdd,
}

func runSAdd(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.lookUpMembers(argv)
	if err != nil || refusal != nil {
		return refused(refusal, err)
	}
	defer tx.endLookahead()
	members, created := argv[2:], h == nil
	if created {
		h = newElementsHead(argv[1], TypeSet)
		if err := tx.register(h); err != nil {
			return resp.Value{}, err
		}
	}
	most := h.mostCompact()
	if _, isInteger := command.ParseInt(members[0]); created && !isInteger {
		most = compactMembers
	}
	if uint64(len(members)) > most && !h.Elements.Large { // Redis decides so before it knows which of them are new
		h.Elements.Large = true
		tx.dirty(h)
	}
	before := h.Length
	for _, member := range members {
		there, err := tx.inSet(h, member)
		if err == nil && !there {
			err = tx.addToSet(h, member)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	if h.Length > before && !created {
		tx.modified(h)
	}
	return resp.Int(int64(h.Length - before)), nil
}
