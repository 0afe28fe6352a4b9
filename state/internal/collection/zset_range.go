package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/cfloat"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]: members of the sorted
// set at key, by their ranks, their scores, or their names if all scores are the same.
var zrange = rangeCommand(zrangeForm{}, command.Command{
	Name: "zrange", Arity: -4, Flags: command.ReadOnly,
	Usage:      "key start stop sortby:[BYSCORE|BYLEX] [REV] [LIMIT offset_count:(offset:int count:int)] [WITHSCORES]",
	History:    []string{"6.2.0 The options `BYSCORE`, `BYLEX`, `REV` and `LIMIT` came."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "slow"},
	Since:      "1.2.0", Group: "sorted-set",
	Summary:    "Answers a range of members of a sorted set.",
	Complexity: "O(S + M) for M members that are answered, after S that are skipped.",
})

// ZREVRANGE key start stop [WITHSCORES]: ZRANGE with REV.
var zrevrange = rangeCommand(zrangeForm{by: byRank, rev: true}, command.Command{
	Name: "zrevrange", Arity: -4, Flags: command.ReadOnly,
	Usage:      "key start:int stop:int [WITHSCORES]",
	Deprecated: "6.2.0 `ZRANGE` with the `REV` argument",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "slow"},
	Since:      "1.2.0", Group: "sorted-set",
	Summary:    "Answers a range of members of a sorted set, the greatest score first.",
	Complexity: "O(S + M) for M members that are answered, after S that are skipped.",
})

// ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]: ZRANGE with BYSCORE.
var zrangebyscore = rangeCommand(zrangeForm{by: byScore, forward: true}, command.Command{
	Name: "zrangebyscore", Arity: -4, Flags: command.ReadOnly,
	Usage:      "key min:double max:double [WITHSCORES] [LIMIT offset_count:(offset:int count:int)]",
	History:    []string{"2.0.0 `WITHSCORES` came."},
	Deprecated: "6.2.0 `ZRANGE` with the `BYSCORE` argument",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "slow"},
	Since:      "1.0.5", Group: "sorted-set",
	Summary:    "Answers the members of a sorted set in a range of scores.",
	Complexity: "O(S + M) for M members that are answered, after S that are skipped. Recently removed members of the range add to the time.",
})

// ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]: ZRANGE with BYSCORE and REV.
var zrevrangebyscore = rangeCommand(zrangeForm{by: byScore, rev: true}, command.Command{
	Name: "zrevrangebyscore", Arity: -4, Flags: command.ReadOnly,
	Usage:      "key max:double min:double [WITHSCORES] [LIMIT offset_count:(offset:int count:int)]",
	History:    []string{"2.1.6 A `(` before an end leaves that score out."},
	Deprecated: "6.2.0 `ZRANGE` with the `REV` and `BYSCORE` arguments",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "slow"},
	Since:      "2.2.0", Group: "sorted-set",
	Summary:    "Answers the members of a sorted set in a range of scores, the greatest first.",
	Complexity: "O(S + M) for M members that are answered, after S that are skipped.",
})

// ZRANGEBYLEX key min max [LIMIT offset count]: ZRANGE with BYLEX.
var zrangebylex = rangeCommand(zrangeForm{by: byLex, forward: true}, command.Command{
	Name: "zrangebylex", Arity: -4, Flags: command.ReadOnly,
	Usage:      "key min max [LIMIT offset_count:(offset:int count:int)]",
	Deprecated: "6.2.0 `ZRANGE` with the `BYLEX` argument",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "slow"},
	Since:      "2.8.9", Group: "sorted-set",
	Summary:    "Answers the members of a sorted set in a range of names, if all scores are the same.",
	Complexity: "O(S + M) for M members that are answered, after S that are skipped.",
})

