package collection

import (
	"bytes"
	"math"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// ZREM key member [member …]: removes members from the sorted set at key, and answers how many
// there were. An empty sorted set is removed.
var zrem = keyspace.Command{
	Name: "zrem", Arity: -3, Flags: command.Write | command.Fast,
	Usage:      "key member...",
	History:    []string{"2.4.0 Takes any number of members."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Categories: []string{"write", "sortedset", "fast"},
	Since:      "1.2.0", Group: "sorted-set",
	Summary:    "Takes members out, and answers how many were there.",
	Complexity: "O(M log N) for M members of N.",
	CheckAt:    checkNames,
	Work:       keyspace.ElementsWork,
	Run:        runZRem,
}

func runZRem(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return removeNamed(tx, argv, keyspace.TypeZSet, func(m *meta, member []byte) (bool, error) {
		score, ok, err := memberScore(tx, m, member)
		if err != nil || !ok {
			return false, err
		}
		return true, dropMember(tx, m, member, score)
	})
}

// ZPOPMIN key [count]: removes the member with the least score from the sorted set at key, or so
// many, and answers them with their scores.
var zpopmin = keyspace.Command{
	Name: "zpopmin", Arity: -2, Flags: command.Write | command.Fast,
	Usage:      "key [count:int]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
	Categories: []string{"write", "sortedset", "fast"},
	Since:      "5.0.0", Group: "sorted-set",
	Summary:    "Removes and answers the members of a sorted set with the least scores.",
	Complexity: "O(M log N) for M members of N.",
	Check:      checkPopCount,
	Work:       keyspace.PopWork,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runZPop(tx, argv, false) },
}

// ZPOPMAX key [count]: as ZPOPMIN, of the greatest scores.
var zpopmax = keyspace.Command{
	Name: "zpopmax", Arity: -2, Flags: command.Write | command.Fast,
	Usage:      "key [count:int]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
	Categories: []string{"write", "sortedset", "fast"},
	Since:      "5.0.0", Group: "sorted-set",
	Summary:    "Removes and answers the members of a sorted set with the greatest scores.",
	Complexity: "O(M log N) for M members of N.",
	Check:      checkPopCount,
	Work:       keyspace.PopWork,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runZPop(tx, argv, true) },
}

func checkPopCount(argv [][]byte) *resp.Value {
	_, refusal := keyspace.ParsePopCount(argv)
	return refusal
}

func runZPop(tx *keyspace.Tx, argv [][]byte, greatest bool) (resp.Value, error) {
	count, refusal := keyspace.ParsePopCount(argv)
	if refusal != nil {
		return *refusal, nil
	}
	return PopMembers(tx, argv[1], greatest, count, math.MaxInt)
}

