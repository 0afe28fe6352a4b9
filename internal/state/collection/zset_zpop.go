package collection

import (
	"bytes"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// ZPOPMIN key [count]: removes the member with the least score from the sorted set at key, or so
// many, and answers them with their scores.
var zpopmin = keyspace.Command{
	Command: command.Command{
		Name: "zpopmin", Arity: -2, Flags: command.Write | command.Fast,
		Usage:      "key [count:int]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
		Categories: []string{"write", "sortedset", "fast"},
		Since:      "5.0.0", Group: "sorted-set",
		Summary:    "Removes and answers the members of a sorted set with the least scores.",
		Complexity: "O(M log N) for M members of N.",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := keyspace.ParsePopCount(argv)
			return refusal
		},
	},
	Work: keyspace.RangeWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return PopMembers(tx, argv, false) },
}

// ZPOPMAX key [count]: as ZPOPMIN, of the greatest scores.
var zpopmax = keyspace.Command{
	Command: command.Command{
		Name: "zpopmax", Arity: -2, Flags: command.Write | command.Fast,
		Usage:      "key [count:int]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
		Categories: []string{"write", "sortedset", "fast"},
		Since:      "5.0.0", Group: "sorted-set",
		Summary:    "Removes and answers the members of a sorted set with the greatest scores.",
		Complexity: "O(M log N) for M members of N.",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := keyspace.ParsePopCount(argv)
			return refusal
		},
	},
	Work: keyspace.RangeWork,
	Run:  func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) { return PopMembers(tx, argv, true) },
}

func PopMembers(tx *keyspace.Tx, argv [][]byte, greatest bool) (resp.Value, error) {
	count, refusal := keyspace.ParsePopCount(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeZSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil || count == 0:
		return resp.Array(), nil
	}
	t := newTaken(tx, h, max(count, 1))
	refusal, err = eachMember(tx, h, scoreRange{}, greatest, t.add)
	if err == nil && refusal == nil {
		refusal, err = dropTaken(tx, h, &t)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	out := make([]resp.Value, 0, 2*len(t.members))
	for _, m := range t.members {
		out = append(out, resp.Bulk(m.name), resp.Double(m.score))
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
}

// newTaken returns room for so many members of h; -1 is any number. In a script, only the budget bounds their bytes:
// Laravel removes all due jobs at once, and each job is a member.
func newTaken(tx *keyspace.Tx, h *meta, left int64) taken {
	t := taken{left: left, keyBytes: len(h.Prefix), mostBytes: maxStepBytes}
	if tx.InScript {
		t.mostBytes = (tx.Budget - tx.Spent) * keyspace.WriteUnit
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

// dropTaken removes the members that t has taken from h.
func dropTaken(tx *keyspace.Tx, h *meta, t *taken) (*resp.Value, error) {
	if tx.InScript {
		if err := tx.Step(len(t.members) + t.bytes/keyspace.WriteUnit); err != nil {
			return nil, err
		}
	}
	if t.bytes > t.mostBytes {
		return &errWalkInRecord, nil
	}
	if len(t.members) == 0 {
		return nil, nil
	}
	for _, m := range t.members {
		if err := dropMember(tx, h, m.name, m.score); err != nil {
			return nil, err
		}
	}
	return nil, removed(tx, h)
}
