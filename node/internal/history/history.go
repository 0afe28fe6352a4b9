// Package history keeps the recent past of one node in memory of a fixed size: some series of numbers for charts, and
// its last events. Both end with the process. Anything longer or finer is the work of Prometheus.
package history

import (
	"math"
	"slices"
	"sync"
)

// tiers are the resolutions of each series: five minutes by the second, an hour by ten seconds, a day by two minutes.
var tiers = [...]struct{ seconds, points int }{{1, 300}, {10, 360}, {120, 720}}

// MaxSeconds is how far a Series reaches back.
const MaxSeconds = 24 * 3600

// Series takes a number each second. A coarser point is the mean of those of its seconds that are not NaN. The zero Series is empty.
type Series struct {
	mu      sync.Mutex
	seconds int // values added; guarded by mu, as all below
	sums    [len(tiers)]float64
	known   [len(tiers)]int // values in sums
	points  [len(tiers)][]float32
}

// Add adds the value of the last second.
func (s *Series) Add(v float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seconds++
	for i, t := range tiers {
		if !math.IsNaN(v) {
			s.sums[i], s.known[i] = s.sums[i]+v, s.known[i]+1
		}
		if s.seconds%t.seconds == 0 {
			s.points[i] = push(s.points[i], float32(s.sums[i]/float64(s.known[i])), t.points) // NaN without any
			s.sums[i], s.known[i] = 0, 0
		}
	}
}

// push appends v, and drops the oldest element if there would be more than most.
func push[T any](list []T, v T, most int) []T {
	if len(list) == most {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, v)
}

func tierFor(seconds int) (i int) {
	for i < len(tiers)-1 && tiers[i].seconds*tiers[i].points < seconds {
		i++
	}
	return i
}

// Step returns the seconds between the points that Last returns.
func Step(seconds int) int { return tiers[tierFor(seconds)].seconds }

// Last returns the points of the last seconds, the oldest first.
func (s *Series) Last(seconds int) []float32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	points := s.points[tierFor(seconds)]
	return append([]float32{}, points[max(len(points)-seconds/Step(seconds), 0):]...)
}
