package streams

import (
	"encoding/binary"
	"slices"

	"millrace/internal/state/keyspace"
)

// A trim with ACKED skips the entries that a group still needs. If a consumer keeps a million
// entries pending, each XADD with MAXLEN and ACKED would look at all of them again. So the head
// remembers the entries that a trim has found to be held, and where groups have let go of some of
// them since.
//
// For example, a trim has looked at the entries 1-0 to 1000-0, and all are pending. Then the
// consumer acknowledges 7-0. The next trim looks at 7-0 alone, and at the entries from 1001-0 on.

// heldHead is the part of a head about held entries.
//
//	+---------------------------+----------------------------------------------------+
//	| number of spans + 1, or 0 | only if that is not 0: upTo 16, liveN uvarint,      |
//	| if upTo is 0-0: uvarint   | and of each span: from 16, to 16                   |
//	+---------------------------+----------------------------------------------------+
type heldHead struct {
	upTo  ID     // the entries before it are pending in a group, unless they are in free
	free  []span // where a group has let go of pending entries since, in rising order
	liveN uint64 // upper bound of the live entries of a chunk before upTo
}

// span is a range of IDs, both included.
type span struct{ from, to ID }

// maxFreeSpans bounds heldHead.free, because it stands in the head. Beyond it, the two spans with the least
// time between them become one.
const maxFreeSpans = 16

func (k *heldHead) append(b []byte) []byte {
	if k.upTo.IsZero() {
		return append(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(k.free)+1))
	b = binary.AppendUvarint(k.upTo.appendBytes(b), k.liveN)
	for _, s := range k.free {
		b = s.to.appendBytes(s.from.appendBytes(b))
	}
	return b
}

func readHeld(r *keyspace.Reader) (k heldHead) {
	n := r.Uvarint()
	if n == 0 {
		return k
	}
	k.upTo, k.liveN = readID(r), r.Uvarint()
	for ; n > 1 && !r.Bad; n-- {
		k.free = append(k.free, span{from: readID(r), to: readID(r)})
	}
	return k
}

// letGo notes that a group no longer holds the entries from from to to, or some of them.
func (k *heldHead) letGo(from, to ID) {
	if !from.Less(k.upTo) || to.Less(from) {
		return
	}
	i := 0 // the first span that does not end before from
	for i < len(k.free) && k.free[i].to.Less(from) {
		i++
	}
	s, n := span{from, to}, i
	for ; n < len(k.free) && !to.Less(k.free[n].from); n++ {
		s.from, s.to = minID(s.from, k.free[n].from), maxID(s.to, k.free[n].to)
	}
	k.free = slices.Replace(k.free, i, n, s)
	if len(k.free) > maxFreeSpans {
		k.joinNearest()
	}
}

// joinNearest makes one span of the two with the least time between them.
func (k *heldHead) joinNearest() {
	at := 1
	for i := range k.free[1:] {
		if k.gap(i+1) < k.gap(at) {
			at = i + 1
		}
	}
	k.free[at-1].to = k.free[at].to
	k.free = slices.Delete(k.free, at, at+1)
}

// gap returns the milliseconds between the spans i-1 and i.
func (k *heldHead) gap(i int) uint64 { return k.free[i].from.MS - k.free[i-1].to.MS }

// next returns the first ID from id on that may not be held.
func (k *heldHead) next(id ID) ID {
	if !id.Less(k.upTo) {
		return id
	}
	for _, s := range k.free {
		if !s.to.Less(id) {
			return minID(maxID(id, s.from), k.upTo)
		}
	}
	return k.upTo
}

// looked notes that a trim has looked at all entries before id that may not be held, and has deleted
// those that were not. The chunks that it visited have liveN live entries at most. skipped says whether
// there were others before id.
func (k *heldHead) looked(id ID, liveN uint64, skipped bool) {
	if !id.Less(k.upTo) {
		if skipped {
			liveN = max(liveN, k.liveN)
		}
		k.upTo, k.free, k.liveN = id, nil, liveN
		return
	}
	for len(k.free) > 0 && k.free[0].to.Less(id) {
		k.free = k.free[1:]
	}
	if len(k.free) > 0 {
		k.free[0].from = maxID(k.free[0].from, id)
	}
}
