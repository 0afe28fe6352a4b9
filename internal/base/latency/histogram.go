// Package latency counts how long things take, for INFO, LATENCY and metrics.
package latency

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// A Histogram counts durations in nanoseconds. Each range from one power of two to the
// next is cut into eight buckets, so a duration is reported at most an eighth too high.
// For example, 1,000 ns counts in the bucket from 960 to 1,024, and is reported as 1,024.
//
// All methods may be called at the same time.
type Histogram struct {
	sum     atomic.Int64 // ns
	buckets [histogramPowers * 8]atomic.Int64
}

// histogramPowers bounds the durations: those of 2^42 ns (73 minutes) and more share a
// bucket.
const histogramPowers = 40

// Add counts a duration.
func (h *Histogram) Add(ns int64) {
	h.sum.Add(ns)
	h.buckets[bucketOf(ns)].Add(1)
}

// Sum returns the counted durations, added up.
func (h *Histogram) Sum() time.Duration { return time.Duration(h.sum.Load()) }

func bucketOf(ns int64) int {
	if ns < 8 {
		return int(max(ns, 0))
	}
	power := bits.Len64(uint64(ns)) - 1 // 2^power <= ns
	return min((power-2)*8+int(ns>>(power-3))&7, histogramPowers*8-1)
}

// bucketEnd returns the first duration above those of bucket i.
func bucketEnd(i int) int64 {
	if i < 8 {
		return int64(i) + 1
	}
	power, eighth := i/8+2, int64(i%8)
	return (8 + eighth + 1) << (power - 3)
}

// Count returns how many durations were counted.
func (h *Histogram) Count() (n int64) {
	for i := range h.buckets {
		n += h.buckets[i].Load()
	}
	return n
}

// Quantile returns a duration that a share q of the counted ones does not exceed; zero if
// none was counted.
func (h *Histogram) Quantile(q float64) int64 {
	rank := int64(q*float64(h.Count()) + 0.5)
	var n int64
	for i := range h.buckets {
		if n += h.buckets[i].Load(); n > 0 && n >= rank {
			return bucketEnd(i)
		}
	}
	return 0
}

// Powers calls each with a power of two and the number of durations below 2^power ns, as LATENCY
// HISTOGRAM shows them: from 2^10 ns (about a microsecond) on, and only if the number is
// larger than for the power before.
func (h *Histogram) Powers(each func(power int, below int64)) {
	var n, last int64
	for i := range h.buckets {
		n += h.buckets[i].Load()
		end := bucketEnd(i)
		if end&(end-1) != 0 || end < 1<<10 || n == last {
			continue
		}
		last = n
		each(bits.Len64(uint64(end))-1, n)
	}
}

// Reset forgets all durations.
func (h *Histogram) Reset() {
	h.sum.Store(0)
	for i := range h.buckets {
		h.buckets[i].Store(0)
	}
}

// Merge adds the durations of other.
func (h *Histogram) Merge(other *Histogram) {
	h.sum.Add(other.sum.Load())
	for i := range h.buckets {
		if n := other.buckets[i].Load(); n > 0 {
			h.buckets[i].Add(n)
		}
	}
}

// Since returns the durations that h has counted after it was equal to earlier.
func (h *Histogram) Since(earlier *Histogram) *Histogram {
	d := new(Histogram)
	d.sum.Store(max(h.sum.Load()-earlier.sum.Load(), 0))
	for i := range h.buckets {
		d.buckets[i].Store(max(h.buckets[i].Load()-earlier.buckets[i].Load(), 0))
	}
	return d
}

// Buckets calls each with the middle and the count of every bucket that is not empty.
func (h *Histogram) Buckets(each func(middleNS float64, count int64)) {
	for i := range h.buckets {
		if n := h.buckets[i].Load(); n > 0 {
			each(float64(bucketEnd(i-1)+bucketEnd(i))/2, n)
		}
	}
}
