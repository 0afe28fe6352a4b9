package collection

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SADD key member [member …]: adds members to the set at key, which is created if there is none. It answers
// how many are new.
var sadd = keyspace.Command{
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
	Work: keyspace.ElementsWork,
	Run:  runSAdd,
}

func runSAdd(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookUpMembers(tx, argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer h.endLookahead()
	members, created := argv[2:], h == nil
	if created {
		h, err = create(tx, argv[1], keyspace.TypeSet)
		if err != nil {
			return resp.Value{}, err
		}
	}
	most := h.mostCompact()
	if _, isInteger := command.ParseInt(members[0]); created && !isInteger {
		most = compactMembers
	}
	if uint64(len(members)) > most && !h.Elements.Large { // Redis decides so before it knows which of them are new
		h.Elements.Large = true
		tx.MarkDirty(&h.Key)
	}
	before := h.Length
	for _, member := range members {
		there, err := inSet(tx, h, member)
		if err == nil && !there {
			err = addToSet(tx, h, member)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	if h.Length > before && !created {
		tx.Modify(&h.Key)
	}
	return resp.Int(int64(h.Length - before)), nil
}
