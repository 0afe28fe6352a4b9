package collection

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/cfloat"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member …]: gives members of the
// sorted set at key scores; the set is made if there is none. It answers how many members are new,
// with CH how many were added or changed, and with INCR the new score of the one member.
var zadd = keyspace.Command{
	Name: "zadd", Arity: -4, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage: "key condition:[NX|XX] comparison:[GT|LT] [change=CH] [increment=INCR] score_member:(score:double member)...",
	History: []string{
		"2.4.0 Takes any number of elements.",
		"3.0.2 The options `NX`, `XX`, `CH` and `INCR` came.",
		"6.2.0 The options `GT` and `LT` came.",
	},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "sortedset", "fast"},
	Since:      "1.2.0", Group: "sorted-set",
	Summary:    "Adds members with scores, or gives members that are there a new score.",
	Complexity: "O(log N) for each member, with N members in the set.",
	CheckAt: func(featureLevel uint8, argv [][]byte) *resp.Value {
		_, refusal := parseZAdd(featureLevel, argv, false)
		return refusal
	},
	Work: keyspace.ElementsWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runZAdd(tx, argv, false) },
}

// ZINCRBY key increment member: adds to the score of a member of the sorted set at key, which is 0
// if there is none, and answers the sum.
var zincrby = keyspace.Command{
	Name: "zincrby", Arity: 4, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage:      "key increment:int member",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
	Categories: []string{"write", "sortedset", "fast"},
	Since:      "1.2.0", Group: "sorted-set",
	Summary:    "Adds a number to one member's score, and answers the sum.",
	Complexity: "O(log N) with N members in the set.",
	CheckAt: func(featureLevel uint8, argv [][]byte) *resp.Value {
		_, refusal := parseZAdd(featureLevel, argv, true)
		return refusal
	},
	Work: keyspace.ValueWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return runZAdd(tx, argv, true) },
}

// Refusals of ZADD.
var (
	errZAddXXNX = resp.Err("ERR XX and NX options at the same time are not compatible")
	errZAddGTLT = resp.Err("ERR GT, LT, and/or NX options at the same time are not compatible")
	errZAddIncr = resp.Err("ERR INCR option supports a single increment-element pair")
	errScoreNaN = resp.Err("ERR resulting score is not a number (NaN)")
)

// zaddArgs are the arguments of ZADD and ZINCRBY.
type zaddArgs struct {
	nx, xx, gt, lt, ch, incr bool
	scores                   []float64
	members                  [][]byte
}

// option notes the option that arg is, and reports whether it is one.
func (a *zaddArgs) option(arg []byte) bool {
	switch {
	case command.IsWord(arg, "NX"):
		a.nx = true
	case command.IsWord(arg, "XX"):
		a.xx = true
	case command.IsWord(arg, "GT"):
		a.gt = true
	case command.IsWord(arg, "LT"):
		a.lt = true
	case command.IsWord(arg, "CH"):
		a.ch = true
	case command.IsWord(arg, "INCR"):
		a.incr = true
	default:
		return false
	}
	return true
}

// parseZAdd reads ZADD, or ZINCRBY, which Redis takes for a ZADD with INCR. It refuses in the
// order of zaddGenericCommand in redis src/t_zset.c.
func parseZAdd(featureLevel uint8, argv [][]byte, incr bool) (a zaddArgs, refusal *resp.Value) {
	a.incr = incr
	args := argv[2:]
	for len(args) > 0 && a.option(args[0]) {
		args = args[1:]
	}
	switch {
	case len(args) == 0 || len(args)%2 != 0:
		return a, &command.ErrSyntax
	case a.nx && a.xx:
		return a, &errZAddXXNX
	case a.gt && a.nx || a.lt && a.nx || a.gt && a.lt:
		return a, &errZAddGTLT
	case a.incr && len(args) > 2:
		return a, &errZAddIncr
	}
	for i := 0; i < len(args); i += 2 {
		score, ok := cfloat.ParseDouble(args[i])
		if !ok {
			return a, &keyspace.ErrNotFloat
		}
		a.scores = append(a.scores, score)
		a.members = append(a.members, args[i+1])
	}
	return a, checkElements(featureLevel, args, 1, 2)
}

func runZAdd(tx *keyspace.Tx, argv [][]byte, incr bool) (resp.Value, error) {
	a, refusal := parseZAdd(tx.Level, argv, incr)
	if refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookupAhead(tx, argv[1], keyspace.TypeZSet, a.members, 1)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer m.endLookahead()
	r := zaddRun{tx: tx, a: &a, m: m, key: argv[1]}
	for i, member := range a.members {
		if refusal, err = r.one(member, a.scores[i]); err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
	}
	if r.added+r.changed > 0 {
		if err := tighten(tx, r.m); err != nil {
			return resp.Value{}, err
		}
	}
	switch {
	case a.incr && !r.done:
		return resp.Null(), nil
	case a.incr:
		return resp.Double(r.score), nil
	case a.ch:
		return resp.Int(r.added + r.changed), nil
	}
	return resp.Int(r.added), nil
}