// ZREVRANGEBYLEX key max min [LIMIT offset count]: ZRANGE with BYLEX and REV.
var zrevrangebylex = rangeCommand(zrangeForm{by: byLex, rev: true}, command.Command{
	Name: "zrevrangebylex", Arity: -4, Flags: command.ReadOnly,
	Usage:      "key max min [LIMIT offset_count:(offset:int count:int)]",
	Deprecated: "6.2.0 `ZRANGE` with the `REV` and `BYLEX` arguments",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "slow"},
	Since:      "2.8.9", Group: "sorted-set",
	Summary:    "Answers the members of a sorted set in a range of names, the greatest first, if all scores are the same.",
	Complexity: "O(S + M) for M members that are answered, after S that are skipped.",
})

// rangeCommand completes c, the description of a command of the ZRANGE family, whose name implies form.
func rangeCommand(form zrangeForm, c command.Command) keyspace.Command {
	c.Check = func(argv [][]byte) *resp.Value {
		_, refusal := parseZRange(argv, form)
		return refusal
	}
	run := func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return rangeMembers(tx, argv, form) }
	return keyspace.Command{Command: c, Run: run}
}

var (
	errLimitRank = resp.Err("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
	errScoresLex = resp.Err("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
)

// zrangeBy is the order in which a range is given.
type zrangeBy uint8

const (
	byAny zrangeBy = iota // an option may say it; otherwise by rank
	byRank
	byScore
	byLex
)

// zrangeForm holds the options that the name of a command implies.
type zrangeForm struct {
	by           zrangeBy
	rev, forward bool // the order; with neither, REV may say it
}

// zrangeArgs are the arguments of a command of the family.
type zrangeArgs struct {
	by            zrangeBy
	rev           bool
	scores        bool
	offset, limit int64 // limit below zero: none

	start, stop int64      // by rank
	r           scoreRange // by score
	lex         lexRange   // by name
}

// parseZRange reads a command of the family. It refuses in the order of zrangeGenericCommand
// in redis src/t_zset.c.
func parseZRange(argv [][]byte, form zrangeForm) (a zrangeArgs, refusal *resp.Value) {
	a.by, a.rev, a.limit = form.by, form.rev, -1
	if refusal := a.options(argv[4:], form); refusal != nil {
		return a, refusal
	}
	first, last := argv[2], argv[3]
	switch a.by {
	case byScore, byLex:
		if a.rev {
			first, last = last, first
		}
		if a.by == byScore {
			a.r, refusal = parseScoreRange(first, last)
			return a, refusal
		}
		if a.scores {
			return a, &errScoresLex
		}
		a.lex, refusal = parseLexRange(first, last)
		return a, refusal
	}
	if a.limit != -1 {
		return a, &errLimitRank
	}
	a.start, a.stop, refusal = parseRanks(first, last)
	return a, refusal
}

// options reads the arguments after the range.
func (a *zrangeArgs) options(args [][]byte, form zrangeForm) *resp.Value {
	for i := 0; i < len(args); i++ {
		w := args[i]
		switch {
		case command.IsWord(w, "WITHSCORES"):
			a.scores = true
		case command.IsWord(w, "LIMIT") && i+2 < len(args):
			offset, ok := command.ParseInt(args[i+1])
			limit, ok2 := command.ParseInt(args[i+2])
			if !ok || !ok2 {
				return &command.ErrNotInteger
			}
			a.offset, a.limit = offset, limit
			i += 2
		case command.IsWord(w, "REV") && !a.rev && !form.forward && !form.rev:
			a.rev = true
		case command.IsWord(w, "BYSCORE") && a.by == byAny:
			a.by = byScore
		case command.IsWord(w, "BYLEX") && a.by == byAny:
			a.by = byLex
		default:
			return &command.ErrSyntax
		}
	}
	return nil
}

func rangeMembers(tx *keyspace.Tx, argv [][]byte, form zrangeForm) (resp.Value, error) {
	a, refusal := parseZRange(argv, form)
	if refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeZSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case m == nil:
		return resp.Array(), nil
	}
	r := memberReply{scores: a.scores, ArrayReply: tx.NewArrayReply()}
	switch a.by {
	case byScore:
		refusal, err = rangeByScore(tx, m, a.r, &a, &r)
	case byLex:
		refusal, err = rangeByLex(tx, m, &a, &r)
	default:
		refusal, err = rangeByRank(tx, m, &a, &r)
	}
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case !r.Fits():
		return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
	}
	return r.value(), nil
}

