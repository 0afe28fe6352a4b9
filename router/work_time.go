package router

import (
	"sync/atomic"
	"time"

	"millrace/internal/base/timing"
)

// workTime is the duration of a request in the slow log. As in Redis, it is the time of the command's own work.
//
// For a request with jobs, that is the time that its commands ran in all shards, plus the time that this node took to join
// the replies. For example, an XADD that waits 30 ms for earlier commands and its sync, and runs for 8 µs, has 8 µs.
// A serial request without jobs has 0, because it waits for other nodes or for the disk, as MILLRACE DATABASES does.
// One that works itself adds that part with ranSince. Any other request counts from the moment that it was read.
type workTime struct {
	micros atomic.Uint32
	summed bool // micros is the duration; owned by the goroutine that runs the request
}

// Ran implements timing.Recorder.
func (j *job) Ran(_ int, micros uint32) { j.req.ran.micros.Add(micros) }

// runSerial runs the function of a serial request.
func (q *request) runSerial() ([]byte, error) {
	q.ran.summed = true
	return q.run(q.serial)
}

// ranSince adds work that this node has done for q since a value of r.now.
func (q *request) ranSince(began int64) {
	q.ran.micros.Add(timing.Micros(time.Duration(q.c.r.now() - began)))
}

// runMicros returns the workTime of a request that is done.
func (q *request) runMicros() int64 {
	if !q.ran.summed {
		return (q.end - q.start) / 1000
	}
	return int64(q.ran.micros.Load())
}
