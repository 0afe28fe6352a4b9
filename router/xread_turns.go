package router

import (
	"bytes"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/stream/protocol"
)

// maxInTurn bounds the answers that a readTurns collects, as a shard bounds those of one call.
const maxInTurn = 16 << 20

// readTurns leads a read through its pieces, one after another. Each piece may use the rest of the caps, so no entry is delivered
// that the reply has no room for. For example, with MAXCOUNT 10 and 7 entries from the first piece, the second is asked for 3.
//
// The reply also ends at maxInTurn bytes or half its room, and after an entry's last delivery. So that this does not always leave out the same
// streams, a read without caps begins at another piece each time.
type readTurns struct {
	x     *xread
	order []int // of the pieces
	end   int64 // as for request.do

	entries, size int64 // of the answers, as MAXCOUNT and MAXSIZE count them; without caps, only up to the first with entries
	kept          int   // their bytes
	whole         int   // the room of the reply

	lone *loneEntry // the only entry so far, until it is known to be no last delivery
}

func (x *xread) newTurns(pieces int, end int64) *readTurns {
	t := &readTurns{x: x, order: make([]int, pieces), end: end, whole: x.room}
	first := t.first()
	for n := range t.order {
		t.order[n] = (first + n) % pieces
	}
	return t
}

// beginWith moves a piece before all others.
func (t *readTurns) beginWith(piece int) {
	copy(t.order[1:], t.order[:slices.Index(t.order, piece)])
	t.order[0] = piece
}

// all yields the index of each piece that is to be read, with its options.
func (t *readTurns) all(yield func(int, command.Read) bool) {
	for _, piece := range t.order {
		a, ok := t.x.After(t.entries, t.size)
		if !ok || t.kept > min(maxInTurn, t.whole/2) {
			return
		}
		if isLate := t.x.r.now() >= t.x.q.graced(t.end); isLate && t.entries > 0 { // a further call could end in doubt, and lose these entries
			return
		}
		if t.lone != nil && t.x.mustStayAlone(t.lone, t.end) {
			return
		}
		t.lone = nil
		if t.entries > 0 && t.x.mayDeliverLast() {
			a.Joined = true
		}
		if !yield(piece, a) {
			return
		}
	}
}

// room returns the bytes that are left for the next piece.
func (t *readTurns) room() int { return t.whole - t.kept }

// first returns the piece to begin with.
func (t *readTurns) first() int {
	x := t.x
	if x.keepsOrder() {
		return 0
	}
	return x.r.groups.turns.Among(uint32(len(t.order)), x.Group, x.Consumer, x.Keys[0], x.Keys[len(x.Keys)-1])
}

// keepsOrder reports whether the streams of x are read in the order of their names.
func (x *xread) keepsOrder() bool {
	if x.Capped() { // the order is a priority
		return true
	}
	distinct := slices.CompactFunc(slices.SortedFunc(slices.Values(x.Keys), bytes.Compare), bytes.Equal)
	return len(distinct) < len(x.Keys) // as in Redis, the first mention of a stream gets its first entries
}

// add counts the answer of a piece. l is its layout, or nil for ordinary streams.
func (t *readTurns) add(reply []byte, l *partition.Layout) error {
	if !encoded.IsNull(reply) {
		t.kept += len(reply)
	}
	awaitsFirst := t.x.Grouped && t.entries == 0
	if !t.x.Capped() && !awaitsFirst {
		return nil
	}
	v, _, err := resp.ParseValue(reply)
	if err != nil {
		return fanout.ErrShape
	}
	entries, size := protocol.ReadTaken(v)
	if awaitsFirst && entries == 1 && t.x.mayDeliverLast() {
		t.lone = t.x.loneEntryOf(v, l)
	}
	t.entries += entries
	t.size += size
	return nil
}
