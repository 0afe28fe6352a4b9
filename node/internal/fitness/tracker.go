package fitness

import (
	"maps"
	"slices"
	"time"
)

const (
	// Interval is the time between two calls of Tracker.Synced, of Tracker.Pinged, and of Tracker.Judge.
	Interval = time.Second / 2
	// reportLife is the time for which the report of another node counts.
	reportLife = 5 * time.Second
	// confirmAfter is the time for which a fault must be seen before it counts, so that the reports of others can catch up.
	confirmAfter = 900 * time.Millisecond
	// firstPause is the time after a fault for which a node is Recovering. It doubles with each relapse, up to longestPause.
	firstPause   = 10 * time.Second
	longestPause = 160 * time.Second
	// These replace them for a narrow link. It looks good as soon as the node leads nothing, so the end of a pause is a mere attempt.
	firstNarrowPause   = time.Minute
	longestNarrowPause = 8 * time.Minute
	// forgiveAfter is the time without a fault after which the next one is no relapse.
	forgiveAfter = 10 * time.Minute
)

// A Tracker judges the disk and the links of one node. It keeps a link and a report for each other node at most.
// It is not safe for concurrent use.
type Tracker struct {
	self  string
	disk  disk
	links map[string]*link
	heard map[string]heard

	bottleneck bottleneck

	reason    Reason
	seenSince time.Time     // since when each Judge has seen a fault; zero if the last one saw none
	faultAt   time.Time     // when a fault last counted
	pause     time.Duration // after faultAt
}

// heard is a report with the time of its arrival.
type heard struct {
	Report
	at time.Time
}

// NewTracker returns the Tracker of the node with the ID self.
func NewTracker(self string) *Tracker {
	return &Tracker{self: self, links: make(map[string]*link), heard: make(map[string]heard)}
}

// Synced takes the fastest sync that has ended since the last call, and the age of the oldest one under way. Each
// is zero if there is none. It reports whether the node should make a small sync now. That sync
// tells a slow disk from large writes, and shows the recovery of a disk that has nothing to write.
func (t *Tracker) Synced(fastest, pending time.Duration) (probe bool) {
	t.disk.add(fastest, pending)
	return t.disk[0] >= slowSync
}

// Link notes whether the link to a node works. A link that was never noted is unused, and counts as working.
func (t *Tracker) Link(now time.Time, node string, up bool) {
	if t.links[node] == nil {
		t.links[node] = &link{downSince: now}
	}
	t.links[node].observe(now, up)
}

// Connects notes how many connections the link to a node has had. A new one is a break, because
// a firewall may reset a connection at one end, and the other end then only sees it replaced.
func (t *Tracker) Connects(now time.Time, node string, connects uint64) {
	if t.links[node] == nil || t.links[node].connects != connects {
		t.Link(now, node, false)
		t.links[node].connects = connects
	}
}

// Pinged takes the round trips of the links that Link has noted.
func (t *Tracker) Pinged(now time.Time, p Pings) {
	for node, roundTrip := range p.RoundTrips {
		if l := t.links[node]; l != nil {
			l.queue.add(now, roundTrip)
		}
	}
	for node, wait := range p.Jams {
		if l := t.links[node]; l != nil && !l.queue.floorSince.IsZero() {
			l.queue.jam.add(now, wait-l.queue.floor(), p.Late)
		}
	}
	t.bottleneck.late.add(p.Late)
	if p.Late >= pausedFrom {
		t.bottleneck.pausedAt = now
	}
	if p.Snapshot {
		t.bottleneck.snapshotAt = now
	}
}

// SteppedDown notes that the node has lost the leadership of a shard.
func (t *Tracker) SteppedDown(now time.Time) { t.bottleneck.steppedDownAt = now }

// Congested returns the nodes whose links have long queues or jams. Judge needs their reports, and they need this node's.
func (t *Tracker) Congested(now time.Time) []string { return t.Report(now).AtWorst().congested() }

// Keep forgets the links to all nodes but those that are alive.
func (t *Tracker) Keep(alive func(node string) bool) {
	maps.DeleteFunc(t.links, func(node string, _ *link) bool { return !alive(node) })
}

// Hear takes the report of another node.
func (t *Tracker) Hear(now time.Time, r Report) { t.heard[r.Node] = heard{r, now} }

// Down reports whether the link to a node is down.
func (t *Tracker) Down(node string) bool { return t.links[node] != nil && !t.links[node].up }

// Steady reports whether the link to a node has worked for some seconds.
func (t *Tracker) Steady(now time.Time, node string) bool {
	l := t.links[node]
	return l != nil && l.up && now.Sub(l.upSince) >= steadyAfter
}