// memberReply is a reply of members, with or without their scores.
type memberReply struct {
	keyspace.ArrayReply
	scores bool
}

func (r *memberReply) member(score float64, member []byte) bool {
	if r.scores {
		return r.Add(resp.Bulk(bytes.Clone(member)), resp.Double(score))
	}
	return r.Add(resp.Bulk(bytes.Clone(member)))
}

// reverse turns the members around.
func (r *memberReply) reverse() {
	slices.Reverse(r.Out)
	if r.scores {
		for i := 0; i < len(r.Out); i += 2 {
			r.Out[i], r.Out[i+1] = r.Out[i+1], r.Out[i]
		}
	}
}

func (r *memberReply) value() resp.Value {
	if r.scores {
		return resp.Tuples(r.Out...)
	}
	return resp.Array(r.Out...)
}

func rangeByRank(tx *keyspace.Tx, m *meta, a *zrangeArgs, r *memberReply) (*resp.Value, error) {
	from, to, ok := rankRange(a.start, a.stop, m.Length)
	if !ok {
		return nil, nil
	}
	if a.rev {
		n := int64(m.Length)
		from, to = n-1-to, n-1-from
	}
	backward, refusal, err := eachRank(tx, m, from, to, func(score float64, member []byte) (bool, error) {
		return r.member(score, member), nil
	})
	if backward != a.rev {
		r.reverse()
	}
	return refusal, err
}

// rangeByScore answers the members in a range of keys, as far as LIMIT says.
func rangeByScore(tx *keyspace.Tx, m *meta, in scoreRange, a *zrangeArgs, r *memberReply) (*resp.Value, error) {
	if a.offset < 0 || a.offset >= int64(m.Length) || a.limit == 0 {
		return nil, nil
	}
	left := a.limit
	return eachPlace(tx, m, in, a.rev, namesAfter(tx, m, a.offset, func(score float64, member []byte) (bool, error) {
		left--
		return r.member(score, member) && left != 0, nil
	}))
}

// A range of names is of use if all members have one score: then they are in the order of
// their names. With other scores Redis answers something, which depends on how it keeps the
// sorted set; here it is as in a listpack.

// lexRange is a range of names.
type lexRange struct{ min, max lexEnd }

// lexEnd is an end of a range of names.
type lexEnd struct {
	name             []byte
	excluded         bool
	lowest, greatest bool // "-" and "+": before and after all names
}

// parseLexRange reads the two ends of a range of names: "[a", "(a", "-" or "+".
func parseLexRange(minArg, maxArg []byte) (r lexRange, refusal *resp.Value) {
	var ok, ok2 bool
	r.min, ok = parseLexEnd(minArg)
	r.max, ok2 = parseLexEnd(maxArg)
	if !ok || !ok2 {
		return r, &errMinMaxLex
	}
	return r, nil
}

func parseLexEnd(arg []byte) (e lexEnd, ok bool) {
	switch {
	case string(arg) == "-":
		return lexEnd{lowest: true}, true
	case string(arg) == "+":
		return lexEnd{greatest: true}, true
	case len(arg) > 0 && (arg[0] == '[' || arg[0] == '('):
		return lexEnd{name: arg[1:], excluded: arg[0] == '('}, true
	}
	return e, false
}

// from reports whether a name is not before the least one of the range.
func (r *lexRange) from(name []byte) bool {
	switch e := &r.min; {
	case e.lowest || e.greatest:
		return e.lowest
	default:
		c := bytes.Compare(name, e.name)
		return c > 0 || c == 0 && !e.excluded
	}
}

// upTo reports whether a name is not after the greatest one of the range.
func (r *lexRange) upTo(name []byte) bool {
	switch e := &r.max; {
	case e.lowest || e.greatest:
		return e.greatest
	default:
		c := bytes.Compare(name, e.name)
		return c < 0 || c == 0 && !e.excluded
	}
}

