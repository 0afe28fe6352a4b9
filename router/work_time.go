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
// A request without jobs counts from the moment that its turn has come.
type workTime struct {
	micros atomic.Uint32
	source runSource // owned by the goroutine that runs the request
}

// runSource says how a request is timed.
type runSource uint8

const (
	ranAtOnce   runSource = iota // it was answered when it was read, and micros is unused
	ranInWriter                  // it is serial, and has made no job
	ranInShards
)

// Ran implements timing.Recorder.
func (j *job) Ran(_ int, micros uint32) { j.req.ran.micros.Add(micros) }

// runSerial runs the function of a serial request.
func (q *request) runSerial() ([]byte, error) {
	began := q.c.r.now()
	reply, err := q.run(q.serial)
	if q.ran.source != ranInShards {
		q.ran.source = ranInWriter
		q.ranSince(began)
	}
	return reply, err
}

// ranSince adds work that this node has done for q since a value of r.now.
func (q *request) ranSince(began int64) {
	q.ran.micros.Add(timing.Micros(time.Duration(q.c.r.now() - began)))
}

// runMicros returns the workTime of a request that is done.
func (q *request) runMicros() int64 {
	if q.ran.source == ranAtOnce {
		return (q.end - q.start) / 1000
	}
	return int64(q.ran.micros.Load())
}