// Of returns the reason of another node as far as it is known here.
func (t *Tracker) Of(node string) Reason { return t.heard[node].Reason }

// Compares reports whether the disk is so slow that Judge needs the reports of other voters.
func (t *Tracker) Compares() bool { return t.disk.fastest() >= slowSync }

// Report returns the node's own report. Its reason is that of the last Judge.
func (t *Tracker) Report(now time.Time) Report {
	r := Report{Node: t.self, Reason: t.reason, Sync: t.disk.median(), Faults: make(map[string]Reason), Queues: make(map[string]time.Duration)}
	r.Jams = make(map[string]time.Duration)
	r.Bottleneck = now.Sub(t.bottleneck.lastAt) < forgiveAfter
	for _, node := range slices.Sorted(maps.Keys(t.links)) {
		if t.Down(node) {
			r.Down = append(r.Down, node)
		} else if q := &t.links[node].queue; !q.floorSince.IsZero() {
			r.Queues[node] = q.delay()
		}
		if wait := t.links[node].queue.jam.longest(now); wait > 0 {
			r.Jams[node] = wait
		}
		if t.links[node].queue.jam.isFull(now) {
			r.Full = append(r.Full, node)
		}
		trouble := t.links[node].trouble(now)
		if trouble == Fit {
			continue
		}
		r.Suspects = append(r.Suspects, node)
		if slices.Contains(t.heard[node].Suspects, t.self) {
			r.Faults[node] = trouble
		}
	}
	return r
}

// Judge returns Fit, Recovering, or the fault that impairs the node.
func (t *Tracker) Judge(now time.Time) Reason {
	maps.DeleteFunc(t.heard, func(_ string, h heard) bool { return now.Sub(h.at) > reportLife })
	fault := t.fault(now)
	switch {
	case fault == Fit:
		t.seenSince = time.Time{}
	case t.seenSince.IsZero():
		t.seenSince = now
	}
	switch {
	case fault != Fit && now.Sub(t.seenSince) >= confirmAfter:
		t.Impair(now, fault)
	case now.Sub(t.faultAt) < t.pause:
		t.reason = Recovering
	default:
		t.reason = Fit
	}
	return t.reason
}

// Impair counts a fault that needs no confirmation, such as HungDisk. The node is Recovering afterwards.
func (t *Tracker) Impair(now time.Time, fault Reason) {
	first, longest := firstPause, longestPause
	if fault == NarrowLink {
		first, longest = firstNarrowPause, longestNarrowPause
	}
	if now.Sub(t.faultAt) > forgiveAfter {
		t.pause = first
	} else if t.reason == Fit {
		t.pause = min(2*t.pause, longest)
	}
	t.reason, t.faultAt, t.pause = fault, now, max(t.pause, first)
}

// fault returns the fault that shows now, or Fit. A bad link impairs the end that has more suspects, or both ends.
func (t *Tracker) fault(now time.Time) Reason {
	own := t.Report(now)
	var others []time.Duration
	reports := make(Reports, len(t.heard))
	for node, h := range t.heard {
		reports[node] = h.Report
		if h.Sync > 0 {
			others = append(others, h.Sync)
		}
	}
	if t.bottleneck.deposed(now, own, reports) { // first, because such a link also breaks, and that has a shorter pause
		return NarrowLink
	}
	for _, node := range own.Suspects {
		if fault := own.Faults[node]; fault != Fit && len(own.Suspects) >= len(t.heard[node].Suspects) {
			return fault
		}
	}
	if t.disk.slowerThan(others) {
		return SlowDisk
	}
	if t.bottleneck.narrow(now, own, reports) {
		return NarrowLink
	}
	return Fit
}

// OthersAreWell reports whether another node has said lately that all its links work, and takes clients.
func (t *Tracker) OthersAreWell() bool {
	for _, h := range t.heard {
		if len(h.Faults) == 0 && h.Reason != Drained && h.Reason != Stopping {
			return true
		}
	}
	return false
}

// Isolated reports whether the node has bad links to a majority of the nodes, and none of those is known to fare as badly.
func (t *Tracker) Isolated(now time.Time) bool {
	suspects, lost := t.Report(now).Suspects, 0
	for _, node := range suspects {
		theirs, heard := t.heard[node]
		restarts := t.links[node].trouble(now) == FlappingLink && heard && !slices.Contains(theirs.Suspects, t.self)
		if !restarts && len(theirs.Suspects) < len(suspects) {
			lost++
		}
	}
	return lost > (len(t.links)+1)/2
}
