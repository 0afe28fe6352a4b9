package collection

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// ZREM key member [member …]: removes members from the sorted set at key, and answers how many
// there were. A sorted set without members is no more.
var zrem = keyspace.Command{
	Command: command.Command{
		Name: "zrem", Arity: -3, Flags: command.Write | command.Fast,
		Usage:      "key member...",
		History:    []string{"2.4.0 Takes any number of members."},
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
		Categories: []string{"write", "sortedset", "fast"},
		Since:      "1.2.0", Group: "sorted-set",
		Summary:    "Takes members out, and answers how many were there.",
		Complexity: "O(M log N) for M members of N.",
		Check:      checkNames,
	},
	Work: keyspace.ElementsWork,
	Run:  runZRem,
}

func runZRem(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkNames(argv); refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeZSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return resp.Int(0), nil
	}
	if refusal, err := lookAhead(tx, h, argv[2:], 1); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer h.endLookahead()
	n := int64(0)
	for _, member := range argv[2:] {
		score, ok, err := memberScore(tx, h, member)
		if err == nil && ok {
			n++
			err = dropMember(tx, h, member, score)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	if n > 0 {
		err = removed(tx, h)
	}
	return resp.Int(n), err
}