// rangeByLex answers the members in a range of names, as far as LIMIT says.
func rangeByLex(tx *keyspace.Tx, m *meta, a *zrangeArgs, r *memberReply) (*resp.Value, error) {
	first, refusal, err := endMember(tx, m, false)
	if err != nil || refusal != nil {
		return refusal, err
	}
	last, refusal, err := endMember(tx, m, true)
	if err != nil || refusal != nil {
		return refusal, err
	}
	lex := &a.lex
	if lex.min.greatest || lex.max.lowest || a.offset < 0 || a.limit == 0 || !lex.from(last.name) || !lex.upTo(first.name) {
		return nil, nil
	}
	in := scoreRange{}
	if first.score == last.score { // the names are in order
		if !lex.min.lowest {
			in.lo = appendScored(nil, first.score, lex.min.name)
		}
		if !lex.max.greatest {
			in.hi = append(appendScored(nil, first.score, lex.max.name), 0)
		}
	}
	skip, left, begun := a.offset, a.limit, false
	outside := lex.from
	inside := lex.upTo
	if a.rev {
		outside, inside = lex.upTo, lex.from
	}
	return eachPlace(tx, m, in, a.rev, func(score float64, stored storedName) (bool, error) {
		if begun && skip > 0 { // Redis does not compare the members that it skips, apart from the first one
			skip--
			return true, nil
		}
		member, err := stored.load(tx, m)
		if err != nil || !begun && !outside(member) {
			return true, err
		}
		if !inside(member) {
			return false, nil
		}
		begun = true
		if skip > 0 {
			skip--
			return true, nil
		}
		left--
		return r.member(score, member) && left != 0, nil
	})
}

// endMember returns the first member of m, or its last.
func endMember(tx *keyspace.Tx, m *meta, last bool) (e takenMember, refusal *resp.Value, err error) {
	refusal, err = eachMember(tx, m, scoreRange{}, last, func(score float64, member []byte) (bool, error) {
		e = takenMember{bytes.Clone(member), score}
		return false, nil
	})
	return e, refusal, err
}

// ZRANK key member [WITHSCORE]: how many members of the sorted set at key come before a member, null
// if it is not there. WITHSCORE adds its score.
var zrank = keyspace.Command{
	Name: "zrank", Arity: -3, Flags: command.ReadOnly | command.Fast,
	Usage:      "key member [WITHSCORE]",
	History:    []string{"7.2.0 The option `WITHSCORE` came."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "fast"},
	Since:      "2.0.0", Group: "sorted-set",
	Summary:    "Answers the rank of a member of a sorted set.",
	Complexity: "O(R) for R members between it and the nearer end. Recently removed members add to the time.",
	Check:      checkRank,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return rankOf(tx, argv, false) },
}

// ZREVRANK key member [WITHSCORE]: as ZRANK, and counts the members that come after it.
var zrevrank = keyspace.Command{
	Name: "zrevrank", Arity: -3, Flags: command.ReadOnly | command.Fast,
	Usage:      "key member [WITHSCORE]",
	History:    []string{"7.2.0 The option `WITHSCORE` came."},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "fast"},
	Since:      "2.0.0", Group: "sorted-set",
	Summary:    "Answers the rank of a member of a sorted set from the end.",
	Complexity: "O(R) for R members between it and the nearer end. Recently removed members add to the time.",
	Check:      checkRank,
	Run:        func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return rankOf(tx, argv, true) },
}

func checkRank(argv [][]byte) *resp.Value {
	switch {
	case len(argv) > 4:
		return command.WrongArity(strings.ToLower(string(argv[0])))
	case len(argv) == 4 && !command.IsWord(argv[3], "WITHSCORE"):
		return &command.ErrSyntax
	}
	return nil
}

func rankOf(tx *keyspace.Tx, argv [][]byte, reverse bool) (resp.Value, error) {
	if refusal := checkRank(argv); refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeZSet)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	score, ok, err := memberScore(tx, m, argv[2])
	if err != nil || !ok {
		if len(argv) == 4 {
			return resp.NullArray(), err
		}
		return resp.Null(), err
	}
	rank, refusal, err := rank(tx, m, score, argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if reverse {
		rank = int64(m.Length) - 1 - rank
	}
	if len(argv) == 4 {
		return resp.Array(resp.Int(rank), resp.Double(score)), nil
	}
	return resp.Int(rank), nil
}

