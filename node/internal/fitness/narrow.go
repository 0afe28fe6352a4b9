package fitness

import (
	"maps"
	"slices"
	"time"
)

const (
	// pingSamples is the number of samples by which a link's queue is judged: eight seconds.
	pingSamples = 16
	// longQueue is the queueing delay from which a link is congested. It exceeds the distance between regions,
	// so that not even a route that suddenly leads through another region counts.
	longQueue = 200 * time.Millisecond
	// swingFactor is how many times longer than the faster pings the slower ones may wait in one full queue.
	swingFactor = 4
	// queueFactor is how many times longer than between other nodes the pings wait behind a narrow link.
	queueFactor = 4
	// floorLife is the least time for which a link's fastest ping stands for its distance.
	floorLife = 30 * time.Minute
	// lateFactor is how many times a ping may have to wait for a processor.
	lateFactor = 8
	// snapshotGrace is the time for which snapshots may fill the links of a fit node.
	snapshotGrace = 2 * time.Minute
)

// Pings is one look at the round trips of a node.
type Pings struct {
	RoundTrips map[string]time.Duration // of the working links, by node
	Jams       map[string]time.Duration // how long the open ping has waited while other bytes arrived, by node
	Late       time.Duration            // how long the look itself has waited for a processor
	Snapshot   bool                     // the node sends or receives a snapshot
}

// window has the last samples of a duration, the newest first.
type window [pingSamples]time.Duration

func (w *window) add(d time.Duration) {
	copy(w[1:], w[:])
	w[0] = d
}

// quartile returns the lower quartile for 1, the median for 2, and the upper quartile for 3.
func (w *window) quartile(n int) time.Duration {
	sorted := *w
	slices.Sort(sorted[:])
	return sorted[n*pingSamples/4]
}

// queue estimates how long the pings on one link wait behind other bytes. That is their round trip above the link's
// fastest one: on a link of 80 ms, a ping of 380 ms has waited for 300 ms.
type queue struct {
	floors     [2]time.Duration // the fastest ping since floorSince, and that of the period before
	floorSince time.Time        // zero before the first ping
	delays     window
	jam        jam
}

func (q *queue) add(now time.Time, roundTrip time.Duration) {
	switch {
	case q.floorSince.IsZero():
		q.floors, q.floorSince = [2]time.Duration{roundTrip, roundTrip}, now
	case now.Sub(q.floorSince) >= floorLife:
		q.floors, q.floorSince = [2]time.Duration{roundTrip, q.floors[0]}, now
	}
	q.floors[0] = min(q.floors[0], roundTrip)
	q.delays.add(roundTrip - q.floor())
}

// floor returns the round trip of the idle link.
func (q *queue) floor() time.Duration { return min(q.floors[0], q.floors[1]) }

// delay returns how long the slower of the recent pings have waited. A full queue swings, so the faster ones may have
// waited less. But if they have hardly waited at all, the link only carries bursts, and those do not count.
func (q *queue) delay() time.Duration {
	return min(q.delays.quartile(3), q.delays.quartile(1)*swingFactor)
}

// congested returns the nodes to which the pings of r's node wait in a long queue.
func (r Report) congested() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Queues)), func(node string) bool { return r.Queues[node] < longQueue })
}

// betterLinked returns the nodes that show own's node to be a bottleneck. These are pairs of nodes: its links to both are congested, and theirs
// to each other is not. late is the time that the node usually waits for a processor.
func betterLinked(own Report, late time.Duration, others Reports) (nodes []string) {
	congested := own.congested()
	ends := slices.DeleteFunc(slices.Clone(congested), func(node string) bool {
		theirs, heard := others[node]
		faresAsBadly := len(theirs.congested()) >= len(congested) // then the narrow link may be its own
		waitsForProcessor := late*lateFactor >= own.Queues[node]
		return !heard || faresAsBadly || waitsForProcessor
	})
	for i, a := range ends {
		for _, b := range ends[:i] {
			fromA, aMeasures := others[a].Queues[b]
			fromB, bMeasures := others[b].Queues[a]
			known := aMeasures || bMeasures
			muchShorter := max(fromA, fromB)*queueFactor <= min(own.Queues[a], own.Queues[b])
			if known && muchShorter {
				nodes = append(nodes, a, b)
			}
		}
	}
	return nodes
}

// bottleneck is what a node remembers to decide whether its link is narrow.
type bottleneck struct {
	late       window
	snapshotAt time.Time // when a snapshot was last under way
	since      time.Time // since when the node is a bottleneck; zero if it is none
	lastAt     time.Time // when it last was one, and no snapshot explained that

	steppedDownAt time.Time // when it last lost a leadership
	pausedAt      time.Time // when its process last went on after a pause
}

// narrow reports whether own's node is a bottleneck, and another node may do better.
func (b *bottleneck) narrow(now time.Time, own Report, others Reports) bool {
	better := betterLinked(own, b.late.quartile(2), others)
	if len(better) == 0 {
		b.since = time.Time{}
		return false
	}
	if b.since.IsZero() {
		b.since = now
	}
	snapshotInSamples := now.Sub(b.snapshotAt) < pingSamples*Interval
	if snapshotInSamples && now.Sub(b.since) < snapshotGrace {
		return false
	}
	return b.yields(now, better, others)
}

// yields notes that the node is a bottleneck if some nodes are better linked, and reports whether one of those should lead.
func (b *bottleneck) yields(now time.Time, better []string, others Reports) bool {
	if len(better) > 0 {
		b.lastAt = now
	}
	// If the load fills the link of whichever node leads, the leadership would otherwise go round for ever.
	return slices.ContainsFunc(better, func(node string) bool { return !others[node].Bottleneck })
}
