package keyed

import (
	"slices"
	"sync"
	"time"

	"millrace/test/chaos/check"
)

// reachWithin is the longest time for which a group with a backlog and enough workers may stay below 90 % of its limit.
const reachWithin = 2 * time.Second

// Reach checks the lower bound of a group's RATE or MAX-PENDING (R3), while there is no fault. Its methods are safe for concurrent use.
type Reach struct {
	name     string
	limits   Limits
	problems *check.Problems
	tally    *Tally

	mu      sync.Mutex      // guards the fields below
	reached time.Duration   // the last time at which the group has reached its limit, or the beginning
	recent  []time.Duration // the times of the deliveries of the last period
	held    int

	delivered time.Duration // the time of the last delivery
}

// NewReach returns the checker of a group whose workers begin at a time. The group has either RATE or MAX-PENDING.
func NewReach(name string, l Limits, p *check.Problems, tally *Tally, at time.Duration) *Reach {
	return &Reach{name: name, limits: l, problems: p, tally: tally, reached: at}
}

// Delivered records that a worker has got n entries at a time.
func (r *Reach) Delivered(n int, at time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held, r.delivered = r.held+n, at
	r.recent = slices.DeleteFunc(append(r.recent, slices.Repeat([]time.Duration{at}, n)...), func(t time.Duration) bool { return at-t >= r.limits.Period })
	used, limit := r.held, r.limits.MaxPending
	if r.limits.Rate > 0 {
		used, limit = len(r.recent), r.limits.Rate
	}
	r.use(used, limit, at)
}

// Pending records that an XPENDING has counted n entries at a time. These take places of MAX-PENDING while they and their XACKs are
// on the way too, which Delivered and Acking cannot show. It counts once after each delivery, because a group that is stuck is full too.
func (r *Reach) Pending(n int, at time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.delivered > r.reached {
		r.use(n, r.limits.MaxPending, at)
	}
}

func (r *Reach) use(used, limit int, at time.Duration) {
	if 10*used >= 9*limit {
		r.tally.Add(SawReached, 1)
		r.endGap(at)
	}
}

// Acking records that an XACK of n entries is about to be sent.
func (r *Reach) Acking(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held -= n
}

// End records that the workers stop at a time.
func (r *Reach) End(at time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endGap(at)
}

func (r *Reach) endGap(at time.Duration) {
	if at-r.reached > reachWithin {
		r.problems.Add("R3", "%s stayed below 90 %% of its limit from %v to %v, although entries and workers waited", r.name, r.reached, at)
	}
	r.reached = max(r.reached, at)
}
