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
	// unknownLead is the lead of a clock that has seen no record yet. It makes the first record report no jump.
	unknownLead = math.MaxInt64 / 2
)

// stamp returns the time for a record, and how far the clock has jumped since the record before. Only the proposer calls it.
func (c *shardClock) stamp() (nowMS, jumpMS int64) {
	// The stopwatch is read on both sides, so that a goroutine that waits for a processor does not look like a jump.
	beforeMS := c.watch.now() / 1e6
	nowMS = c.now()
	afterMS := c.watch.now() / 1e6
	lead := c.lead.Load()
	if ms := nowMS - afterMS - lead; ms >= minJumpMS {
		jumpMS = ms
	}
	c.lead.Store(min(lead+jumpMS, nowMS-beforeMS))
	return nowMS, jumpMS
}

// forgetJumps makes the next stamp report only the jumps from now on.
func (c *shardClock) forgetJumps() {
	beforeMS := c.watch.now() / 1e6
	c.lead.Store(max(c.own(), c.floor.Load()) - beforeMS)
}

// jumpOf returns how much of the time from beforeMS to a record may not have passed. All replicas compute the same.
//
// The first record of a term, which has no calls, comes from another clock than the record before. Nobody has measured the
// difference, so it counts as the greatest that two voters' clocks can have.
func jumpOf(r *Record, beforeMS int64) int64 {
	if r.Level < level.Four {
		return 0
	}
	ms := r.JumpMS
	if len(r.Calls) == 0 {
		ms += 2 * maxSkewMS
	}
	return max(min(ms, r.NowMS-beforeMS), 0)
}
