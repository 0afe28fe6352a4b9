package streams

import (
	"encoding/binary"
	"math"

	"millrace/internal/keyspace"
)

// TRIM-MAXAGE needs to know when an entry was added. The ID tells it, if XADD was called with "*". Other IDs may be
// any numbers. For them, the head of the stream keeps a few marks. A mark says that all entries from one ID to another were added at
// a time or before. The IDs between two marks are times.
//
// For example, entries may stay for an hour. 1-1 is added at 12:01, 2-1 at 12:03 and 3-1 at 12:50. The times of
// marks are multiples of an eighth of an hour, so that the marks are "1-1 to 2-1: 12:07" and "3-1: 12:52". At 13:07 the first two
// entries go.

// agesHead is the part of a policy about ages.
//
//	+-------------------------+-----------------------------------+
//	| marks + 1, or 0 if off: | of each mark: first, last: short  |
//	| uvarint                 | IDs, atMS uvarint                 |
//	+-------------------------+-----------------------------------+
type agesHead struct {
	on    bool      // whether entries are marked
	marks []ageMark // in rising order, of IDs and of times
}

type ageMark struct {
	first, last ID
	atMS        int64
}

const (
	// ageParts is the number of marks for the time that entries stay. So an entry stays at most an
	// eighth too long.
	ageParts = 8
	// idTimeSlackMS is how far the time in an ID may be from the time at which the entry was added.
	idTimeSlackMS = 1000
	// firstTimeMS is the beginning of 2001. Smaller numbers in IDs are no times.
	firstTimeMS = 978_307_200_000
)

func (a *agesHead) append(b []byte) []byte {
	if !a.on {
		return append(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(a.marks)+1))
	for _, m := range a.marks {
		b = binary.AppendUvarint(m.last.appendShort(m.first.appendShort(b)), uint64(m.atMS))
	}
	return b
}

func readAges(r *keyspace.Reader) (a agesHead) {
	n := r.Uvarint()
	a.on = n > 0
	for ; n > 1 && !r.Bad; n-- {
		a.marks = append(a.marks, ageMark{readShortID(r), readShortID(r), int64(r.Uvarint())})
	}
	return a
}

// start begins to mark the entries of h. Those that it has already count from now, unless all of their IDs may be times.
func (a *agesHead) start(h *Head, nowMS int64) {
	*a = agesHead{on: true}
	if h.Length > 0 && (h.First.MS < firstTimeMS || h.LastEntry.MS > uint64(nowMS)) {
		a.marks = []ageMark{{last: h.LastEntry, atMS: nowMS}}
	}
}

// added notes that the entry id was added at nowMS. Entries stay for maxAgeMS.
func (a *agesHead) added(id ID, nowMS, maxAgeMS int64) {
	n, first := len(a.marks), id
	for n > 0 && !a.marks[n-1].last.Less(id) { // XSETID has gone back
		n--
		first = minID(first, a.marks[n].first)
	}
	back := n < len(a.marks)
	a.marks = a.marks[:n]
	if ms := uint64(nowMS); !back && id.MS+idTimeSlackMS >= ms && id.MS <= ms+idTimeSlackMS {
		return
	}
	part := maxAgeMS / ageParts
	atMS := (nowMS + part - 1) / part * part
	if n > 0 && a.marks[n-1].atMS >= atMS {
		a.marks[n-1].last = id
		return
	}
	a.marks = append(a.marks, ageMark{first, id, atMS})
}

// reset lets the entries count from nowMS whose marks or IDs say that they were added later. last is the greatest ID of the stream.
func (a *agesHead) reset(last ID, nowMS int64) {
	if !a.on {
		return
	}
	future := ID{MS: uint64(nowMS) + 1} // the first ID that is no time of the past and has no mark
	var marks []ageMark
	cover := func(m ageMark) {
		if n := len(marks); n > 0 && marks[n-1].atMS == nowMS {
			marks[n-1].last = m.last
		} else {
			marks = append(marks, ageMark{minID(m.first, future), m.last, min(m.atMS, nowMS)})
		}
		after, _ := m.last.Succ() // no error that matters: the greatest ID stays
		future = maxID(future, after)
	}
	for _, m := range a.marks {
		cover(m)
	}
	if !last.Less(future) {
		cover(ageMark{future, last, nowMS})
	}
	a.marks = marks
}

// keep returns the first ID that may stay when all entries from before beforeMS go. It drops marks
// that are not needed any more.
func (a *agesHead) keep(beforeMS int64) (from ID) {
	n := 0
	for n < len(a.marks) && a.marks[n].atMS < beforeMS {
		n++
	}
	if n > 1 {
		a.marks = append([]ageMark(nil), a.marks[n-1:]...)
		n = 1
	}
	if n == 1 {
		from, _ = a.marks[0].last.Succ() // no error that matters: the greatest ID stays
	}
	times := ID{MS: uint64(max(beforeMS, 0))} // for the IDs up to the next mark
	if n < len(a.marks) {
		times = minID(times, a.marks[n].first)
	}
	return maxID(from, times)
}

// endsMS returns the first time at which keep lets the entry id go, if entries stay for maxAgeMS.
func (a *agesHead) endsMS(id ID, maxAgeMS int64) int64 {
	at := id.MS
	for _, m := range a.marks {
		if id.Less(m.first) {
			break
		}
		if !m.last.Less(id) {
			at = uint64(m.atMS)
			break
		}
		at = max(id.MS, uint64(m.atMS)) // keep lets nothing go behind a mark that stays
	}
	return int64(min(at, math.MaxInt64/2)) + maxAgeMS + 1
}

// apparentAge returns how old an entry must look to be maxAgeMS old, if the recent steps of the clock were wrong (keyspace/steps.go).
// At changesMS the result becomes less; zero: it is maxAgeMS.
func (tx *Tx) apparentAge(maxAgeMS int64) (ageMS, changesMS int64, err error) {
	sys, err := tx.System()
	if err != nil {
		return 0, 0, err
	}
	lagMS, changesMS := sys.Steps.Lag(tx.NowMS, maxAgeMS)
	return maxAgeMS + lagMS, changesMS, nil
}
