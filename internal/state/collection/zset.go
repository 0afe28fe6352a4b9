package collection

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"millrace/command"
	"millrace/internal/base/cfloat"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member …]: gives members of the
// sorted set at key scores; the set is made if there is none. It answers how many members are new,
// with CH how many were added or changed, and with INCR the new score of the one member.
var zadd = keyspace.Command{
	Command: command.Command{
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
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parseZAdd(argv, false)
			return refusal
		},
	},
	Work: keyspace.ElementsWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		a, refusal := parseZAdd(argv, false)
		if refusal != nil {
			return *refusal, nil
		}
		return addMembers(tx, argv[1], &a)
	},
}

// ZINCRBY key increment member: adds to the score of a member of the sorted set at key, which is 0
// if there is none, and answers the sum.
var zincrby = keyspace.Command{
	Command: command.Command{
		Name: "zincrby", Arity: 4, Flags: command.Write | command.DenyOOM | command.Fast,
		Usage:      "key increment:int member",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"},
		Categories: []string{"write", "sortedset", "fast"},
		Since:      "1.2.0", Group: "sorted-set",
		Summary:    "Adds a number to one member's score, and answers the sum.",
		Complexity: "O(log N) with N members in the set.",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parseZAdd(argv, true)
			return refusal
		},
	},
	Work: keyspace.ValueWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		a, refusal := parseZAdd(argv, true)
		if refusal != nil {
			return *refusal, nil
		}
		return addMembers(tx, argv[1], &a)
	},
}

// Refusals of ZADD.
var (
	errZAddXXNX = resp.Err("ERR XX and NX options at the same time are not compatible")
	errZAddGTLT = resp.Err("ERR GT, LT, and/or NX options at the same time are not compatible")
	errZAddIncr = resp.Err("ERR INCR option supports a single increment-element pair")
	errScoreNaN = resp.Err("ERR resulting score is not a number (NaN)")
)

// zaddArgs are the words of ZADD and ZINCRBY.
type zaddArgs struct {
	nx, xx, gt, lt, ch, incr bool
	scores                   []float64
	members                  [][]byte
}

// option notes the option that a word is, and reports whether it is one.
func (a *zaddArgs) option(word []byte) bool {
	switch {
	case command.IsWord(word, "NX"):
		a.nx = true
	case command.IsWord(word, "XX"):
		a.xx = true
	case command.IsWord(word, "GT"):
		a.gt = true
	case command.IsWord(word, "LT"):
		a.lt = true
	case command.IsWord(word, "CH"):
		a.ch = true
	case command.IsWord(word, "INCR"):
		a.incr = true
	default:
		return false
	}
	return true
}

// parseZAdd reads ZADD, or ZINCRBY, which Redis takes for a ZADD with INCR. It refuses in the
// order of zaddGenericCommand in redis src/t_zset.c.
func parseZAdd(argv [][]byte, incr bool) (a zaddArgs, refusal *resp.Value) {
	a.incr = incr
	words := argv[2:]
	for len(words) > 0 && a.option(words[0]) {
		words = words[1:]
	}
	switch {
	case len(words) == 0 || len(words)%2 != 0:
		return a, &command.ErrSyntax
	case a.nx && a.xx:
		return a, &errZAddXXNX
	case a.gt && a.nx || a.lt && a.nx || a.gt && a.lt:
		return a, &errZAddGTLT
	case a.incr && len(words) > 2:
		return a, &errZAddIncr
	}
	for i := 0; i < len(words); i += 2 {
		score, ok := cfloat.ParseDouble(words[i])
		if !ok {
			return a, &keyspace.ErrNotFloat
		}
		a.scores = append(a.scores, score)
		a.members = append(a.members, words[i+1])
	}
	return a, checkElements(words, 1, 2)
}