// zaddRun is the state of a running ZADD.
type zaddRun struct {
	tx  *keyspace.Tx
	a   *zaddArgs
	m   *meta // nil: there is no sorted set yet
	key []byte

	added, changed int64
	done           bool    // the options have let the last member pass
	score          float64 // of the last one
}

// one gives a member a score.
func (r *zaddRun) one(member []byte, score float64) (refusal *resp.Value, err error) {
	was, there, err := memberScore(r.tx, r.m, member)
	if err != nil {
		return nil, err
	}
	r.done = false
	if there && r.a.nx || !there && r.a.xx {
		return nil, nil
	}
	if there && r.a.incr {
		score += was
		if math.IsNaN(score) {
			return &errScoreNaN, nil
		}
	}
	if there && (r.a.gt && score <= was || r.a.lt && score >= was) {
		return nil, nil
	}
	r.done, r.score = true, score
	if there && score == was {
		return nil, nil
	}
	if there {
		r.changed++
	} else {
		r.added++
	}
	if err := r.change(); err != nil {
		return nil, err
	}
	return nil, putMember(r.tx, r.m, member, score, was, there)
}

// change counts a modification, once, and makes the sorted set if there is none.
func (r *zaddRun) change() error {
	if r.m == nil {
		var err error
		r.m, err = create(r.tx, r.key, keyspace.TypeZSet)
		r.m.large = len(r.a.members) > compactMembers // so Redis decides, without a look at them
		return err
	}
	if r.added+r.changed == 1 {
		r.tx.Modify(&r.m.Key)
	}
	return nil
}

// ZCARD key: the number of members of the sorted set at key, 0 if there is none.
var zcard = keyspace.Command{
	Name: "zcard", Arity: 2, Flags: command.ReadOnly | command.Fast,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"read", "sortedset", "fast"},
	Since:      "1.2.0", Group: "sorted-set",
	Summary:    "Counts the members of a sorted set.",
	Complexity: "O(1)",
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return elementCount(tx, argv[1], keyspace.TypeZSet)
	},
}

// ZSCORE key member: the score of a member of the sorted set at key, null if there is none.
var zscore = keyspace.Command{
	Name: "zscore", Arity: 3, Flags: command.ReadOnly | command.Fast,
	Usage:      "key member",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "fast"},
	Since:      "1.2.0", Group: "sorted-set",
	Summary:    "Answers one member's score, or null.",
	Complexity: "O(1)",
	Run:        aboutOne(keyspace.TypeZSet, answerScore),
}

// ZMSCORE key member [member …]: the scores of members of the sorted set at key, null for those that
// are not there.
var zmscore = keyspace.Command{
	Name: "zmscore", Arity: -3, Flags: command.ReadOnly | command.Fast,
	Usage:      "key member...",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "fast"},
	Since:      "6.2.0", Group: "sorted-set",
	Summary:    "Answers the scores of several members of a sorted set.",
	Complexity: "O(N) for N members.",
	CheckAt:    checkNames,
	Run:        runZMScore,
}

func answerScore(tx *keyspace.Tx, m *meta, member []byte) (resp.Value, error) {
	score, ok, err := memberScore(tx, m, member)
	if err != nil || !ok {
		return resp.Null(), err
	}
	return resp.Double(score), nil
}

func runZMScore(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	m, refusal, err := lookupNamed(tx, argv, keyspace.TypeZSet)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer m.endLookahead()
	out := make([]resp.Value, len(argv)-2)
	for i, member := range argv[2:] {
		score, ok, err := memberScore(tx, m, member)
		if err != nil {
			return resp.Value{}, err
		}
		if ok {
			out[i] = resp.Double(score)
		}
	}
	return resp.Array(out...), nil
}

// sortMembers puts the members of a sorted set in order.
func sortMembers(all []element) error {
	var err error
	slices.SortFunc(all, func(a, b element) int {
		x, e := decodeScore(a.record)
		y, f := decodeScore(b.record)
		err = keyspace.FirstError(err, e, f)
		if x != y {
			return cmp.Compare(x, y)
		}
		return bytes.Compare(a.name, b.name)
	})
	return err
}

