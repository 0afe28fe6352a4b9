package fitness

import (
	"maps"
	"time"
)

// A link can be so narrow that heartbeats come too late. An election then ends the leadership, and with it the load,
// long before the samples of narrow.go show a queue. So after the loss of a leadership, one slow ping on each link is enough.

const (
	// jamLife is the time for which a jam and a lost leadership count. The link must drain before reports can pass.
	jamLife = 15 * time.Second
	// pausedFrom is the lateness of a look that shows a pause of the process. A pause of 900 ms can end
	// a leadership, and the process would have slept for an Interval of it anyway.
	pausedFrom = 900*time.Millisecond - Interval
	// fullFrom is the jam from which a link is full. A command waits longer than a ping, so clients begin to give up.
	// It is a little less than two Intervals, so that the second look at a ping counts.
	fullFrom = 900 * time.Millisecond
	// fullLife is the time for which a link stays full. It outlasts the wait for the next ping, and the moments in which no byte arrives.
	fullLife = 5 * time.Second
)

// jam is the longest recent wait of a ping on a link that carried other bytes meanwhile. A cut link
// carries none, and neither does the link to a node that is paused or dead.
type jam struct {
	wait   time.Duration
	at     time.Time // when a ping last waited so long, or for longQueue
	fullAt time.Time // when one last waited for fullFrom
}

// add takes the wait of the open ping. late is the part of it for which this process may not have run.
func (j *jam) add(now time.Time, wait, late time.Duration) {
	if wait-late >= fullFrom {
		j.fullAt = now
	}
	if longest := j.longest(now); wait >= min(longest, longQueue) {
		j.wait, j.at = max(wait, longest), now
	}
}

func (j *jam) longest(now time.Time) time.Duration {
	if now.Sub(j.at) >= jamLife {
		return 0
	}
	return j.wait
}

func (j *jam) isFull(now time.Time) bool { return now.Sub(j.fullAt) < fullLife }

// AtWorst returns r with its jams in place of the queues that are shorter.
func (r Report) AtWorst() Report {
	worst := make(map[string]time.Duration)
	maps.Copy(worst, r.Queues)
	for node, wait := range r.Jams {
		worst[node] = max(worst[node], wait)
	}
	r.Queues = worst
	return r
}

// deposed reports whether own's node has just lost a leadership as a bottleneck, and another node may do better.
func (b *bottleneck) deposed(now time.Time, own Report, others Reports) bool {
	lost := now.Sub(b.steppedDownAt) < jamLife
	explained := b.steppedDownAt.Sub(b.pausedAt) < jamLife || b.steppedDownAt.Sub(b.snapshotAt) < jamLife
	if !lost || explained {
		return false
	}
	own, worst := own.AtWorst(), make(Reports, len(others))
	for node, theirs := range others {
		worst[node] = theirs.AtWorst()
		own.Queues[node] = max(own.Queues[node], theirs.Jams[own.Node]) // a narrow uplink shows best where its bytes arrive
	}
	return b.yields(now, betterLinked(own, b.late.quartile(2), worst), others)
}