func addMembers(tx *keyspace.Tx, name []byte, a *zaddArgs) (resp.Value, error) {
	h, refusal, err := lookup(tx, name, keyspace.TypeZSet)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if refusal, err := lookAhead(tx, h, a.members, 1); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer h.endLookahead()
	r := zaddRun{tx: tx, a: a, h: h, name: name}
	for i, member := range a.members {
		if refusal, err = r.one(member, a.scores[i]); err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
	}
	if r.added+r.changed > 0 {
		if err := tighten(tx, r.h); err != nil {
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

// zaddRun is a ZADD on its way.
type zaddRun struct {
	tx   *keyspace.Tx
	a    *zaddArgs
	h    *meta // nil: there is no sorted set yet
	name []byte

	added, changed int64
	done           bool    // the options have let the last member pass
	score          float64 // of the last one
}

// one gives a member a score.
func (r *zaddRun) one(member []byte, score float64) (refusal *resp.Value, err error) {
	was, there, err := memberScore(r.tx, r.h, member)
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
	return nil, putMember(r.tx, r.h, member, score, was, there)
}

// change counts a modification, once, and makes the sorted set if there is none.
func (r *zaddRun) change() error {
	if r.h == nil {
		var err error
		r.h, err = create(r.tx, r.name, keyspace.TypeZSet)
		r.h.Elements.Large = len(r.a.members) > compactMembers // so Redis decides, without a look at them
		return err
	}
	if r.added+r.changed == 1 {
		r.tx.Modify(&r.h.Key)
	}
	return nil
}

// ZCARD key: the number of members of the sorted set at key, 0 if there is none.
var zcard = keyspace.Command{
	Command: command.Command{
		Name: "zcard", Arity: 2, Flags: command.ReadOnly | command.Fast,
		Usage:      "key",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
		Categories: []string{"read", "sortedset", "fast"},
		Since:      "1.2.0", Group: "sorted-set",
		Summary:    "Counts the members of a sorted set.",
		Complexity: "O(1)",
	},
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return elementCount(tx, argv[1], keyspace.TypeZSet)
	},
}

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

// memberScore returns the score of a member of h, and whether it is there. h may be nil.
func memberScore(tx *keyspace.Tx, h *meta, member []byte) (score float64, ok bool, err error) {
	if h == nil || h.Length == 0 || len(member) > maxElementBytes {
		return 0, false, nil
	}
	record, ok, err := elementRecord(tx, h, member)
	if err == nil && ok {
		score, err = decodeScore(record)
	}
	if err != nil {
		return 0, false, fmt.Errorf("read the member %q of %q: %w", member, h.Name, err)
	}
	return score, ok, nil
}

// putMember gives a member of h a score. was is its score so far if it is there.
func putMember(tx *keyspace.Tx, h *meta, member []byte, score float64, was float64, there bool) error {
	if there {
		if err := tx.Batch.Delete(scoreKey(tx, h, was, member)); err != nil {
			return fmt.Errorf("delete the score of %q of %q: %w", member, h.Name, err)
		}
		h.Elements.Loose++
	} else {
		h.added++
		h.Length++
	}
	h.grew(len(member))
	h.widen(score, member)
	tx.MarkDirty(&h.Key)
	tx.ValueBuf = appendScore(tx.ValueBuf[:0], score)
	if err := putElement(tx, h, member, tx.ValueBuf); err != nil {
		return fmt.Errorf("put the member %q of %q: %w", member, h.Name, err)
	}
	if err := tx.Batch.Set(scoreKey(tx, h, score, member), nil); err != nil {
		return fmt.Errorf("put the score of %q of %q: %w", member, h.Name, err)
	}
	return nil
}

// dropMember removes a member of h.
func dropMember(tx *keyspace.Tx, h *meta, member []byte, score float64) error {
	h.Length--
	h.Elements.Loose++
	tx.MarkDirty(&h.Key)
	if err := keyspace.FirstError(deleteElement(tx, h, member), tx.Batch.Delete(scoreKey(tx, h, score, member))); err != nil {
		return fmt.Errorf("delete the member %q of %q: %w", member, h.Name, err)
	}
	return nil
}

// widen makes the bounds of h include a member that was just added.
func (h *meta) widen(score float64, member []byte) {
	e := &h.Elements
	bound := appendScored(nil, score, member[:min(len(member), boundBytes)])
	if h.Length == 1 {
		e.Least, e.Greatest, e.Loose = bound, bound, 0
		return
	}
	if bytes.Compare(bound, e.Least) < 0 {
		e.Least = bound
	}
	if bytes.Compare(bound, e.Greatest) > 0 {
		e.Greatest = bound
	}
}

// removed ends a command that has removed members of h: it counts the modification, removes
// h if nothing is left, and makes its bounds exact after so many removals that a walk would
// have to skip many tombstones.
func removed(tx *keyspace.Tx, h *meta) error {
	tx.Modify(&h.Key)
	if h.Length == 0 {
		return tx.Remove(&h.Key)
	}
	return tighten(tx, h)
}

func tighten(tx *keyspace.Tx, h *meta) error {
	if h.Elements.Loose < keyspace.MaxLoose {
		return nil
	}
	lo, hi := h.scoreBounds(nil, nil)
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return err
	}
	n := len(h.Prefix) + 1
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
		return fmt.Errorf("bounds of %q: %w", h.Name, err)
	}
	if least == nil || greatest == nil {
		return fmt.Errorf("stream: %q counts %d members, and there are none", h.Name, h.Length)
	}
	h.Elements.Least, h.Elements.Greatest, h.Elements.Loose = least, greatest, 0
	return nil
}
