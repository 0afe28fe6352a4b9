package backup

import (
	"slices"
	"time"
)

// While all clocks are ahead, nothing shows that they are wrong. Only the archiver's stopwatch tells when that began:
//
//	stopwatch   0:00:00    0:00:10    …   3:00:00    3:00:10
//	clocks     12:00:00   13:00:10    …  16:00:00   15:00:10
//
// The slip is noticed at 15:00:10, but no moment since 12:00:00 was the true time.

// A reading is the time of the cluster at an instant of the archiver's stopwatch.
type reading struct{ shown, watch time.Time }

// at returns the time that the cluster shows at another instant, unless its clocks are set in between.
func (r reading) at(watch time.Time) time.Time { return r.shown.Add(watch.Sub(r.watch)) }

// A leap is a step of the cluster's time that is far longer than the stopwatch says.
type leap struct {
	from time.Time
	to   reading
}

// leaps are what an archiver has seen of the cluster's time. Methods return a changed copy.
type leaps struct {
	last reading
	open []leap // not known to be wrong, the oldest first; beyond maxSlips, the oldest is forgotten
}

// after returns the leaps after the next reading, and whether the time has leapt to it.
func (l leaps) after(next reading) (_ *leaps, leapt bool) {
	leapt = !l.last.shown.IsZero() && next.shown.Sub(l.last.at(next.watch)) >= minAhead
	if leapt {
		kept := l.open[max(len(l.open)+1-maxSlips, 0):]
		l.open = append(slices.Clone(kept), leap{l.last.shown, next})
	}
	l.last = next
	return &l, leapt
}

// takenBack returns the leaps without those that the clocks have taken back, and the time before the first of these, or zero.
// A leap stays if it has led to the time of the clocks, because it has set slow clocks right.
func (l leaps) takenBack(clocks reading) (_ *leaps, since time.Time) {
	i := slices.IndexFunc(l.open, func(p leap) bool { return p.to.at(clocks.watch).Sub(clocks.shown) >= minAhead/2 })
	if i >= 0 {
		since, l.open = l.open[i].from, l.open[:i]
	}
	return &l, since
}

// noteTime takes the reading that gives the next segment its moment, and reports whether the time has leapt.
func (b *run) noteTime(cluster overview) bool {
	next, leapt := b.leaps.Load().after(reading{time.UnixMilli(cluster.nowMS).UTC(), cluster.received})
	b.leaps.Store(next)
	return leapt
}

// noteSlip gives s the slips of the archive. A slip begins at the leap that has caused it, if the archiver has seen that.
func (b *run) noteSlip(cluster overview, s *Segment) {
	b.slips = b.slips.with(s)
	s.Slips = b.slips
	if s.Taken.IsZero() {
		return
	}
	rest, since := b.leaps.Load().takenBack(reading{time.UnixMilli(cluster.clockMS), cluster.received})
	b.leaps.Store(rest)
	if last := &b.slips[len(b.slips)-1]; !since.IsZero() && since.Before(last.Since) {
		last.Since = since
	}
}
