package collection

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// SUNION key [key …]: the members that are in any of the sets. A missing key is an empty set, also in SINTER and SDIFF.
var sunion = ofSets("sunion", "Answers the members that are in any of several sets.", "O(N) for N members of all sets.", union)

// SINTER key [key …]: the members that are in all of the sets.
var sinter = ofSets("sinter", "Answers the members that are in all of several sets.", "O(K*N) for K sets, of which the smallest has N members.", intersection)

// SDIFF key [key …]: the members of the first set that are in none of the others.
var sdiff = ofSets("sdiff", "Answers the members of a set that are in none of several others.", "O(N) for N members of all sets.", difference)

// maxCombined bounds the members that one of these commands reads. The size of the reply does not, because it may be empty.
const maxCombined = 2_000_000

var (
	errManySets     = resp.Err(fmt.Sprintf("ERR the command names more than %d keys; send it in parts", command.MaxReadKeys))
	errManyCombined = resp.Err(fmt.Sprintf("ERR the command may have to read more than %d members; read the sets with SSCAN", maxCombined))
)

// A setPlan says how a result is made: it has the members of the sets in add that are in all of keep, and in none of remove.
type setPlan struct{ add, keep, remove []*meta }

// union, intersection and difference return the plan for the sets of a command. A missing set is nil.
func union(sets []*meta) setPlan { return setPlan{add: existing(sets)} }

func intersection(sets []*meta) setPlan {
	if slices.Contains(sets, nil) {
		return setPlan{}
	}
	slices.SortStableFunc(sets, func(a, b *meta) int { return cmp.Compare(a.Length, b.Length) })
	return setPlan{add: sets[:1], keep: sets[1:]}
}

func difference(sets []*meta) setPlan {
	if sets[0] == nil {
		return setPlan{}
	}
	return setPlan{add: sets[:1], remove: existing(sets[1:])}
}

func existing(sets []*meta) []*meta {
	return slices.DeleteFunc(sets, func(m *meta) bool { return m == nil })
}

// reads returns the greatest number of members that p reads or looks up. A long member counts once more for each keyspace.ReadUnit of it.
func (p setPlan) reads() uint64 {
	var added, long uint64
	for _, m := range p.add {
		added, long = added+m.Length, long+m.longBytes/keyspace.ReadUnit
	}
	n := added + long
	for _, m := range slices.Concat(p.keep, p.remove) {
		n += min(added, m.Length) + long
	}
	for _, m := range p.remove {
		if m.Length < added { // it may be the one that is read
			n += m.longBytes / keyspace.ReadUnit
		}
	}
	return n
}

// ofSets returns a command that combines the sets at its keys.
func ofSets(name, summary, complexity string, plan func(sets []*meta) setPlan) keyspace.Command {
	return keyspace.Command{
		Name: name, Arity: -2, Flags: command.ReadOnly, Level: level.SetAlgebra,
		Usage:      "key...",
		Keys:       command.Keys{First: 1, Last: -1, Step: 1, Access: "RO access"},
		Categories: []string{"read", "set", "slow"},
		Since:      "1.0.0", Group: "set", Summary: summary, Complexity: complexity,
		Tips:  []string{"nondeterministic_output_order"},
		Check: checkSetKeys,
		Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
			sets, refusal, err := lookupSets(tx, argv)
			if err != nil || refusal != nil {
				return keyspace.Refused(refusal, err)
			}
			return combine(tx, plan(sets))
		},
	}
}

func checkSetKeys(argv [][]byte) *resp.Value {
	if len(argv)-1 > command.MaxReadKeys {
		return &errManySets
	}
	return nil
}

// lookupSets returns the set at each key of a command, or nil for a missing key. Any key of another type is refused.
func lookupSets(tx *keyspace.Tx, argv [][]byte) (sets []*meta, refusal *resp.Value, err error) {
	if refusal := checkSetKeys(argv); refusal != nil {
		return nil, refusal, nil
	}
	for _, key := range argv[1:] {
		m, refusal, err := lookup(tx, key, keyspace.TypeSet)
		if err = keyspace.FirstError(err, tx.Step(1)); err != nil || refusal != nil {
			return nil, refusal, err
		}
		sets = append(sets, m)
	}
	return sets, nil, nil
}

// combine carries out a plan, and answers the result.
func combine(tx *keyspace.Tx, p setPlan) (resp.Value, error) {
	if p.reads() > maxCombined {
		return errManyCombined, nil
	}
	c := combination{tx: tx, reply: tx.NewArrayReply(), members: make(map[string]bool)}
	for _, step := range []struct {
		sets  []*meta
		apply func(*meta) (*resp.Value, error)
	}{{p.add, c.add}, {p.keep, c.keep}, {p.remove, c.remove}} {
		for _, m := range step.sets {
			if refusal, err := step.apply(m); err != nil || refusal != nil {
				return keyspace.Refused(refusal, err)
			}
		}
	}
	tx.Scratch += c.reply.Size
	c.prune()
	return resp.Set(slices.Clone(c.reply.Out)...), nil // a short reply must not keep the memory of the removed members
}

// A combination is the result of a plan so far. All added members must fit into a reply, also those that are removed later.
type combination struct {
	tx      *keyspace.Tx
	members map[string]bool
	// reply gives the members an order, which is the same on all replicas. It has removed ones too, until prune is called.
	reply keyspace.ArrayReply
}

func (c *combination) prune() {
	c.reply.Out = slices.DeleteFunc(c.reply.Out, func(v resp.Value) bool { return !c.members[string(v.Str)] })
}

// add adds the members of m.
func (c *combination) add(m *meta) (*resp.Value, error) {
	refusal, err := inOrder(c.tx, m, func(member, _ []byte) (bool, error) {
		if !c.members[string(member)] {
			c.members[string(member)] = true
			c.reply.Add(resp.Bulk(bytes.Clone(member)))
		}
		return c.reply.Fits(), c.tx.StepRead(len(member))
	})
	if err == nil && refusal == nil && !c.reply.Fits() {
		return c.tx.TooLarge(&keyspace.ErrReplyTooLarge)
	}
	return refusal, err
}

// keep removes the members that m lacks.
func (c *combination) keep(m *meta) (*resp.Value, error) { return c.filter(m, true) }

// remove removes the members of m. It goes over m or over the result, whichever is smaller.
func (c *combination) remove(m *meta) (*resp.Value, error) {
	if m.Length >= uint64(len(c.members)) {
		return c.filter(m, false)
	}
	return inOrder(c.tx, m, func(member, _ []byte) (bool, error) {
		delete(c.members, string(member))
		return true, c.tx.StepRead(len(member))
	})
}

// filter looks up each member in m, and keeps it if its presence there is as wanted.
func (c *combination) filter(m *meta, wanted bool) (*resp.Value, error) {
	c.prune()
	for _, v := range c.reply.Out {
		if !c.tx.Walk() {
			return longWalk(c.tx, m), nil
		}
		there, err := contains(c.tx, m, v.Str)
		if err = keyspace.FirstError(err, c.tx.StepRead(len(v.Str))); err != nil {
			return nil, err
		}
		if there != wanted {
			delete(c.members, string(v.Str))
		}
	}
	return nil, nil
}
