package list

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// LINSERT key BEFORE|AFTER pivot element: inserts element beside the first one that equals pivot. It answers
// the new length, or -1 if there is no pivot.
var linsert = keyspace.Command{
	Name: "linsert", Arity: 5, Flags: command.Write | command.DenyOOM, Level: level.Lists,
	Usage:      "key where:(BEFORE|AFTER) pivot element",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "list", "slow"},
	Since:      "2.2.0", Group: "list",
	Summary:    "Inserts an element into a list, before or after another.",
	Complexity: "O(N) for N elements up to the pivot.",
	Check:      checkLInsert,
	Work:       searchWork,
	Run:        runLInsert,
}

func runLInsert(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkLInsert(argv); refusal != nil {
		return *refusal, nil
	}
	side := Left
	if command.IsWord(argv[2], "AFTER") {
		side = Right
	}
	return updateList(tx, argv[1], resp.Int(0), func(l access) (resp.Value, error) {
		s, found, err := l.findShift(argv[3], side == Right)
		mayOpenGap := tx.InScript && tx.Metered() && tx.Level >= level.InsertsLeaveGaps && l.hasFewGaps()
		if err == nil && found && mayOpenGap && s.count >= longShift {
			s, err = l.openGap(s, side)
		}
		if err != nil || !found {
			return resp.Int(-1), err
		}
		err = l.insert(s, argv[4])
		return resp.Int(int64(l.Length)), err
	})
}

func checkLInsert(argv [][]byte) *resp.Value {
	if !command.IsWord(argv[2], "BEFORE") && !command.IsWord(argv[2], "AFTER") {
		return &command.ErrSyntax
	}
	return checkNewElements(argv[4:])
}

// shift says which elements move by one position to make room for a new one.
type shift struct {
	toward End
	count  int64 // may be zero
	edge   int64 // the position of the last element before the gap or the end that the shift grows into
}

// findShift searches for the pivot, and returns the shorter one of the shifts to the left and to the right.
func (l access) findShift(pivot []byte, after bool) (s shift, found bool, err error) {
	left := shift{toward: Left, edge: l.ends[Left]}
	right := shift{toward: Right, edge: l.ends[Right]}
	cut := int64(0) // the first position that a shift to the right moves
	err = l.search(l.ends[Left], Right, func(e *element) (bool, error) {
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
		return !found || l.hasGaps() && e.position < min(cut+left.count, l.gapped[Right]), nil
	})
	if right.count = right.edge - cut + 1; right.count < left.count {
		return right, found, err
	}
	return left, found, err
}

// insert shifts elements, and puts value in the position that this frees.
func (l access) insert(s shift, value []byte) error {
	edge, err := l.get(s.edge)
	if err != nil {
		return err
	}
	if s.count > 0 {
		err = l.take(s.edge, s.toward.opposite(), s.count, func(e *element) error { return l.payWrite(len(e.value)) })
	}
	var changed []element // neighbours that note another gap now
	outermost := element{position: s.toward.from(s.edge, 1)}
	atEnd := s.edge == l.ends[s.toward]
	if err == nil && !atEnd {
		var beyond element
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
	freed, err := l.move(s, outermost)
	if err != nil {
		return err
	}
	freed.value, freed.pushedMS = value, pushTime(l.tx)
	changed = append(changed, freed)
	for i := range changed {
		if err := l.put(&changed[i]); err != nil {
			return err
		}
	}
	if atEnd {
		l.endAt(s.toward, &outermost)
	} else {
		l.updateTable(outermost.position, outermost.neighbour(s.toward))
	}
	l.Length++
	l.Flow.Arrived++
	return l.changed()
}

// move writes the value at the edge of s into free, the place beyond the edge, and each further value into the place of the one before.
// It returns the place that is free then. The caller has paid.
func (l access) move(s shift, free element) (element, error) {
	if s.count == 0 {
		return free, nil
	}
	err := l.iterate(nil, s.edge, s.toward.opposite(), func(e *element, _ bool) (bool, error) {
		free.value, free.pushedMS = e.value, e.pushedMS
		err := l.put(&free)
		free, s.count = element{position: e.position}, s.count-1
		return s.count > 0, err
	})
	return free, err
}

const (
	// longShift is the number of elements from which a shift leaves a gap.
	longShift = 128
	// maxNewGap bounds the width of that gap, because each of its positions takes a deletion. For the same reason, the gap
	// is narrower than the moved elements: it then costs fewer units than a plain shift, which reads them twice.
	maxNewGap = 4096
	// maxNeighbourBytes bounds the element that stays beside a new gap. Each insert into the gap rewrites it, which a plain shift does not.
	maxNeighbourBytes = 4 << 10
)

// openGap moves the elements of s by many positions instead of one, which opens a gap on one side of the pivot. It returns the
// shift that insert still has to make: an empty one, or s if there was no room. Bull inserts each job before the last one of
// the same priority, so the next jobs fill the gap and move nothing. With a width of 3:
//
//	before               . . . a b c P d e f
//	LINSERT BEFORE P x   a b c . . x P d e f
//	LINSERT BEFORE x y   a b c . y x P d e f
//
// Only a script opens gaps, because openGap pays as it writes, and a script is undone beyond its budget.
func (l access) openGap(s shift, side End) (shift, error) {
	edge, err := l.get(s.edge)
	width, inward := min(s.count*3/4, maxNewGap), s.toward.opposite()
	atEnd := s.edge == l.ends[s.toward]
	if !atEnd {
		width = min(width, edge.gaps[s.toward]/2) // another priority may need the other half
	}
	if err != nil || width < 2 {
		return s, err
	}
	// The gap lies between these two positions.
	moved, staying := inward.from(s.edge, s.count-1-width), inward.from(s.edge, s.count)
	neighbour, err := l.get(staying)
	if err != nil || len(neighbour.value) > maxNeighbourBytes {
		return s, err
	}
	neighbour.gaps[s.toward] = width
	if err := keyspace.FirstError(l.payWrite(len(neighbour.value)), l.slide(s, width), l.put(&neighbour)); err != nil {
		return s, err
	}
	if atEnd {
		l.ends[s.toward] = s.toward.from(s.edge, width)
	} else {
		if err := l.setGap(edge.neighbour(s.toward), inward, edge.gaps[s.toward]-width); err != nil {
			return s, err
		}
		l.updateTable(s.toward.from(s.edge, width), edge.neighbour(s.toward))
	}
	l.noteGap(moved, staying)
	if side == s.toward {
		return shift{toward: side, edge: staying}, nil
	}
	return shift{toward: side, edge: moved}, nil
}

// slide moves the elements of s by width positions, where width is at most s.count. The bounds of the gaps follow their elements.
func (l access) slide(s shift, width int64) error {
	inward, gapped := s.toward.opposite(), l.gapped
	err := l.iterate(nil, s.edge, inward, func(e *element, _ bool) (bool, error) {
		moved := *e
		moved.position = s.toward.from(e.position, width)
		if e.position == s.edge && e.position != l.ends[s.toward] {
			moved.gaps[s.toward] -= width
		}
		if s.count--; s.count == 0 {
			moved.gaps[inward] = width
		}
		for end, bound := range l.gapped {
			if l.hasGaps() && bound == e.position {
				gapped[end] = moved.position
			}
		}
		err := keyspace.FirstError(l.payWrite(len(e.value)), l.put(&moved))
		if err == nil && s.count < width { // no later element takes this position
			l.copyDelete(e.position)
			err = l.tx.Batch.Delete(l.recordKey(e.position))
		}
		return s.count > 0, err
	})
	l.gapped = gapped
	return err
}
