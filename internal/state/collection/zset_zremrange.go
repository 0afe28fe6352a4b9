package collection

import (
	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// ZREMRANGEBYSCORE key min max: removes the members of the sorted set at key with scores from min to
// max, and answers how many there were. All of them go at once, however many they are; otherwise one
// command removes at most keyspace.MaxElements. Outside MULTI, the router sends steps instead (zset_zremstep.go).
var zremrangebyscore = keyspace.Command{
	Command: command.Command{
		Name: "zremrangebyscore", Arity: 4, Flags: command.Write,
		Usage:      "key min:double max:double",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
		Categories: []string{"write", "sortedset", "slow"},
		Since:      "1.2.0", Group: "sorted-set",
		Summary:    "Removes the members of a sorted set in a range of scores.",
		Complexity: "O(M log N) for M members of N; O(1) for all.",
		Step:       &zremScores.Command,
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parseScoreRange(argv[2], argv[3])
			return refusal
		},
	},
	Work: keyspace.RangeWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return (&rangeRemoval{tx: tx}).byScore(argv) },
}

// ZREMRANGEBYRANK key start stop: as ZREMRANGEBYSCORE, by ranks.
var zremrangebyrank = keyspace.Command{
	Command: command.Command{
		Name: "zremrangebyrank", Arity: 4, Flags: command.Write,
		Usage:      "key start:int stop:int",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
		Categories: []string{"write", "sortedset", "slow"},
		Since:      "2.0.0", Group: "sorted-set",
		Summary:    "Removes the members of a sorted set in a range of ranks.",
		Complexity: "O(S + M log N) for M members of N, with S between them and the nearer end; O(1) for all.",
		Step:       &zremRanks.Command,
		Check: func(argv [][]byte) *resp.Value {
			_, _, refusal := parseRanks(argv[2], argv[3])
			return refusal
		},
	},
	Work: keyspace.RangeWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return (&rangeRemoval{tx: tx}).byRank(argv) },
}

// rangeRemoval removes a range of members from a sorted set.
type rangeRemoval struct {
	tx *keyspace.Tx
	// partial lets it stop at the bound of one step. Otherwise a larger range is refused.
	partial bool
	stopped bool  // whether it has left members of the range
	length  int64 // of the sorted set before
	taken   taken
}

func (r *rangeRemoval) byScore(argv [][]byte) (resp.Value, error) {
	scores, refusal := parseScoreRange(argv[2], argv[3])
	if refusal != nil {
		return *refusal, nil
	}
	return r.remove(argv[1], func(h *meta) (bool, *resp.Value, error) {
		if scores.all(h) {
			return true, nil, nil
		}
		refusal, err := eachMember(r.tx, h, scores, false, r.take)
		return false, refusal, err
	})
}

func (r *rangeRemoval) byRank(argv [][]byte) (resp.Value, error) {
	start, stop, refusal := parseRanks(argv[2], argv[3])
	if refusal != nil {
		return *refusal, nil
	}
	return r.remove(argv[1], func(h *meta) (bool, *resp.Value, error) {
		from, to, ok := rankRange(start, stop, h.Length)
		if !ok {
			return false, nil, nil
		}
		if from == 0 && to == int64(h.Length)-1 {
			return true, nil, nil
		}
		_, refusal, err := eachRank(r.tx, h, from, to, r.take)
		return false, refusal, err
	})
}

// take takes a member, and reports whether there may be more.
func (r *rangeRemoval) take(score float64, member []byte) (bool, error) {
	t := &r.taken
	if r.partial {
		r.tx.Walked-- // because the step has its own bound for these; only the members before the range count
		if r.stopped = len(t.members) == keyspace.MaxElements || t.bytes+t.keyBytes+len(member) > t.mostBytes; r.stopped {
			return false, nil
		}
	}
	return t.add(score, member)
}

// remove removes the members that find has taken, or all, and answers how many there were.
func (r *rangeRemoval) remove(name []byte, find func(h *meta) (all bool, refusal *resp.Value, err error)) (resp.Value, error) {
	tx := r.tx
	h, refusal, err := lookup(tx, name, keyspace.TypeZSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return resp.Int(0), nil
	}
	r.length, r.taken = int64(h.Length), newTaken(tx, h, -1)
	all, refusal, err := find(h)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if all {
		tx.Modify(&h.Key)
		return resp.Int(r.length), tx.Remove(&h.Key)
	}
	refusal, err = dropTaken(tx, h, &r.taken)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.Int(int64(len(r.taken.members))), nil
}
