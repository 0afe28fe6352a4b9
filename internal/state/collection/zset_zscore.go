package collection

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// ZSCORE key member: the score of a member of the sorted set at key, null if there is none.
var zscore = keyspace.Command{
	Command: command.Command{
		Name: "zscore", Arity: 3, Flags: command.ReadOnly | command.Fast,
		Usage:      "key member",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "sortedset", "fast"},
		Since:      "1.2.0", Group: "sorted-set",
		Summary:    "Answers one member's score, or null.",
		Complexity: "O(1)",
	},
	Run: runZScore,
}

// ZMSCORE key member [member …]: the scores of members of the sorted set at key, null for those that
// are not there.
var zmscore = keyspace.Command{
	Command: command.Command{
		Name: "zmscore", Arity: -3, Flags: command.ReadOnly | command.Fast,
		Usage:      "key member...",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "sortedset", "fast"},
		Since:      "6.2.0", Group: "sorted-set",
		Summary:    "Answers the scores of several members of a sorted set.",
		Complexity: "O(N) for N members.",
		Check:      checkNames,
	},
	Run: runZMScore,
}

func runZScore(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeZSet)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	score, ok, err := memberScore(tx, h, argv[2])
	if err != nil || !ok {
		return resp.Null(), err
	}
	return resp.Double(score), nil
}

func runZMScore(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkNames(argv); refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeZSet)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if refusal, err := lookAhead(tx, h, argv[2:], 1); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer h.endLookahead()
	out := make([]resp.Value, len(argv)-2)
	for i, member := range argv[2:] {
		score, ok, err := memberScore(tx, h, member)
		if err != nil {
			return resp.Value{}, err
		}
		if ok {
			out[i] = resp.Double(score)
		}
	}
	return resp.Array(out...), nil
}
