package census

import (
	"cmp"
	"slices"
	"time"
)

// loadOf says how busy a subject is, from its entries a second and those that wait. A backlog counts as the rate that would build it
// up in an hour, so that a flood comes before a thousand streams with a few unread entries each.
func loadOf(rate, backlog float64) float64 { return rate + backlog/time.Hour.Seconds() }

// watchedFor is how long a question protects a trend.
const watchedFor = time.Hour

// claim is the claim of a subject to a trend.
type claim struct {
	subject Subject
	load    float64
	asked   time.Time // when somebody has last asked for its trend; zero: never
}

// contest shares out the room for trends. The subjects that were asked for last come first, and then the busiest. The former get at most
// half of the room, so that a program which asks for every stream hides no busy one. So do queues, because most sorted sets hold no jobs.
type contest struct {
	watched []claim
	others  []claim // at most twice the room, however many enter
	room    int     // for others
	queues  int     // how many of the others may be queues
}

// newContest returns a contest for some room. It keeps holders, which are the claims of the present trends.
func newContest(room int, holders []claim) *contest {
	slices.SortFunc(holders, func(a, b claim) int { return b.asked.Compare(a.asked) })
	half, n := (room+1)/2, 0
	for n < min(half, len(holders)) && time.Since(holders[n].asked) < watchedFor {
		n++
	}
	return &contest{watched: holders[:n:n], others: holders[n:], room: room - n, queues: half}
}

// enter adds the claim of a subject without a trend.
func (c *contest) enter(one claim) {
	if c.others = append(c.others, one); len(c.others) > 2*c.room {
		c.dropLosers()
	}
}

func (c *contest) dropLosers() {
	slices.SortFunc(c.others, func(a, b claim) int { return cmp.Compare(b.load, a.load) })
	kept, queues := c.others[:0], 0
	for _, one := range c.others {
		if one.subject.OfQueue {
			queues++
		}
		overShare := one.subject.OfQueue && queues > c.queues
		if len(kept) < c.room && !overShare {
			kept = append(kept, one)
		}
	}
	c.others = kept
}

// winners returns the claims that get the room.
func (c *contest) winners() []claim {
	c.dropLosers()
	return append(c.watched, c.others...)
}
