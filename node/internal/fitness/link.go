package fitness

import "time"

const (
	// brokenAfter is the time for which a link must be down to be broken. A new connection takes less.
	brokenAfter = 2 * time.Second
	// flapWithin is the time within which two breaks make a link a flapping one.
	flapWithin = 20 * time.Second
	// settleWithin is the time after a long outage in which a break still belongs to that outage, because
	// the other end may have closed the connection meanwhile.
	settleWithin = time.Second
	// steadyAfter is the time for which a link must be up to be steady. After a partition, all links of a node return within it.
	steadyAfter = 4 * time.Second
)

// link is the recent history of the link to one node.
type link struct {
	up        bool
	connects  uint64 // the number of its connections so far
	upSince   time.Time
	downSince time.Time    // the start of the present or the last outage
	breaks    [2]time.Time // the last two, the newer one first
	resumed   bool         // the last outage went on after a moment of contact, which happens only once
	queue     queue
}

func (l *link) observe(now time.Time, up bool) {
	switch {
	case up && !l.up:
		l.upSince = now
	case !up && l.up:
		wasBroken := l.upSince.Sub(l.downSince) >= brokenAfter
		l.resumed = wasBroken && !l.resumed && now.Sub(l.upSince) < settleWithin
		if !l.resumed {
			l.downSince, l.breaks = now, [2]time.Time{now, l.breaks[0]}
		}
	}
	l.up = up
}

// trouble returns BrokenLink, FlappingLink or Fit.
func (l *link) trouble(now time.Time) Reason {
	switch {
	case !l.up && now.Sub(l.downSince) >= brokenAfter:
		return BrokenLink
	case now.Sub(l.breaks[1]) < flapWithin:
		return FlappingLink
	}
	return Fit
}
