package shard

import (
	"maps"
	"time"
)

// refusedFor is how long a lane stays refused: far longer than a call takes from another node.
const refusedFor = 30 * time.Second

// refusedLanes holds the lanes of which the full queue has refused a write. Their later writes are refused too, even if
// there is room again. Otherwise those would overtake the first, and its sender could not repeat it. The sender waits for
// all answers, and repeats the refused writes in a new lane. The proposer's mutex guards it.
type refusedLanes struct {
	untilNS map[uint32]int64 // on the stopwatch
	sweepNS int64            // when old lanes are dropped next
}

// add refuses a lane from now on. The calls of lane zero keep no order.
func (r *refusedLanes) add(lane uint32, nowNS int64) {
	if lane == 0 {
		return
	}
	if r.untilNS == nil {
		r.untilNS = make(map[uint32]int64)
	}
	r.untilNS[lane] = nowNS + int64(refusedFor)
}

// has reports whether a lane is refused.
func (r *refusedLanes) has(lane uint32, nowNS int64) bool {
	if len(r.untilNS) > 0 && nowNS >= r.sweepNS {
		r.sweepNS = nowNS + int64(time.Second)
		maps.DeleteFunc(r.untilNS, func(_ uint32, until int64) bool { return until <= nowNS })
	}
	return r.untilNS[lane] > nowNS
}