// memberScore returns the score of a member of m, and whether it is there. m may be nil.
func memberScore(tx *keyspace.Tx, m *meta, member []byte) (score float64, ok bool, err error) {
	if !m.mayHave(member) || m.Length == 0 {
		return 0, false, nil
	}
	record, ok, err := elementRecord(tx, m, member)
	if err == nil && ok {
		score, err = decodeScore(record)
	}
	if err != nil {
		return 0, false, fmt.Errorf("read the member %.64q of %q: %w", member, m.Name, err)
	}
	return score, ok, nil
}

// putMember gives a member of m a score. was is its score so far if it is there.
func putMember(tx *keyspace.Tx, m *meta, member []byte, score float64, was float64, there bool) error {
	m.counted.add(score)
	if there {
		m.counted.remove(was)
		m.loose++
	} else {
		m.added++
		m.Flow.Arrived++
		m.Length++
	}
	m.grew(len(member))
	m.widen(score, member)
	tx.MarkDirty(&m.Key)
	write := writeMember
	if isLong(member) {
		write = writeLongMember
	}
	if err := write(tx, m, member, score, was, there); err != nil {
		return fmt.Errorf("put the member %.64q of %q: %w", member, m.Name, err)
	}
	return nil
}

// writeMember writes the records for putMember.
func writeMember(tx *keyspace.Tx, m *meta, member []byte, score, was float64, there bool) (err error) {
	if there {
		err = tx.Batch.Delete(scoreKey(tx, m, was, member))
	}
	tx.ValueBuf = appendScore(tx.ValueBuf[:0], score)
	return keyspace.FirstError(err, putElement(tx, m, member, tx.ValueBuf), tx.Batch.Set(tx.NewKey(scoreKey(tx, m, score, member)), nil))
}

// writeLongMember is writeMember for a long member. A new score leaves its chunks as they are.
func writeLongMember(tx *keyspace.Tx, m *meta, member []byte, score, was float64, there bool) (err error) {
	number := m.added
	if !there {
		err = putName(tx, m, number, member)
	} else if number, err = longNumber(tx, m, member); err == nil {
		err = leaveBucket(tx, m, was, member, number)
	}
	if err != nil {
		return err
	}
	tx.ValueBuf = appendLongScore(tx.ValueBuf[:0], score, number)
	return keyspace.FirstError(putElement(tx, m, member, tx.ValueBuf), joinBucket(tx, m, score, member, number))
}

// dropMember removes a member of m.
func dropMember(tx *keyspace.Tx, m *meta, member []byte, score float64) (err error) {
	m.forget(score)
	tx.MarkDirty(&m.Key)
	if isLong(member) {
		err = deleteLongMember(tx, m, member, score)
	} else {
		err = keyspace.FirstError(deleteElement(tx, m, member), tx.Batch.Delete(scoreKey(tx, m, score, member)))
	}
	if err != nil {
		return fmt.Errorf("delete the member %.64q of %q: %w", member, m.Name, err)
	}
	return nil
}

// forget takes a member with this score out of the counts of m.
func (m *meta) forget(score float64) {
	m.counted.remove(score)
	m.Length--
	m.loose++
}

func deleteLongMember(tx *keyspace.Tx, m *meta, member []byte, score float64) error {
	number, err := longNumber(tx, m, member)
	if err != nil {
		return err
	}
	return keyspace.FirstError(deleteElement(tx, m, member), dropName(tx, m, number, member), leaveBucket(tx, m, score, member, number))
}

// widen makes the bounds of m include a member that was just added.
func (m *meta) widen(score float64, member []byte) {
	bound := appendScored(nil, score, member[:min(len(member), boundBytes)])
	if m.Length == 1 {
		m.least, m.greatest, m.loose = bound, bound, 0
		return
	}
	if bytes.Compare(bound, m.least) < 0 {
		m.least = bound
	}
	if bytes.Compare(bound, m.greatest) > 0 {
		m.greatest = bound
	}
}

// tighten makes the bounds of a sorted set exact after so many removals that a walk would have to skip many tombstones.
func tighten(tx *keyspace.Tx, m *meta) error {
	if m.loose < keyspace.MaxLoose {
		return nil
	}
	lo, hi := m.scoreBounds(nil, nil)
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return err
	}
	n := len(m.Prefix) + 1
	bound := func(ok bool) []byte {
		if !ok {
			return nil
		}
		rest := it.Key()[n:]
		return bytes.Clone(rest[:min(len(rest), scoreBytes+boundBytes)])
	}
	least := bound(it.First())
	greatest := bound(it.Last())
	if err := keyspace.FirstError(it.Error(), it.Close()); err != nil {
		return fmt.Errorf("bounds of %q: %w", m.Name, err)
	}
	if least == nil || greatest == nil {
		return fmt.Errorf("stream: %q counts %d members, and there are none", m.Name, m.Length)
	}
	m.least, m.greatest, m.loose = least, greatest, 0
	return nil
}
