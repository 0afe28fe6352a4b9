package collection

import (
	"cmp"
	"math"
	"slices"

	"millrace/internal/base/cfloat"
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// These commands first compute their result in memory, and then replace the destination, which may be one of the sources.
// Each has the budgets of an EXEC, also when it runs alone, so a result that is too large is undone.

// SUNIONSTORE destination key [key …]: replaces destination with the result of SUNION, and answers its size. An empty
// result removes destination.
var sunionstore = storeOfSets("sunionstore", "Stores the members that are in any of several sets.", "O(N) for N members of all sets.", (*result).unite)

// SINTERSTORE destination key [key …]: likewise, of SINTER.
var sinterstore = storeOfSets("sinterstore", "Stores the members that are in all of several sets.",
	"O(K*N) for K sets, of which the smallest has N members.", (*result).intersect)

// SDIFFSTORE destination key [key …]: likewise, of SDIFF.
var sdiffstore = storeOfSets("sdiffstore", "Stores the members of a set that are in none of several others.", "O(N) for N members of all sets.", (*result).subtract)

// ZUNIONSTORE destination numkeys key [key …] [WEIGHTS weight …] [AGGREGATE SUM|MIN|MAX]: replaces destination with a
// sorted set of the members that are in any of the sources, and answers its size. A source may be a set, whose scores are 1.
var zunionstore = storeOfSortedSets("zunionstore", "Stores the members that are in any of several sorted sets, and combines their scores.",
	"O(N log N) for N members of all sorted sets.", (*result).uniteScored)

// ZINTERSTORE: as ZUNIONSTORE, of the members that are in all of the sources.
var zinterstore = storeOfSortedSets("zinterstore", "Stores the members that are in all of several sorted sets, and combines their scores.",
	"O(K*N + N log N) for K sorted sets, of which the smallest has N members.", (*result).intersect)

// An operation fills an empty result from the sources of a command.
type operation func(r *result, sources []source) (*resp.Value, error)

// source is a set or a sorted set that a command reads.
type source struct {
	m      *meta // nil if the key is missing
	weight float64
}

func (s source) length() uint64 {
	if s.m == nil {
		return 0
	}
	return s.m.Length
}

func storeOfSets(name, summary, complexity string, op operation) keyspace.Command {
	return storing(command.Command{
		Name: name, Arity: -3,
		Usage:      "destination:key key...",
		Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "OW update; RO access"},
		Categories: []string{"write", "set", "slow"},
		Since:      "1.0.0", Group: "set", Summary: summary, Complexity: complexity,
		Check: func(argv [][]byte) *resp.Value { return checkSetKeys(argv[1:]) },
	}, func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		sets, refusal, err := lookupSets(tx, argv[1:])
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		sources := make([]source, len(sets))
		for i, m := range sets {
			sources[i].m = m
		}
		return newResult(tx, sumScores).store(argv[1], keyspace.TypeSet, op, sources)
	})
}

func storeOfSortedSets(name, summary, complexity string, op operation) keyspace.Command {
	return storing(command.Command{
		Name: name, Arity: -4, Flags: command.MovableKeys,
		Usage:      "destination:key numkeys:int key... [WEIGHTS weight:int...] [AGGREGATE aggregate:(SUM|MIN|MAX)]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Count: 2, Every: 1, Access: "OW update; RO access"},
		Categories: []string{"write", "sortedset", "slow"},
		Since:      "2.0.0", Group: "sorted-set", Summary: summary, Complexity: complexity,
		Check: func(argv [][]byte) *resp.Value {
			_, _, refusal := splitSources(name, argv)
			return refusal
		},
	}, func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		keys, options, refusal := splitSources(name, argv)
		if refusal != nil {
			return *refusal, nil
		}
		sources, refusal, err := lookupSources(tx, keys)
		if err != nil || refusal != nil {
			return keyspace.Refused(refusal, err)
		}
		aggregate, refusal := parseScoreOptions(options, sources)
		if refusal != nil {
			return *refusal, nil
		}
		return newResult(tx, aggregate).store(argv[1], keyspace.TypeZSet, op, sources)
	})
}

// storing completes c with the parts that all five commands share.
func storing(c command.Command, run runFunc) keyspace.Command {
	c.Flags |= command.Write | command.DenyOOM
	c.Level = level.StoreCommands
	return keyspace.Command{
		Command: c, Work: execRangeWork, Metered: true, Run: run,
		Destroys: func(_ [][]byte, at int) bool { return at == 1 },
	}
}

