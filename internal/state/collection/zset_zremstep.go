package collection

import (
	"strconv"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// _ZREMSCORES key min max: one step of a ZREMRANGEBYSCORE outside MULTI; see command.Command.Step.
var zremScores = zremStep("_zremscores", func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	r := rangeRemoval{tx: tx, partial: true}
	v, err := r.byScore(argv)
	return r.stepReply(v, string(argv[2]), string(argv[3])), err
})

// _ZREMRANKS key start stop: likewise, of a ZREMRANGEBYRANK. The next step gets the ranks that the rest of the range
// has afterwards. Each still counts from the same end, so that "0 -101" keeps the last 100 members while others add some.
var zremRanks = zremStep("_zremranks", func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	r := rangeRemoval{tx: tx, partial: true}
	v, err := r.byRank(argv)
	start, stop, _ := parseRanks(argv[2], argv[3]) // byRank refuses other words
	if start < 0 {
		start = max(start, -r.length) + v.Int
	}
	if stop >= 0 {
		stop = min(stop, r.length-1) - v.Int
	}
	return r.stepReply(v, strconv.FormatInt(start, 10), strconv.FormatInt(stop, 10)), err
})

func zremStep(name string, run func(*keyspace.Tx, [][]byte) (resp.Value, error)) keyspace.Command {
	return keyspace.Command{
		Command: command.Command{
			Name: name, Arity: 4, Flags: command.Write | command.Internal, Group: "sorted-set", Level: level.Three,
			Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
			Summary: "Removes a part of a range of a sorted set, and answers the range that is left.",
		},
		Work: keyspace.RangeWork,
		Run:  run,
	}
}

// stepReply returns the reply of a step whose removal has answered v. from and to are the ends of the rest of the range.
func (r *rangeRemoval) stepReply(v resp.Value, from, to string) resp.Value {
	switch {
	case v.IsErr():
		return v
	case r.stopped:
		return resp.Array(v, resp.BulkString(from), resp.BulkString(to))
	}
	return resp.Array(v)
}