// PopMembers runs ZPOPMIN or, with greatest, ZPOPMAX. A negative count stands for none. From level.LargeMembers on, it leaves
// the member that would take the others beyond mostBytes, and all behind it.
func PopMembers(tx *keyspace.Tx, key []byte, greatest bool, count int64, mostBytes int) (resp.Value, error) {
	m, refusal, err := lookup(tx, key, keyspace.TypeZSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case m == nil || count == 0:
		return resp.Array(), nil
	}
	_, bound := popBounds(tx)
	t := newTaken(tx, m, max(count, 1), bound)
	defer widenWalk(tx)()
	refusal, err = eachMember(tx, m, scoreRange{}, greatest, func(score float64, member []byte) (bool, error) {
		if mostBytes -= len(member); mostBytes < 0 && len(t.members) > 0 && tx.Level >= level.LargeMembers {
			return false, nil
		}
		return t.add(score, member)
	})
	if refusal != nil && tx.Level >= level.LargeMembers {
		refusal = manyPopped(tx, map[bool]string{false: "ZPOPMIN", true: "ZPOPMAX"}[greatest], m)
	}
	if err == nil && refusal == nil {
		refusal, err = dropTaken(tx, m, &t)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	out := make([]resp.Value, 0, 2*len(t.members))
	for _, e := range t.members {
		out = append(out, resp.Bulk(e.name), resp.Double(e.score))
	}
	if count < 0 {
		return resp.Array(out...), nil
	}
	return resp.Tuples(out...), nil
}

// taken are members that a command removes. They are collected first: if they are too many,
// the command is refused and has changed nothing.
type taken struct {
	members []takenMember
	left    int64 // how many more may be taken
	// keyBytes is the length of their keys without their names, bytes that of all of them.
	keyBytes, bytes int
	mostBytes       int // the bound of bytes
	singleBytes     int // the bound outside of a script or an EXEC, which a refusal names
}

// newTaken returns room for so many members of m; -1 is any number. In a script or an EXEC, only the budget bounds their bytes:
// Laravel removes all due jobs at once, and each job is a member.
func newTaken(tx *keyspace.Tx, m *meta, left int64, singleBytes int) taken {
	t := taken{left: left, keyBytes: len(m.Prefix), mostBytes: singleBytes, singleBytes: singleBytes}
	if tx.BudgetOnly() {
		t.mostBytes = min((tx.Budget-tx.Spent)*keyspace.WriteUnit, tx.Memory.Left())
	}
	return t
}

type takenMember struct {
	name  []byte
	score float64
}

// add takes a member, and reports whether there may be more. eachMember counts them.
func (t *taken) add(score float64, member []byte) (bool, error) {
	t.members = append(t.members, takenMember{bytes.Clone(member), score})
	t.bytes += t.keyBytes + len(member)
	t.left--
	return t.left != 0 && t.bytes <= t.mostBytes, nil
}

// dropTaken removes the members that t has taken from m.
func dropTaken(tx *keyspace.Tx, m *meta, t *taken) (*resp.Value, error) {
	if t.goesAsRun(tx) && t.bytes <= t.mostBytes {
		if err := keyspace.FirstError(tx.Step(len(t.members)), tx.StepRead(t.bytes)); err != nil {
			return nil, err
		}
		if err := dropRun(tx, m, t.members); err != nil {
			return nil, err
		}
		return nil, removed(tx, m)
	}
	if tx.BudgetOnly() {
		if err := keyspace.FirstError(tx.Step(len(t.members)), tx.StepWrite(t.bytes)); err != nil {
			return nil, err
		}
	}
	if t.bytes > t.mostBytes {
		return largeRemoval(tx, m, t.singleBytes), nil
	}
	if len(t.members) == 0 {
		return nil, nil
	}
	for _, e := range t.members {
		if err := dropMember(tx, m, e.name, e.score); err != nil {
			return nil, err
		}
		if tx.Exhausted() {
			return nil, keyspace.ErrOverspent
		}
	}
	return nil, removed(tx, m)
}

// execRangeWork is the bound of a removal that only the budget of its EXEC ends. It takes at most two operations for a unit.
var execRangeWork = keyspace.Work{Fixed: keyspace.ValueWork.Fixed + 2*keyspace.MaxWork}

// ZREMRANGEBYSCORE key min max: removes the members of the sorted set at key with scores from min to
// max, and answers how many there were. All of them go at once, however many they are; otherwise the
// budget of the EXEC bounds them, or keyspace.MaxElements below level 4. Outside MULTI, the router sends steps instead (see zremScores).
var zremrangebyscore = keyspace.Command{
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
	Work: execRangeWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return (&rangeRemoval{tx: tx}).byScore(argv) },
}

// ZREMRANGEBYRANK key start stop: as ZREMRANGEBYSCORE, by ranks.
var zremrangebyrank = keyspace.Command{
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
	Work: execRangeWork,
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
	return r.remove(argv[1], func(m *meta) (bool, *resp.Value, error) {
		if scores.all(m) {
			return true, nil, nil
		}
		refusal, err := eachMember(r.tx, m, scores, false, r.take)
		return false, refusal, err
	})
}

func (r *rangeRemoval) byRank(argv [][]byte) (resp.Value, error) {
	start, stop, refusal := parseRanks(argv[2], argv[3])
	if refusal != nil {
		return *refusal, nil
	}
	return r.remove(argv[1], func(m *meta) (bool, *resp.Value, error) {
		from, to, ok := rankRange(start, stop, m.Length)
		if !ok {
			return false, nil, nil
		}
		if from == 0 && to == int64(m.Length)-1 {
			return true, nil, nil
		}
		_, refusal, err := eachRank(r.tx, m, from, to, r.take)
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
func (r *rangeRemoval) remove(key []byte, find func(m *meta) (all bool, refusal *resp.Value, err error)) (resp.Value, error) {
	tx := r.tx
	m, refusal, err := lookup(tx, key, keyspace.TypeZSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case m == nil:
		return resp.Int(0), nil
	}
	r.length, r.taken = int64(m.Length), newTaken(tx, m, -1, stepBytes(tx))
	all, refusal, err := find(m)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if all {
		tx.Modify(&m.Key)
		return resp.Int(r.length), tx.Remove(&m.Key)
	}
	refusal, err = dropTaken(tx, m, &r.taken)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.Int(int64(len(r.taken.members))), nil
}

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
	start, stop, _ := parseRanks(argv[2], argv[3]) // byRank refuses other arguments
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
		Name: name, Arity: 4, Flags: command.Write | command.Internal, Group: "sorted-set", Level: level.RangeRemovalSteps,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
		Summary: "Removes a part of a range of a sorted set, and answers the range that is left.",
		Work:    keyspace.RangeWork,
		Run:     run,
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
