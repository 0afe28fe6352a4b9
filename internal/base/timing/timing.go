// Package timing tells the sender of a call how long its commands ran in their shard. The times leave out every wait for a
// queue, a majority, a sync or a bucket. They feed the slow log, and never reach the Raft log.
package timing

import (
	"math"
	"time"
)

// A Recorder is the Tag of a call whose sender wants the times.
type Recorder interface {
	// Ran adds so many microseconds to the work for reply i of the call. A read that runs twice is reported twice.
	// Any goroutine may call it, also after the call has ended in doubt. It must not block.
	Ran(i int, micros uint32)
}

// Report tells tag, if it is a Recorder, that the work for reply i took d.
func Report(tag any, i int, d time.Duration) {
	if r, ok := tag.(Recorder); ok && d >= time.Microsecond {
		r.Ran(i, Micros(d))
	}
}

// Micros returns d in microseconds. It stops at about 71 minutes.
func Micros(d time.Duration) uint32 { return uint32(min(d.Microseconds(), math.MaxUint32)) }
