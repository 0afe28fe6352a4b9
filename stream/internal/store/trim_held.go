package store

import (
	"encoding/binary"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A trim with ACKED skips the entries that a group still needs. If a consumer keeps a million
// entries pending, each XADD with MAXLEN and ACKED would look at all of them again. So the head
// remembers the entries that a trim has found to be held, and where groups have let go of some of
// them since.
//
// For example, a trim has looked at the entries 1-0 to 1000-0, and all are pending. Then the
// consumer acknowledges 7-0. The next trim looks at 7-0 alone, and at the entries from 1001-0 on.

// HeldHead is the part of a head about held entries.
//
//	+---------------------------+------------------------------------------------+
//	| number of spans + 1, or 0 | only if that is not 0: upTo 16, liveN uvarint, |
//	| if upTo is 0-0: uvarint   | and of each span: from 16, to 16               |
//	+---------------------------+------------------------------------------------+
type HeldHead struct {
	UpTo  streamid.ID // the entries before it are pending in a group, unless they are in Free
	Free  []Span      // where a group has let go of pending entries since, in rising order
	LiveN uint64      // upper bound of the live entries of a chunk before UpTo
}

// maxFreeSpans bounds HeldHead.Free, because it stands in the head. Beyond it, the two spans with the least
// time between them become one.
const maxFreeSpans = 16

func (k *HeldHead) append(b []byte) []byte {
	if k.UpTo.IsZero() {
		return append(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(k.Free)+1))
	b = binary.AppendUvarint(k.UpTo.AppendBytes(b), k.LiveN)
	for _, s := range k.Free {
		b = s.To.AppendBytes(s.From.AppendBytes(b))
	}
	return b
}

func readHeld(r *keyspace.Reader) (k HeldHead) {
	n := r.Uvarint()
	if n == 0 {
		return k
	}
	k.UpTo, k.LiveN = protocol.ReadID(r), r.Uvarint()
	for ; n > 1 && !r.Bad; n-- {
		k.Free = append(k.Free, Span{From: protocol.ReadID(r), To: protocol.ReadID(r)})
	}
	return k
}

// LetGo notes that a group no longer holds the entries from from to to, or some of them.
func (k *HeldHead) LetGo(from, to streamid.ID) {
	if !from.Less(k.UpTo) || to.Less(from) {
		return
	}
	i := 0 // the first span that does not end before from
	for i < len(k.Free) && k.Free[i].To.Less(from) {
		i++
	}
	s, n := Span{from, to}, i
	for ; n < len(k.Free) && !to.Less(k.Free[n].From); n++ {
		s.From, s.To = streamid.Lesser(s.From, k.Free[n].From), streamid.Greater(s.To, k.Free[n].To)
	}
	k.Free = slices.Replace(k.Free, i, n, s)
	if len(k.Free) > maxFreeSpans {
		k.joinNearest()
	}
}

// joinNearest makes one span of the two with the least time between them.
func (k *HeldHead) joinNearest() {
	at := 1
	for i := range k.Free[1:] {
		if k.gap(i+1) < k.gap(at) {
			at = i + 1
		}
	}
	k.Free[at-1].To = k.Free[at].To
	k.Free = slices.Delete(k.Free, at, at+1)
}

// gap returns the milliseconds between the spans i-1 and i.
func (k *HeldHead) gap(i int) uint64 { return k.Free[i].From.MS - k.Free[i-1].To.MS }

// Next returns the first ID from id on that may not be held.
func (k *HeldHead) Next(id streamid.ID) streamid.ID {
	if !id.Less(k.UpTo) {
		return id
	}
	for _, s := range k.Free {
		if !s.To.Less(id) {
			return streamid.Lesser(streamid.Greater(id, s.From), k.UpTo)
		}
	}
	return k.UpTo
}

// Looked notes that a trim has looked at all entries before id that may not be held, and has deleted
// those that were not. The chunks that it visited have liveN live entries at most. skipped says whether
// there were others before id.
func (k *HeldHead) Looked(id streamid.ID, liveN uint64, skipped bool) {
	if !id.Less(k.UpTo) {
		if skipped {
			liveN = max(liveN, k.LiveN)
		}
		k.UpTo, k.Free, k.LiveN = id, nil, liveN
		return
	}
	for len(k.Free) > 0 && k.Free[0].To.Less(id) {
		k.Free = k.Free[1:]
	}
	if len(k.Free) > 0 {
		k.Free[0].From = streamid.Greater(k.Free[0].From, id)
	}
}
