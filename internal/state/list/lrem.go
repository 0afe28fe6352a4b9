package list

import (
	"bytes"
	"math"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LREM key count element: removes the first count elements that equal element, and answers their number.
// A negative count searches from the right end, and 0 removes all.
var lrem = keyspace.Command{
	Command: command.Command{
		Name: "lrem", Arity: 4, Flags: command.Write, Level: level.Three,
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
	},
	Work: listSearchWork,
	Run:  runLRem,
}

var errSignedCount = resp.Err("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")

// parseSignedCount reads a count whose sign names the end at which a search starts: the right one if it is negative.
func parseSignedCount(word []byte) (count int64, start End, refusal *resp.Value) {
	switch n, ok := command.ParseInt(word); {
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

func runLRem(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	count, start, refusal := parseSignedCount(argv[2])
	if refusal != nil {
		return *refusal, nil
	}
	if count == 0 {
		count = math.MaxInt64
	}
	return changeList(tx, argv[1], resp.Int(0), func(l listAccess) (resp.Value, error) {
		r, err := l.planRemoval(start, count, argv[3])
		if err != nil || len(r.positions) == 0 {
			return resp.Int(0), err
		}
		return resp.Int(int64(len(r.positions))), l.remove(&r)
	})
}

// listRemoval holds the changes of an LREM.
type listRemoval struct {
	positions []int64         // of the removed elements
	gaps      [][2]int64      // the positions of the two neighbours of each new gap
	ends      [2]*listElement // the new ends; nil: it stays, or no element does
}

// planRemoval finds up to count elements with a value, from an end on, and pays for their removal.
func (l listAccess) planRemoval(start End, count int64, value []byte) (r listRemoval, err error) {
	var kept listElement // the last one so far that stays
	anyKept, inGap := false, false
	err = l.walk(l.h.list.ends[start], start.opposite(), func(e *listElement) (_ bool, err error) {
		if count > 0 && bytes.Equal(e.value, value) {
			r.positions, count, inGap = append(r.positions, e.position), count-1, true
			return true, l.payWrite(0)
		}
		switch {
		case inGap && anyKept:
			r.gaps = append(r.gaps, [2]int64{min(kept.position, e.position), max(kept.position, e.position)})
			err = keyspace.FirstError(l.payWrite(len(kept.value)), l.payWrite(len(e.value)))
		case inGap:
			r.ends[start] = new(*e)
		}
		kept, anyKept, inGap = *e, true, false
		return count > 0, err
	})
	if inGap && anyKept {
		r.ends[start.opposite()] = &kept
	}
	return r, err
}

// remove makes the changes that planRemoval has found.
func (l listAccess) remove(r *listRemoval) error {
	for _, gap := range r.gaps {
		left, right := gap[Left], gap[Right]
		if err := keyspace.FirstError(l.setGap(left, Right, right-left-1), l.setGap(right, Left, right-left-1)); err != nil {
			return err
		}
		l.h.list.noteGap(left, right)
	}
	for end, e := range r.ends {
		if e != nil {
			l.endAt(End(end), e)
		}
	}
	return keyspace.FirstError(l.drop(r.positions...), l.changed())
}
