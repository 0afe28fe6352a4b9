package list

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LTRIM key start stop: removes all elements but those from one index to another.
var ltrim = keyspace.Command{
	Command: command.Command{
		Name: "ltrim", Arity: 4, Flags: command.Write, Level: level.Three,
		Usage:      "key start:int stop:int",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
		Categories: []string{"write", "list", "slow"},
		Since:      "1.0.0", Group: "list",
		Summary:    "Keeps only the elements of a list from one index to another.",
		Complexity: "O(N) for N removed elements up to 10,000, and O(1) for more, after both indexes are found as by LINDEX.",
		Check:      checkIndexRange,
	},
	Work: listSearchWork,
	Run:  runLTrim,
}

func runLTrim(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	indexes, refusal := parseIndexRange(argv)
	if refusal != nil {
		return *refusal, nil
	}
	return changeList(tx, argv[1], resp.OK, func(l listAccess) (resp.Value, error) {
		length := int64(l.h.Length)
		first, count := indexes.within(length)
		if count == 0 {
			return resp.OK, tx.Remove(&l.h.Key)
		}
		left, err := l.planTrim(Left, first, first)
		if err != nil {
			return resp.Value{}, err
		}
		right, err := l.planTrim(Right, length-first-count, first+count-1)
		if err != nil {
			return resp.Value{}, err
		}
		return resp.OK, keyspace.FirstError(l.trim(Left, &left), l.trim(Right, &right), l.changed())
	})
}

// listTrim is the part of an LTRIM at one end.
type listTrim struct {
	count     int64       // of the removed elements
	positions []int64     // theirs; nil if they are more than keyspace.MaxElements
	kept      listElement // the new end
}

// planTrim finds the count elements at an end, and pays for their removal. index is that of the element next to them.
func (l listAccess) planTrim(end End, count, index int64) (t listTrim, err error) {
	if count == 0 {
		return t, nil
	}
	t.count = count
	if t.kept, _, err = l.at(index); err == nil && count <= keyspace.MaxElements {
		t.positions, err = l.outermost(end, count)
	}
	if err != nil {
		return t, err
	}
	return t, l.pay(listWriteCost * int(min(count, keyspace.MaxElements)))
}

// trim removes the elements at an end that planTrim has found.
func (l listAccess) trim(end End, t *listTrim) error {
	if t.count == 0 {
		return nil
	}
	outermost, innermost := l.h.list.ends[end], t.kept.neighbour(end)
	l.endAt(end, &t.kept)
	if t.positions != nil {
		return l.drop(t.positions...)
	}
	// This range tombstone cannot wait for State.Flush, because a push in the same batch may use its positions again.
	l.h.Length -= uint64(t.count)
	return l.tx.Batch.DeleteRange(l.h.appendListKey(nil, min(outermost, innermost)), l.h.appendListKey(nil, max(outermost, innermost)+1))
}
