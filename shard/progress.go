package shard

import (
	"sync/atomic"
	"time"
)

// longRecord is the time from which a record counts as having held the shard up.
const longRecord = time.Second

// briskRecord is the longest time between two records of a leader that only its queue holds up. It allows for a round trip between continents.
const briskRecord = 300 * time.Millisecond

// progressClock tells a shard that works from one that is stuck, so that waiting calls count only the time without progress.
// A record that runs is progress, even if one script takes many seconds. A wait for the disk or for a majority is not.
// The applier writes it, and any goroutine may read it. Times are on the stopwatch.
type progressClock struct {
	watch stopwatch
	reads readWatch
	hung  time.Duration // Timing.hung

	beganNS atomic.Int64 // of the record that runs; zero: none does
	endedNS atomic.Int64 // of the last record
	longNS  atomic.Int64 // the end of the last record that took longRecord; zero: none did
}

// begin notes that the applier starts to run a record.
func (p *progressClock) begin() { p.beganNS.Store(max(p.watch.now(), 1)) }

// end notes that the record has run.
func (p *progressClock) end() {
	now := p.watch.now()
	if now-p.beganNS.Load() >= int64(longRecord) {
		p.longNS.Store(now)
	}
	p.endedNS.Store(now)
	p.beganNS.Store(0)
}

// running returns for how long the present record has run, or zero if none runs.
func (p *progressClock) running() time.Duration {
	began := p.beganNS.Load()
	if began == 0 {
		return 0
	}
	return time.Duration(max(p.watch.now()-began, 1))
}

// hangs reports whether a record has run for longer than any budget allows.
func (p *progressClock) hangs() bool { return p.running() > p.hung }

// works reports whether a record runs that neither hangs nor waits for the disk.
func (p *progressClock) works() bool {
	d := p.running()
	return d > 0 && d <= p.hung && p.reads.stuck(p.watch.now()) == 0
}

// idle returns for how long the shard has made no progress.
func (p *progressClock) idle() time.Duration {
	if p.works() {
		return 0
	}
	if d := p.reads.stuck(p.watch.now()); d > 0 {
		return d
	}
	return time.Duration(p.watch.now() - p.endedNS.Load())
}

// heldUp reports whether a long record runs, or has run within the last d.
func (p *progressClock) heldUp(d time.Duration) bool {
	if p.running() >= longRecord {
		return true
	}
	ended := p.longNS.Load()
	return ended != 0 && p.watch.now()-ended < int64(d)
}

// queueClock tells a leader that works off a long queue from one that a slow link or disk holds up. Both have a queue, but only
// the first makes one record soon after the other. The proposer writes it under its mutex, and any goroutine may call drains.
type queueClock struct {
	lastNS  int64        // when the last record was made
	cut     bool         // whether calls of that record have returned to the queue
	untilNS atomic.Int64 // drains is true before this time
}

// proposed notes a new record. leftOver says that calls did not fit into it.
func (q *queueClock) proposed(nowNS int64, leftOver bool) {
	if (leftOver || q.cut) && nowNS-q.lastNS < int64(briskRecord) {
		q.untilNS.Store(nowNS + int64(briskRecord))
	}
	q.lastNS, q.cut = nowNS, false
}

// drains reports whether the leader works off a queue at a good pace.
func (q *queueClock) drains(nowNS int64) bool { return nowNS < q.untilNS.Load() }
