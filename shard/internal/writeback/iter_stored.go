package writeback

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv/pebblekv"
)

const (
	// longWay is the number of tombstones, old versions or deleted entries from which a move is worth remembering.
	longWay = 16
	// pieceSteps is the number of such steps that take as long as a change to another piece.
	pieceSteps = 8
)

// storedIter walks the keys that Pebble has in [lo, hi), apart from some spans. These divide the range into pieces, and
// piece i lies before skip[i]. Pebble's iterator is opened at the first piece that is not empty, and is bounded to one piece at a time.
//
// Next may only follow a move forward that has found a key, and Prev one backward.
type storedIter struct {
	db     *pebble.DB
	lo, hi []byte // a nil hi is no bound
	skip   spans

	it     *pebble.Iterator
	values pebblekv.Values
	piece  int    // the one to which it is bounded
	end    []byte // of that piece
	valid  bool
	err    error

	learns  bool
	entered int    // pieces so far
	steps   int    // before the present move
	moved   int    // steps of the latest move
	from    []byte // see noteFrom
	empty   []span // those that long moves have found, if it learns
	gaps    []span // those of them that took gapSteps
}

// adopt makes s learn on an open iterator over [lo, hi).
func (s *storedIter) adopt(it *pebble.Iterator) {
	s.it = it
	s.end = s.hi
	s.learns = true
	if len(s.skip) > 0 {
		s.piece = -1
	}
}

// enter bounds the iterator to a piece. It reports false if no key can be found there.
func (s *storedIter) enter(piece int) bool {
	if s.it != nil && piece == s.piece {
		return true
	}
	lo, hi := s.lo, s.hi
	if piece > 0 {
		lo = s.skip[piece-1].hi
	}
	if piece < len(s.skip) {
		hi = s.skip[piece].lo
	}
	if hi != nil && bytes.Compare(lo, hi) >= 0 {
		return false
	}
	s.end = hi
	if s.piece, s.entered = piece, s.entered+1; s.it == nil {
		s.it, s.err = s.db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	} else {
		s.it.SetBounds(lo, hi)
	}
	return s.err == nil
}

// found ends a move of Pebble's iterator.
func (s *storedIter) found(ok bool) bool {
	if s.valid = ok; !ok {
		s.err = s.it.Error()
	}
	return ok
}

// forward finds the first key from a piece on.
func (s *storedIter) forward(piece int) {
	for ; !s.valid && piece <= len(s.skip) && s.err == nil; piece++ {
		if s.enter(piece) {
			s.found(s.it.First())
		}
	}
}

// backward finds the last key up to a piece.
func (s *storedIter) backward(piece int) {
	for ; !s.valid && piece >= 0 && s.err == nil; piece-- {
		if s.enter(piece) {
			s.found(s.lastBelow(s.end))
		}
	}
}

// endsPiece reports whether no key can follow this one in the piece. To find that out, Pebble would pass all its old versions.
func (s *storedIter) endsPiece(key []byte) bool {
	return len(s.end) == len(key)+1 && s.end[len(key)] == 0 && bytes.HasPrefix(s.end, key)
}

// lastBelow moves to the piece's last key below limit, which may be nil. A gap mostly begins right after a key. That key is
// sought forward, because Pebble passes all old versions of a key that it reaches backward.
func (s *storedIter) lastBelow(limit []byte) bool {
	if limit == nil {
		return s.it.Last()
	}
	last, followsKey := bytes.CutSuffix(s.end, []byte{0})
	reachesGap := s.piece < len(s.skip) && bytes.Compare(limit, s.end) >= 0
	if followsKey && reachesGap {
		if ok := s.it.SeekGE(last); ok || s.it.Error() != nil {
			return ok
		}
	}
	return s.it.SeekLT(limit)
}

func (s *storedIter) seekGE(key []byte) {
	s.valid, key = false, s.noteFrom(key)
	piece := s.skip.search(key)
	if s.err == nil && !s.skip.contain(key) && s.enter(piece) {
		s.found(s.it.SeekGE(key))
	}
	if s.forward(piece + 1); s.wasLong() {
		s.remember(s.ahead(key, s.key()))
	}
}

// seekLT takes a nil key for one behind all others.
func (s *storedIter) seekLT(key []byte) {
	s.valid, key = false, s.noteFrom(key)
	piece := len(s.skip)
	if key != nil {
		if piece = s.skip.search(key); s.err == nil && s.enter(piece) {
			s.found(s.lastBelow(key))
		}
		piece--
	}
	if s.backward(piece); s.wasLong() {
		s.remember(s.behind(key, s.key()))
	}
}

func (s *storedIter) next() {
	s.noteFrom(s.it.Key())
	s.found(!s.endsPiece(s.from) && s.it.Next())
	if s.forward(s.piece + 1); s.wasLong() {
		s.remember(s.ahead(successor(s.from), s.key()))
	}
}

func (s *storedIter) prev() {
	s.noteFrom(s.it.Key())
	s.found(s.it.Prev())
	if s.backward(s.piece - 1); s.wasLong() {
		s.remember(s.behind(s.from, s.key()))
	}
}

// noteFrom keeps the key at which a move begins, because it may be in the memory of Pebble's iterator. It returns the copy.
func (s *storedIter) noteFrom(key []byte) []byte {
	if len(key) == 0 {
		return key
	}
	s.from = append(s.from[:0], key...)
	return s.from
}

// wasLong ends a move, and reports whether it is to be remembered.
func (s *storedIter) wasLong() bool {
	if !s.learns || s.it == nil || s.err != nil {
		return false
	}
	before := s.steps
	s.steps = passed(s.it) + pieceSteps*(s.entered-1)
	s.moved = s.steps - before
	return s.moved >= longWay
}

// remember notes the span that a long move has crossed.
func (s *storedIter) remember(crossed span) {
	s.empty = append(s.empty, crossed)
	if s.moved >= gapSteps {
		s.gaps = append(s.gaps, crossed)
	}
}

// passed returns the number of tombstones and old versions that an iterator has passed.
func passed(it *pebble.Iterator) int {
	n := it.Stats()
	return n.ForwardStepCount[pebble.InternalIterCall] + n.ReverseStepCount[pebble.InternalIterCall] -
		n.ForwardStepCount[pebble.InterfaceCall] - n.ReverseStepCount[pebble.InterfaceCall] +
		int(n.InternalStats.PointsCoveredByRangeTombstones)
}

// ahead returns the span that a move forward has crossed from a key to the one that it has found, which is nil at the end.
func (s *storedIter) ahead(from, found []byte) span {
	if bytes.Compare(from, s.lo) < 0 {
		from = s.lo
	}
	if found == nil {
		found = s.hi
	}
	return span{bytes.Clone(from), bytes.Clone(found)}
}

// behind is ahead for a move backward. A nil from is the end.
func (s *storedIter) behind(from, found []byte) span {
	if from == nil || bytes.Compare(from, s.hi) > 0 {
		from = s.hi
	}
	if found == nil {
		return span{bytes.Clone(s.lo), bytes.Clone(from)}
	}
	return span{successor(found), bytes.Clone(from)}
}

// key returns nil unless the iterator is at a key.
func (s *storedIter) key() []byte {
	if !s.valid {
		return nil
	}
	return s.it.Key()
}

// error includes the failure to fetch a value.
func (s *storedIter) error() error {
	if s.err == nil && s.it != nil {
		return s.it.Error()
	}
	return s.err
}

func (s *storedIter) close() error {
	if s.it == nil {
		return s.err
	}
	return s.values.Close(s.it)
}
