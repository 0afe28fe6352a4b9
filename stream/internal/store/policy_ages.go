package store

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// TRIM-MAXAGE needs to know when an entry was added. The ID tells it, if XADD was called with "*". Other IDs may be
// any numbers. For them, the head of the stream keeps a few marks. A mark says that all entries from one ID to another were added at
// a time or before. The IDs between two marks are times.
//
// For example, entries may stay for an hour. 1-1 is added at 12:01, 2-1 at 12:03 and 3-1 at 12:50. The times of
// marks are multiples of an eighth of an hour, so that the marks are "1-1 to 2-1: 12:07" and "3-1: 12:52". At 13:07 the first two
// entries go.

// AgesHead is the part of a policy about ages.
//
//	+-------------------------+-----------------------------------+
//	| marks + 1, or 0 if off: | of each mark: first, last: short  |
//	| uvarint                 | IDs, AtMS uvarint                 |
//	+-------------------------+-----------------------------------+
type AgesHead struct {
	On    bool      // whether entries are marked
	Marks []AgeMark // in rising order, of IDs and of times
}

// AgeMark says that the entries from First to Last were added at AtMS or before.
type AgeMark struct {
	First, Last streamid.ID
	AtMS        int64
}

const (
	// AgeParts is the number of marks for the time that entries stay. So an entry stays at most an
	// eighth too long.
	AgeParts = 8
	// IDTimeSlackMS is how far the time in an ID may be from the time at which the entry was added.
	IDTimeSlackMS = 1000
	// FirstTimeMS is the beginning of 2001. Smaller numbers in IDs are no times.
	FirstTimeMS = 978_307_200_000
)

func (a *AgesHead) append(b []byte) []byte {
	if !a.On {
		return append(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(a.Marks)+1))
	for _, m := range a.Marks {
		b = binary.AppendUvarint(m.Last.AppendShort(m.First.AppendShort(b)), uint64(m.AtMS))
	}
	return b
}

func readAges(r *keyspace.Reader) (a AgesHead) {
	n := r.Uvarint()
	a.On = n > 0
	for ; n > 1 && !r.Bad; n-- {
		a.Marks = append(a.Marks, AgeMark{protocol.ReadShortID(r), protocol.ReadShortID(r), int64(r.Uvarint())})
	}
	return a
}

func (a *AgesHead) print() string {
	marks := make([]string, len(a.Marks))
	for i, m := range a.Marks {
		marks[i] = fmt.Sprintf("{{%d %d} {%d %d} %d}", m.First.MS, m.First.Seq, m.Last.MS, m.Last.Seq, m.AtMS)
	}
	return fmt.Sprintf("{%t %v}", a.On, marks)
}

// start begins to mark the entries of h. Those that it has already count from now, unless all of their IDs may be times.
func (a *AgesHead) start(h *Head, nowMS int64) {
	*a = AgesHead{On: true}
	if h.Length > 0 && (h.First.MS < FirstTimeMS || h.LastEntry.MS > uint64(nowMS)) {
		a.Marks = []AgeMark{{Last: h.LastEntry, AtMS: nowMS}}
	}
}

// added notes that the entry id was added at nowMS. Entries stay for maxAgeMS.
func (a *AgesHead) added(id streamid.ID, nowMS, maxAgeMS int64) {
	n, first := len(a.Marks), id
	for n > 0 && !a.Marks[n-1].Last.Less(id) { // XSETID has gone back
		n--
		first = streamid.Lesser(first, a.Marks[n].First)
	}
	back := n < len(a.Marks)
	a.Marks = a.Marks[:n]
	if ms := uint64(nowMS); !back && id.MS+IDTimeSlackMS >= ms && id.MS <= ms+IDTimeSlackMS {
		return
	}
	part := maxAgeMS / AgeParts
	atMS := (nowMS + part - 1) / part * part
	if n > 0 && a.Marks[n-1].AtMS >= atMS {
		a.Marks[n-1].Last = id
		return
	}
	a.Marks = append(a.Marks, AgeMark{first, id, atMS})
}

// Keep returns the first ID that may stay when all entries from before beforeMS go. It drops marks
// that are not needed any more.
func (a *AgesHead) Keep(beforeMS int64) (from streamid.ID) {
	n := 0
	for n < len(a.Marks) && a.Marks[n].AtMS < beforeMS {
		n++
	}
	if n > 1 {
		a.Marks = append([]AgeMark(nil), a.Marks[n-1:]...)
		n = 1
	}
	if n == 1 {
		from, _ = a.Marks[0].Last.Succ() // no error that matters: the greatest ID stays
	}
	times := streamid.ID{MS: uint64(max(beforeMS, 0))} // for the IDs up to the next mark
	if n < len(a.Marks) {
		times = streamid.Lesser(times, a.Marks[n].First)
	}
	return streamid.Greater(from, times)
}

// EndsMS returns the first time at which Keep lets the entry id go, if entries stay for maxAgeMS.
func (a *AgesHead) EndsMS(id streamid.ID, maxAgeMS int64) int64 {
	at := id.MS
	for _, m := range a.Marks {
		if id.Less(m.First) {
			break
		}
		if !m.Last.Less(id) {
			at = uint64(m.AtMS)
			break
		}
		at = max(id.MS, uint64(m.AtMS)) // Keep lets nothing go behind a mark that stays
	}
	return int64(min(at, math.MaxInt64/2)) + maxAgeMS + 1
}