var errWeight = resp.Err("ERR weight value is not a float")

// splitSources returns the source keys of ZUNIONSTORE or ZINTERSTORE, and the arguments after them. Redis reads those only
// when it has checked the types of the keys: zunionInterDiffGenericCommand in redis src/t_zset.c.
func splitSources(name string, argv [][]byte) (keys, options [][]byte, refusal *resp.Value) {
	n, ok := command.ParseInt(argv[2])
	rest := argv[3:]
	switch {
	case !ok:
		return nil, nil, &command.ErrNotInteger
	case n < 1:
		return nil, nil, new(resp.Err("ERR at least 1 input key is needed for '" + name + "' command"))
	case n > int64(len(rest)):
		return nil, nil, &command.ErrSyntax
	case n > command.MaxReadKeys:
		return nil, nil, &errManySets
	}
	return rest[:n], rest[n:], nil
}

// lookupSources returns the set or sorted set at each key, with the weight 1. Any key of another type is refused.
func lookupSources(tx *keyspace.Tx, keys [][]byte) ([]source, *resp.Value, error) {
	sources := make([]source, len(keys))
	for i, key := range keys {
		k, err := tx.Key(key)
		sources[i].weight = 1
		switch err = keyspace.FirstError(err, tx.Step(1)); {
		case err != nil:
			return nil, nil, err
		case k == nil:
		case k.Type == keyspace.TypeSet || k.Type == keyspace.TypeZSet:
			sources[i].m = k.Value.(*meta)
		default:
			return nil, &keyspace.ErrWrongType, nil
		}
	}
	return sources, nil, nil
}

// An aggregation combines the score of a member so far, which is a number, with that of one more source, which may be NaN.
type aggregation func(sofar, score float64) float64

func sumScores(sofar, score float64) float64 { return numberOrZero(sofar + score) }

func leastScore(sofar, score float64) float64 {
	if score < sofar {
		return score
	}
	return sofar
}

func greatestScore(sofar, score float64) float64 { return -leastScore(-sofar, -score) }

// numberOrZero follows Redis, where inf*0 and inf-inf are 0.
func numberOrZero(score float64) float64 {
	if math.IsNaN(score) {
		return 0
	}
	return score
}

// withoutNegativeZero returns a score as it is stored: -0 would sort before 0.
func withoutNegativeZero(score float64) float64 {
	if score == 0 {
		return 0
	}
	return score
}

// parseScoreOptions reads WEIGHTS into sources, and returns the choice of AGGREGATE.
func parseScoreOptions(args [][]byte, sources []source) (aggregation, *resp.Value) {
	aggregate := sumScores
	for len(args) > 0 {
		if command.IsWord(args[0], "WEIGHTS") && len(args) > len(sources) {
			for i := range sources {
				weight, ok := cfloat.ParseDouble(args[1+i])
				if !ok {
					return nil, &errWeight
				}
				sources[i].weight = weight
			}
			args = args[1+len(sources):]
			continue
		}
		switch {
		case len(args) < 2 || !command.IsWord(args[0], "AGGREGATE"):
			return nil, &command.ErrSyntax
		case command.IsWord(args[1], "SUM"):
			aggregate = sumScores
		case command.IsWord(args[1], "MIN"):
			aggregate = leastScore
		case command.IsWord(args[1], "MAX"):
			aggregate = greatestScore
		default:
			return nil, &command.ErrSyntax
		}
		args = args[2:]
	}
	return aggregate, nil
}

// result holds the members that a command is going to store. A set ignores their scores.
type result struct {
	tx        *keyspace.Tx
	aggregate aggregation
	scores    map[string]*float64
	// order gives the members an order, which is the same on all replicas. It has removed ones too, until members is called.
	order []string
	held  int // bytes of the budget of memory
}

// resultBytes is the memory of a member of a result, beside its name.
const resultBytes = 80

func newResult(tx *keyspace.Tx, aggregate aggregation) *result {
	return &result{tx: tx, aggregate: aggregate, scores: make(map[string]*float64)}
}

func (r *result) members() []string {
	r.order = slices.DeleteFunc(r.order, func(name string) bool { return r.scores[name] == nil })
	return r.order
}

