package shard

import (
	"math"

	"millrace/internal/base/level"
)

// A shard's clock jumps ahead when somebody sets the clocks of the nodes, or when a node with a faster clock begins to lead. A
// machine that measures a period, such as that of a RATE, would see it end early. So the leader compares the clock with its
// stopwatch, which nobody can set, and each record says how much of its time is a jump:
//
//	stopwatch   clock    jump
//	1,000       50,000
//	1,200       50,200   0
//	1,300       59,300   9,000
//	1,900       59,300   0       the node's clock was set back, so the shard's stands still
//	2,000       59,900   500

const (
	// minJumpMS is the least jump that is reported. Smaller ones add up until they reach it.
	minJumpMS = 4
	// unknownLead is the lead of a clock that has seen no new record since the process began.
	unknownLead = math.MaxInt64
)

// stamp returns the time for a record, and how far the clock has jumped since the record before. Only the proposer calls it.
//
// After a start, nothing has measured the time since that record. The jump is then the most by which two voters' clocks can differ.
func (c *shardClock) stamp() (nowMS, jumpMS int64) {
	// The stopwatch is read on both sides, so that a goroutine that waits for a processor does not look like a jump.
	beforeMS := c.watch.now() / 1e6
	nowMS = c.now()
	afterMS := c.watch.now() / 1e6
	lead := c.lead.Load()
	if lead == unknownLead {
		c.lead.Store(nowMS - beforeMS)
		return nowMS, 2 * maxSkewMS
	}
	if ms := nowMS - afterMS - lead; ms >= minJumpMS {
		jumpMS = ms
	}
	c.lead.Store(min(lead+jumpMS, nowMS-beforeMS))
	return nowMS, jumpMS
}

// measures reports whether the stopwatch has run since the record before.
func (c *shardClock) measures() bool { return c.lead.Load() != unknownLead }

// heard notes the time of a new record of another leader. If this replica leads next, it measures its first jump from here. The
// travel time of the record then counts as a jump, which errs on the safe side.
func (c *shardClock) heard(ms int64) { c.lead.Store(ms - c.watch.now()/1e6) }

// jumpOf returns how much of the time from beforeMS to a record may not have passed. All replicas compute the same.
func jumpOf(r *Record, beforeMS int64) int64 { return max(min(r.JumpMS, r.NowMS-beforeMS), 0) }

// stepOf is jumpOf for a machine that deletes by age. A node may start with any clock, so it doubts all the time that nothing has measured.
func stepOf(r *Record, beforeMS int64) int64 {
	switch {
	case r.Level < level.AgesOutlastSteps:
		return 0
	case r.Unmeasured:
		return max(r.NowMS-beforeMS, 0)
	}
	return jumpOf(r, beforeMS)
}