// rank returns how many members of m come before one that is there. Which end is nearer is
// not known, so it walks to both in turn, in stretches that double.
func rank(tx *keyspace.Tx, m *meta, score float64, member []byte) (rank int64, refusal *resp.Value, err error) {
	before := scoreRange{hi: appendScored(nil, score, member)}
	behind := scoreRange{lo: append(appendScored(nil, score, member), 0)}
	for stretch := int64(1024); ; stretch *= 2 {
		n, done, refusal, err := countUpTo(tx, m, before, stretch)
		if done || refusal != nil || err != nil {
			return n, refusal, err
		}
		n, done, refusal, err = countUpTo(tx, m, behind, stretch)
		if done || refusal != nil || err != nil {
			return int64(m.Length) - 1 - n, refusal, err
		}
	}
}

// countUpTo counts the members of m in a range; done is false if they are more than most.
func countUpTo(tx *keyspace.Tx, m *meta, r scoreRange, most int64) (n int64, done bool, refusal *resp.Value, err error) {
	done = true
	refusal, err = eachPlace(tx, m, r, false, func(float64, storedName) (bool, error) {
		n++
		done = n <= most
		return done, nil
	})
	return n, done, refusal, err
}

// scoreBounds returns the keys in the order of scores from lo to hi, hi excluded, as far as
// there can be members. nil is the least and the greatest.
func (m *meta) scoreBounds(lo, hi []byte) (from, to []byte) {
	prefix := append(slices.Clip(m.Prefix), kindScore)
	n := len(prefix)
	// An end that is longer than any inline member falls into a bucket, if there is one. The keys include that bucket.
	if len(lo) >= bucketKeyBytes {
		lo = bucketOf(lo)
	}
	if len(hi) >= bucketKeyBytes {
		hi = append(bucketOf(hi), 0)
	}
	if bytes.Compare(lo, m.least) < 0 {
		lo = m.least
	}
	from = append(prefix[:n:n], lo...)
	to = keyspace.After(append(prefix[:n:n], m.greatest...))
	if hi != nil {
		if end := append(prefix[:n:n], hi...); bytes.Compare(end, to) < 0 {
			to = end
		}
	}
	return from, to
}

// scoreRange is a range of members by the rest of their keys in the order of scores: from lo
// to hi, hi excluded. nil is the least and the greatest.
type scoreRange struct{ lo, hi []byte }

// all reports whether the range is known to hold all members of m.
func (r *scoreRange) all(m *meta) bool {
	return bytes.Compare(r.lo, m.least) <= 0 && bytes.Compare(r.hi, m.greatest) > 0
}

// parseScoreRange reads the two ends of a range of scores. "(" excludes the score.
func parseScoreRange(minArg, maxArg []byte) (r scoreRange, refusal *resp.Value) {
	least, excluded, ok := scoreEnd(minArg)
	if !ok {
		return r, &errMinMaxFloat
	}
	from := sortable(least)
	if excluded {
		from++
	}
	greatest, excluded, ok := scoreEnd(maxArg)
	if !ok {
		return r, &errMinMaxFloat
	}
	to := sortable(greatest)
	if !excluded {
		to++
	}
	return scoreRange{binary.BigEndian.AppendUint64(nil, from), binary.BigEndian.AppendUint64(nil, to)}, nil
}

func scoreEnd(arg []byte) (score float64, excluded, ok bool) {
	if len(arg) > 0 && arg[0] == '(' {
		arg, excluded = arg[1:], true
	}
	score, ok = cfloat.ParseScoreBound(arg)
	return score, excluded, ok
}

var (
	errMinMaxFloat = resp.Err("ERR min or max is not a float")
	errMinMaxLex   = resp.Err("ERR min or max not valid string range item")
)

