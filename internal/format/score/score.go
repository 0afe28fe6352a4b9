// Package score reads the times that job frameworks keep in the scores of sorted sets.
package score

import "math"

// Times from 2001 to 2099 are recognised, in seconds since the Unix epoch. So the ranges of the units do not overlap.
const (
	firstSecond = 1e9
	endSecond   = 4.096e9
)

// perSecond has the units: seconds (Sidekiq, RQ, Celery), milliseconds, microseconds, milliseconds above 12 bits of
// a counter (Bull and BullMQ), and nanoseconds.
var perSecond = [...]float64{1, 1e3, 1e6, 1e3 * (1 << 12), 1e9}

// TimeMS returns the time that a score stands for, in milliseconds since the Unix epoch, or zero if it looks like none.
func TimeMS(score float64) int64 {
	for _, unit := range perSecond {
		if seconds := score / unit; firstSecond <= seconds && seconds < endSecond {
			return int64(math.Round(seconds * 1e3))
		}
	}
	return 0
}