// store runs op, replaces the value at key with the result as a value of type t, and answers its size.
func (r *result) store(key []byte, t keyspace.Type, op operation, sources []source) (resp.Value, error) {
	tx := r.tx
	defer func() { tx.Hold(-r.held) }()
	if refusal, err := op(r, sources); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	old, err := tx.Key(key)
	if err == nil && old != nil {
		err = tx.Remove(old)
	}
	if err != nil || len(r.scores) == 0 {
		return resp.Int(0), err
	}
	m, err := create(tx, key, t)
	if err != nil {
		return resp.Value{}, err
	}
	var member []byte
	for _, name := range r.members() {
		member = append(member[:0], name...)
		if t == keyspace.TypeSet {
			err = addToSet(tx, m, member)
		} else {
			err = putMember(tx, m, member, withoutNegativeZero(*r.scores[name]), 0, false)
		}
		if err = keyspace.FirstError(err, tx.Step(1)); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(int64(m.Length)), nil
}

// bySize puts the smallest source first. Redis combines scores in this order, and a sum of doubles depends on it.
func bySize(sources []source) []source {
	slices.SortStableFunc(sources, func(a, b source) int { return cmp.Compare(a.length(), b.length()) })
	return sources
}

func (r *result) unite(sources []source) (*resp.Value, error) { return eachSource(sources, r.add) }

func (r *result) uniteScored(sources []source) (*resp.Value, error) { return r.unite(bySize(sources)) }

func (r *result) intersect(sources []source) (*resp.Value, error) {
	if refusal, err := r.unite(bySize(sources)[:1]); err != nil || refusal != nil {
		return refusal, err
	}
	return eachSource(sources[1:], func(s source) (*resp.Value, error) { return r.filter(s, true) })
}

func (r *result) subtract(sources []source) (*resp.Value, error) {
	if refusal, err := r.unite(sources[:1]); err != nil || refusal != nil {
		return refusal, err
	}
	return eachSource(sources[1:], r.remove)
}

// eachSource calls f for the sources that exist, until it refuses or fails.
func eachSource(sources []source, f func(source) (*resp.Value, error)) (*resp.Value, error) {
	for _, s := range sources {
		if s.m == nil {
			continue
		}
		if refusal, err := f(s); err != nil || refusal != nil {
			return refusal, err
		}
	}
	return nil, nil
}

// weigh returns a score of s times its weight. The conversion keeps a processor from fusing the product with a later sum,
// which would round in another way than on other replicas.
func (s source) weigh(score float64) float64 { return float64(score * s.weight) }

// find returns the score of a member of s, and whether it is there.
func (s source) find(tx *keyspace.Tx, member []byte) (score float64, there bool, err error) {
	if s.m.Type == keyspace.TypeZSet {
		return memberScore(tx, s.m, member)
	}
	there, err = contains(tx, s.m, member)
	return 1, there, err
}

// add adds the members of s.
func (r *result) add(s source) (*resp.Value, error) {
	return inOrder(r.tx, s.m, func(member, record []byte) (_ bool, err error) {
		score := 1.0
		if s.m.Type == keyspace.TypeZSet {
			score, err = decodeScore(record)
		}
		score = numberOrZero(s.weigh(score))
		if sofar := r.scores[string(member)]; sofar != nil {
			*sofar = r.aggregate(*sofar, score)
		} else {
			name := string(member)
			r.order, r.scores[name] = append(r.order, name), &score
			r.held += resultBytes + len(name)
			r.tx.Hold(resultBytes + len(name)) // StepRead fails if that was too much
		}
		return true, keyspace.FirstError(err, r.tx.StepRead(len(member)))
	})
}

// remove removes the members of s. It goes over s or over the result, whichever is smaller.
func (r *result) remove(s source) (*resp.Value, error) {
	if s.length() >= uint64(len(r.scores)) {
		return r.filter(s, false)
	}
	return inOrder(r.tx, s.m, func(member, _ []byte) (bool, error) {
		delete(r.scores, string(member))
		return true, r.tx.StepRead(len(member))
	})
}

// filter looks up each member in s, and keeps it if its presence there is as wanted.
func (r *result) filter(s source, wanted bool) (*resp.Value, error) {
	var member []byte
	for _, name := range r.members() {
		if !r.tx.Walk() {
			return longWalk(r.tx, s.m), nil
		}
		member = append(member[:0], name...)
		score, there, err := s.find(r.tx, member)
		switch err = keyspace.FirstError(err, r.tx.StepRead(len(name))); {
		case err != nil:
			return nil, err
		case there != wanted:
			delete(r.scores, name)
		case there:
			*r.scores[name] = r.aggregate(*r.scores[name], s.weigh(score))
		}
	}
	return nil, nil
}
