package list

import (
	"bytes"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// LINSERT key BEFORE|AFTER pivot element: inserts element beside the first one that equals pivot. It answers
// the new length, or -1 if there is no pivot.
var linsert = keyspace.Command{
	Command: command.Command{
		Name: "linsert", Arity: 5, Flags: command.Write | command.DenyOOM, Level: level.Three,
		Usage:      "key where:(BEFORE|AFTER) pivot element",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
		Categories: []string{"write", "list", "slow"},
		Since:      "2.2.0", Group: "list",
		Summary:    "Inserts an element into a list, before or after another.",
		Complexity: "O(N) for N elements up to the pivot.",
		Check:      checkLInsert,
	},
	Work: listSearchWork,
	Run:  runLInsert,
}

func checkLInsert(argv [][]byte) *resp.Value {
	if !command.IsWord(argv[2], "BEFORE") && !command.IsWord(argv[2], "AFTER") {
		return &command.ErrSyntax
	}
	return checkNewElements(argv[4:])
}

func runLInsert(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkLInsert(argv); refusal != nil {
		return *refusal, nil
	}
	return changeList(tx, argv[1], resp.Int(0), func(l listAccess) (resp.Value, error) {
		s, found, err := l.findShift(argv[3], command.IsWord(argv[2], "AFTER"))
		if err != nil || !found {
			return resp.Int(-1), err
		}
		err = l.insert(s, argv[4])
		return resp.Int(int64(l.h.Length)), err
	})
}

// listShift says which elements move by one position to make room for a new one.
type listShift struct {
	toward End
	count  int64 // may be zero
	edge   int64 // the position of the last element before the gap or the end that the shift grows into
}

// findShift searches for the pivot, and returns the shorter one of the shifts to the left and to the right.
func (l listAccess) findShift(pivot []byte, after bool) (s listShift, found bool, err error) {
	h := &l.h.list
	left := listShift{toward: Left, edge: h.ends[Left]}
	right := listShift{toward: Right, edge: h.ends[Right]}
	cut := int64(0) // the first position that a shift to the right moves
	err = l.walk(h.ends[Left], Right, func(e *listElement) (bool, error) {
		if e.gaps[Left] > 0 {
			left.edge = e.position
		}
		if !found && bytes.Equal(e.value, pivot) {
			if found, cut = true, e.position; after {
				cut++
			}
			left.count = cut - left.edge
		}
		if found && e.gaps[Right] > 0 {
			right.edge = e.position
			return false, nil
		}
		return !found || h.hasGaps() && e.position < min(cut+left.count, h.gapped[Right]), nil
	})
	if right.count = right.edge - cut + 1; right.count < left.count {
		return right, found, err
	}
	return left, found, err
}

// insert shifts elements, and puts value in the position that this frees.
func (l listAccess) insert(s listShift, value []byte) error {
	edge, err := l.get(s.edge)
	if err != nil {
		return err
	}
	// The values from the edge inwards, and then the new one. The first goes to the position beyond the edge.
	var values [][]byte
	if s.count > 0 {
		err = l.take(s.edge, s.toward.opposite(), s.count, func(e *listElement) error {
			values = append(values, bytes.Clone(e.value))
			return l.payWrite(len(e.value))
		})
	}
	values = append(values, value)
	var changed []listElement // neighbours that note another gap now
	outermost := listElement{position: s.toward.from(s.edge, 1)}
	atEnd := s.edge == l.h.list.ends[s.toward]
	if err == nil && !atEnd {
		var beyond listElement
		beyond, err = l.get(edge.neighbour(s.toward))
		beyond.gaps[s.toward.opposite()]--
		outermost.gaps[s.toward], changed = edge.gaps[s.toward]-1, append(changed, beyond)
	}
	if s.count == 0 && edge.gaps[s.toward] > 0 {
		edge.gaps[s.toward] = 0
		changed = append(changed, edge)
	}
	err = keyspace.FirstError(err, l.payWrite(len(value)))
	for i := range changed {
		err = keyspace.FirstError(err, l.payWrite(len(changed[i].value)))
	}
	if err != nil {
		return err
	}
	outermost.value = values[0]
	changed = append(changed, outermost)
	for i, v := range values[1:] {
		changed = append(changed, listElement{position: s.toward.opposite().from(s.edge, int64(i)), value: v})
	}
	for i := range changed {
		if err := l.put(&changed[i]); err != nil {
			return err
		}
	}
	if atEnd {
		l.endAt(s.toward, &outermost)
	}
	l.h.Length++
	return l.changed()
}
