package store

import (
	"encoding/binary"
	"slices"

	"millrace/internal/keyspace"
)

// RateSlices is the number of parts into which a window divides the period. The deliveries of one part count as made at the time
// of the last one. So a window has a bounded size, and a token is late by at most 1/64 of the period.
const RateSlices = 64

// RateWindow holds the recent deliveries of a group, the oldest first.
//
//	+-----------+------------------------------------------------------------------+
//	| n uvarint | n times: ms since the one before, or since zero; count: uvarints |
//	+-----------+------------------------------------------------------------------+
type RateWindow []RateSlice

// RateSlice is a number of deliveries, with the time of the last one.
type RateSlice struct{ AtMS, Count int64 }

// Append appends the stored form of w to b.
func (w RateWindow) Append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(w)))
	lastMS := int64(0)
	for _, s := range w {
		b, lastMS = keyspace.AppendUvarints(b, uint64(s.AtMS-lastMS), uint64(s.Count)), s.AtMS
	}
	return b
}

// ReadRateWindow reads what RateWindow.Append has written.
func ReadRateWindow(r *keyspace.Reader) (w RateWindow) {
	n, atMS := r.Uvarint(), int64(0)
	r.Require(n <= 2*RateSlices)
	for ; n > 0 && !r.Bad; n-- {
		atMS += int64(r.Uvarint())
		w = append(w, RateSlice{atMS, int64(r.Uvarint())})
	}
	return w
}

// After returns the part of w that is later than a time.
func (w RateWindow) After(ms int64) RateWindow {
	for len(w) > 0 && w[0].AtMS <= ms {
		w = w[1:]
	}
	return w
}

// Count returns the number of deliveries in w.
func (w RateWindow) Count() (n int64) {
	for _, s := range w {
		n += s.Count
	}
	return n
}

// With returns w without the deliveries that are a period old at nowMS, and with n more.
func (w RateWindow) With(n, nowMS, periodMS int64) RateWindow {
	w = slices.Delete(w, 0, len(w)-len(w.After(nowMS-periodMS)))
	if len(w) == 0 {
		return append(w, RateSlice{nowMS, n})
	}
	last := &w[len(w)-1]
	laterSlice := nowMS*RateSlices/periodMS > last.AtMS*RateSlices/periodMS
	if laterSlice && len(w) < 2*RateSlices { // only changes of the period can fill it
		return append(w, RateSlice{nowMS, n})
	}
	last.AtMS, last.Count = max(last.AtMS, nowMS), last.Count+n
	return w
}

// BelowFrom returns the time from which w has fewer than most deliveries within a period, or zero if it has so few already.
func (w RateWindow) BelowFrom(most, periodMS int64) (atMS int64) {
	for n := w.Count(); n >= most && len(w) > 0; w = w[1:] {
		n, atMS = n-w[0].Count, w[0].AtMS+periodMS
	}
	return atMS
}

// Split returns the n oldest deliveries of w, and the others.
func (w RateWindow) Split(n int64) (oldest, rest RateWindow) {
	for _, s := range w {
		taken := min(max(n, 0), s.Count)
		if taken > 0 {
			oldest = append(oldest, RateSlice{s.AtMS, taken})
		}
		if taken < s.Count {
			rest = append(rest, RateSlice{s.AtMS, s.Count - taken})
		}
		n -= taken
	}
	return oldest, rest
}