// eachMember calls f for the members of m in a range, in order or in reverse, until f
// returns false or an error. member is valid during the call only. There is a refusal if a
// record would walk over too many.
func eachMember(tx *keyspace.Tx, m *meta, r scoreRange, reverse bool, f memberFunc) (refusal *resp.Value, err error) {
	return eachPlace(tx, m, r, reverse, namesAfter(tx, m, 0, f))
}

// A memberFunc takes a member of a walk, and reports whether the walk goes on. A placeFunc takes one whose name may be unread.
type (
	memberFunc = func(score float64, member []byte) (bool, error)
	placeFunc  = func(score float64, member storedName) (bool, error)
)

// namesAfter returns a function that skips so many members of m, and passes the others to f.
func namesAfter(tx *keyspace.Tx, m *meta, skip int64, f memberFunc) placeFunc {
	return func(score float64, stored storedName) (bool, error) {
		if skip > 0 {
			skip--
			return true, nil
		}
		member, err := stored.load(tx, m)
		if err != nil {
			return false, err
		}
		return f(score, member)
	}
}

// eachPlace is eachMember for a caller that does not need every name.
func eachPlace(tx *keyspace.Tx, m *meta, r scoreRange, reverse bool, f placeFunc) (refusal *resp.Value, err error) {
	lo, hi := m.scoreBounds(r.lo, r.hi)
	if bytes.Compare(lo, hi) >= 0 || r.hi != nil && bytes.Compare(r.lo, r.hi) >= 0 {
		return nil, nil
	}
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err = keyspace.FirstError(err, it.Error(), it.Close()); err != nil {
			err = fmt.Errorf("members of %q: %w", m.Name, err)
		}
	}()
	first, next := it.First, it.Next
	if reverse {
		first, next = it.Last, it.Prev
	}
	n := len(m.Prefix) + 1
	for ok := first(); ok; ok = next() {
		rest := it.Key()[n:]
		if len(rest) < scoreBytes {
			return nil, fmt.Errorf("stream: %s is no key of a score", keyspace.PrintKey(it.Key(), printKey))
		}
		score, numbers := scoreOf(binary.BigEndian.Uint64(rest)), bucket{0} // one member that is not long
		if len(rest) == bucketKeyBytes {
			if numbers, err = bucketInRange(tx, m, rest, it.Value(), r); err != nil {
				return nil, err
			}
		}
		if reverse {
			slices.Reverse(numbers)
		}
		for _, number := range numbers {
			if !tx.Walk() {
				return longWalk(tx, m), nil
			}
			if more, err := f(score, storedName{rest[scoreBytes:], number}); err != nil || !more {
				return nil, err
			}
		}
	}
	return nil, nil
}

// rankRange turns the ranks of ZRANGE and ZREMRANGEBYRANK, of which negative ones count from
// the end, into a range of a sorted set of length members. ok is false if it is empty.
func rankRange(start, stop int64, length uint64) (from, to int64, ok bool) {
	n := int64(length)
	if start < 0 {
		start = max(start+n, 0)
	}
	if stop < 0 {
		stop += n
	}
	stop = min(stop, n-1)
	return start, stop, start <= stop
}

// parseRanks reads two ranks.
func parseRanks(startArg, stopArg []byte) (start, stop int64, refusal *resp.Value) {
	start, ok := command.ParseInt(startArg)
	stop, ok2 := command.ParseInt(stopArg)
	if !ok || !ok2 {
		return 0, 0, &command.ErrNotInteger
	}
	return start, stop, nil
}

// eachRank calls f for the members of m from one rank to another, both included. It walks
// from the nearer end, so f may be called in reverse: backward says so.
func eachRank(tx *keyspace.Tx, m *meta, from, to int64, f func(score float64, member []byte) (bool, error)) (backward bool, refusal *resp.Value, err error) {
	skip := from
	if behind := int64(m.Length) - 1 - to; behind < from {
		skip, backward = behind, true
	}
	left := to - from + 1
	refusal, err = eachPlace(tx, m, scoreRange{}, backward, namesAfter(tx, m, skip, func(score float64, member []byte) (bool, error) {
		left--
		more, err := f(score, member)
		return more && left > 0, err
	}))
	return backward, refusal, err
}
