package list

import (
	"bytes"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// LSET key index element: replaces the element with an index.
var lset = keyspace.Command{
	Name: "lset", Arity: 4, Flags: command.Write | command.DenyOOM, Level: level.Lists,
	Usage:      "key index:int element",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "list", "slow"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Replaces the element of a list that has an index.",
	Complexity: "O(1), or O(N) if LREM has left gaps on both sides of the element.",
	Work:       searchWork,
	Run:        runLSet,
}

var errIndex = resp.Err("ERR index out of range")

func runLSet(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return updateList(tx, argv[1], keyspace.ErrNoSuchKey, func(l access) (resp.Value, error) {
		index, ok := command.ParseInt(argv[2]) // Redis looks at the key first
		if !ok {
			return command.ErrNotInteger, nil
		}
		if refusal := checkNewElements(argv[3:]); refusal != nil {
			return *refusal, nil
		}
		e, ok, err := l.at(index)
		if !ok {
			return errIndex, err
		}
		e.value = argv[3]
		if err := l.payWrite(len(e.value)); err != nil {
			return resp.Value{}, err
		}
		return resp.OK, keyspace.FirstError(l.put(&e), l.changed())
	})
}

// LREM key count element: removes the first count elements that equal element, and answers their number.
// A negative count searches from the right end, and 0 removes all.
var lrem = keyspace.Command{
	Name: "lrem", Arity: 4, Flags: command.Write, Level: level.Lists,
	Usage:      "key count:int element",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Categories: []string{"write", "list", "slow"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Removes the elements of a list that equal a value.",
	Complexity: "O(N) for N elements that are searched.",
	Check: func(argv [][]byte) *resp.Value {
		_, _, refusal := parseSignedCount(argv[2])
		return refusal
	},
	Work: searchWork,
	Run:  runLRem,
}

func runLRem(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	count, start, refusal := parseSignedCount(argv[2])
	if refusal != nil {
		return *refusal, nil
	}
	if count == 0 {
		count = math.MaxInt64
	}
	return updateList(tx, argv[1], resp.Int(0), func(l access) (resp.Value, error) {
		r, err := l.planRemoval(start, count, argv[3])
		if err != nil || len(r.positions) == 0 {
			return resp.Int(0), err
		}
		return resp.Int(int64(len(r.positions))), l.remove(&r)
	})
}

var errSignedCount = resp.Err("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")

// parseSignedCount reads a count whose sign names the end at which a search starts: the right one if it is negative.
func parseSignedCount(arg []byte) (count int64, start End, refusal *resp.Value) {
	switch n, ok := command.ParseInt(arg); {
	case !ok:
		return 0, Left, &command.ErrNotInteger
	case n == math.MinInt64:
		return 0, Left, &errSignedCount
	case n < 0:
		return -n, Right, nil
	default:
		return n, Left, nil
	}
}

// removal holds the changes of an LREM.
type removal struct {
	positions []int64     // of the removed elements
	gaps      [][2]int64  // the positions of the two neighbours of each new gap
	ends      [2]*element // the new ends; nil: it stays, or no element does
}

// planRemoval finds up to count elements with a value, from an end on, and pays for their removal.
func (l access) planRemoval(start End, count int64, value []byte) (r removal, err error) {
	var kept element // the last one so far that stays
	anyKept, inGap := false, false
	err = l.search(l.ends[start], start.opposite(), func(e *element) (_ bool, err error) {
		if count > 0 && bytes.Equal(e.value, value) {
			r.positions, count, inGap = append(r.positions, e.position), count-1, true
			return true, l.payWrite(0)
		}
		switch {
		case inGap && anyKept:
			r.gaps = append(r.gaps, [2]int64{min(kept.position, e.position), max(kept.position, e.position)})
			err = keyspace.FirstError(l.payRewrite(len(kept.value)), l.payRewrite(len(e.value)))
		case inGap:
			r.ends[start] = new(*e)
		}
		// These are the fields that are needed, and a copy of all of e is much slower.
		kept.position, kept.gaps[Left], kept.gaps[Right], kept.value = e.position, e.gaps[Left], e.gaps[Right], e.value
		anyKept, inGap = true, false
		return count > 0, err
	})
	if inGap && anyKept {
		r.ends[start.opposite()] = &kept
	}
	return r, err
}

// remove makes the changes that planRemoval has found.
func (l access) remove(r *removal) error {
	for _, gap := range r.gaps {
		left, right := gap[Left], gap[Right]
		if err := keyspace.FirstError(l.setGap(left, Right, right-left-1), l.setGap(right, Left, right-left-1)); err != nil {
			return err
		}
		l.noteGap(left, right)
	}
	for end, e := range r.ends {
		if e != nil {
			l.endAt(End(end), e)
		}
	}
	l.noteRemoval(uint64(len(r.positions)))
	return keyspace.FirstError(l.drop(r.positions...), l.changed())
}

// LTRIM key start stop: removes all elements but those from one index to another.
var ltrim = keyspace.Command{
	Name: "ltrim", Arity: 4, Flags: command.Write, Level: level.Lists,
	Usage:      "key start:int stop:int",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Categories: []string{"write", "list", "slow"},
	Since:      "1.0.0", Group: "list",
	Summary:    "Keeps only the elements of a list from one index to another.",
	Complexity: "O(N) for N removed elements up to 10,000, and O(1) for more, after both indexes are found as by LINDEX.",
	Check:      checkIndexRange,
	Work:       searchWork,
	Run:        runLTrim,
}

func runLTrim(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	indexes, refusal := parseIndexRange(argv)
	if refusal != nil {
		return *refusal, nil
	}
	return updateList(tx, argv[1], resp.OK, func(l access) (resp.Value, error) {
		length := int64(l.Length)
		first, count := indexes.within(length)
		if count == 0 {
			return resp.OK, tx.Remove(&l.Key)
		}
		left, err := l.planTrim(Left, first, first)
		if err != nil {
			return resp.Value{}, err
		}
		right, err := l.planTrim(Right, length-first-count, first+count-1)
		if err != nil {
			return resp.Value{}, err
		}
		l.noteRemoval(uint64(length - count))
		return resp.OK, keyspace.FirstError(l.trim(Left, &left), l.trim(Right, &right), l.changed())
	})
}

// trimPlan is the part of an LTRIM at one end.
type trimPlan struct {
	count     int64   // of the removed elements
	positions []int64 // theirs; nil if they are more than keyspace.MaxElements
	kept      element // the new end
}

// planTrim finds the count elements at an end, and pays for their removal. index is that of the element next to them.
func (l access) planTrim(end End, count, index int64) (t trimPlan, err error) {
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
	return t, l.pay(writeCost * int(min(count, keyspace.MaxElements)))
}

// trim removes the elements at an end that planTrim has found.
func (l access) trim(end End, t *trimPlan) error {
	if t.count == 0 {
		return nil
	}
	outermost, innermost := l.ends[end], t.kept.neighbour(end)
	l.endAt(end, &t.kept)
	if t.positions != nil {
		return l.drop(t.positions...)
	}
	// This range tombstone cannot wait for keyspace.Store.FlushRemoved, because a push in the same batch may use its positions again.
	l.Length -= uint64(t.count)
	l.DropCopy()
	return l.tx.Batch.DeleteRange(l.appendKey(nil, min(outermost, innermost)), l.appendKey(nil, max(outermost, innermost)+1))
}
