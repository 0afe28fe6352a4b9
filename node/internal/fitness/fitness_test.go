package fitness

import (
	"slices"
	"testing"
	"time"
)

const (
	ms  = time.Millisecond
	sec = time.Second
)

// world is the state of the disks and links of the nodes a, b and c at some time after the start.
type world struct {
	sync func(node string, at time.Duration) time.Duration // nil: a millisecond
	down func(from, to string, at time.Duration) bool      // nil: never
}

// cluster steps three trackers, each of which hears all reports.
type cluster struct {
	at       time.Duration
	trackers map[string]*Tracker
}

var nodes = []string{"a", "b", "c"}

func newCluster() *cluster {
	return &cluster{trackers: map[string]*Tracker{"a": NewTracker("a"), "b": NewTracker("b"), "c": NewTracker("c")}}
}

func (c *cluster) now() time.Time { return time.Unix(1e9, 0).Add(c.at) }

// step lets an Interval pass, and returns the verdicts.
func (c *cluster) step(w world) (verdicts [3]Reason) {
	c.at += Interval
	for node, t := range c.trackers {
		took := ms
		if w.sync != nil {
			took = w.sync(node, c.at)
		}
		t.Synced(took, 0)
		for _, other := range nodes {
			if other != node {
				t.Link(c.now(), other, w.down == nil || !w.down(node, other, c.at))
			}
		}
	}
	for i, node := range nodes {
		for _, other := range nodes {
			if other != node {
				c.trackers[node].Hear(c.now(), c.trackers[other].Report(c.now()))
			}
		}
		verdicts[i] = c.trackers[node].Judge(c.now())
	}
	return verdicts
}

func disks(a, b, c time.Duration) world {
	return world{sync: func(node string, _ time.Duration) time.Duration {
		return []time.Duration{a, b, c}[slices.Index(nodes, node)]
	}}
}

// links cuts the links named like "ac", in both directions, whenever cut says so.
func links(cut func(at time.Duration) bool, names ...string) world {
	return world{down: func(from, to string, at time.Duration) bool {
		return cut(at) && (slices.Contains(names, from+to) || slices.Contains(names, to+from))
	}}
}

func always(time.Duration) bool             { return true }
func everyTwoSeconds(at time.Duration) bool { return at%(2*sec) == sec }

// TestVerdicts gives a fault seven seconds. A node that should stay fit must be so all the time.
func TestVerdicts(t *testing.T) {
	for _, tc := range []struct {
		name     string
		world    world
		want     [3]Reason
		isolated string
	}{
		{name: "one slow disk", world: disks(300*ms, ms, ms), want: [3]Reason{SlowDisk}},
		{name: "all disks are slow", world: disks(300*ms, 200*ms, 100*ms)},
		{name: "two disks are slow", world: disks(300*ms, 300*ms, ms)},
		{name: "a slower disk that is fast enough", world: disks(15*ms, ms/10, ms/10)},
		{name: "a busy disk with a fast sync now and then", world: world{sync: func(node string, at time.Duration) time.Duration {
			if node == "a" && at%(2*sec) != 0 {
				return 300 * ms
			}
			return ms
		}}},
		{name: "a broken link", world: links(always, "ac"), want: [3]Reason{BrokenLink, Fit, BrokenLink}},
		{name: "a flapping link", world: links(everyTwoSeconds, "ac"), want: [3]Reason{FlappingLink, Fit, FlappingLink}},
		{name: "one short break", world: links(func(at time.Duration) bool { return at > 2*sec && at < 4*sec }, "ac")},
		{name: "all links of one node flap", world: links(everyTwoSeconds, "ac", "bc"), want: [3]Reason{2: FlappingLink}, isolated: "c"},
		{name: "all links flap", world: links(everyTwoSeconds, "ab", "ac", "bc"), want: [3]Reason{FlappingLink, FlappingLink, FlappingLink}},
		{name: "the other nodes restart again and again", world: world{down: func(from, _ string, at time.Duration) bool {
			return from == "c" && everyTwoSeconds(at)
		}}},
		{name: "a node freezes again and again, and does not notice", world: world{down: func(_, to string, at time.Duration) bool {
			return to == "c" && everyTwoSeconds(at)
		}}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster()
			var got [3]Reason
			for c.at < 7*sec {
				got = c.step(tc.world)
				for i := range got {
					if got[i] != Fit && tc.want[i] == Fit {
						t.Fatalf("after %v: %q", c.at, got)
					}
				}
			}
			if got != tc.want {
				t.Errorf("%q, want %q", got, tc.want)
			}
			for node, tracker := range c.trackers {
				if is := tracker.Isolated(c.now()); is != (node == tc.isolated) {
					t.Errorf("%s is isolated: %t", node, is)
				}
			}
		})
	}
}

func TestPauseGrowsWithEachRelapse(t *testing.T) {
	c := newCluster()
	pause := func() time.Duration {
		for range 20 {
			c.step(disks(300*ms, ms, ms))
		}
		mended := c.at
		for c.step(world{})[0] == Recovering && c.at < time.Hour {
			continue
		}
		return c.at - mended
	}
	for _, want := range []time.Duration{10 * sec, 20 * sec, 40 * sec, 80 * sec, 160 * sec, 160 * sec} {
		if got := pause(); got != want {
			t.Errorf("a pause of %v, want %v", got, want)
		}
	}
	c.at += forgiveAfter
	if got := pause(); got != firstPause {
		t.Errorf("a pause of %v after a long time without a fault", got)
	}
}

func TestProbesOfTheDisk(t *testing.T) {
	tracker := NewTracker("a")
	for _, step := range []struct {
		name             string
		fastest, pending time.Duration
		probe            bool
	}{
		{"idle", 0, 0, false},
		{"fast", ms, ms, false},
		{"a sync does not end", 0, 400 * ms, true},
		{"slow", 500 * ms, 0, true},
		{"idle after a slow sync", 0, 0, true},
		{"the probe was fast", ms, 0, false},
		{"idle again", 0, 0, false},
	} {
		if got := tracker.Synced(step.fastest, step.pending); got != step.probe {
			t.Errorf("%s: probe is %t", step.name, got)
		}
	}
}

// The other end may close an old connection just after a long outage. That is no second break, but those after it are.
func TestBreakAtTheEndOfAnOutage(t *testing.T) {
	start := time.Unix(1e9, 0)
	l := link{downSince: start}
	for _, step := range []struct {
		at   time.Duration
		up   bool
		want Reason
	}{
		{0, true, Fit}, {10 * sec, false, Fit}, {12 * sec, false, BrokenLink}, {15 * sec, true, Fit},
		{15100 * ms, false, BrokenLink}, {15200 * ms, true, Fit}, {15300 * ms, false, FlappingLink},
		{15400 * ms, true, FlappingLink}, {30 * sec, true, Fit},
	} {
		l.observe(start.Add(step.at), step.up)
		if got := l.trouble(start.Add(step.at)); got != step.want {
			t.Errorf("at %v: %q, want %q", step.at, got, step.want)
		}
	}
}

// A connection that is replaced counts as a break, and one that was seen to break counts only once.
func TestReplacedConnections(t *testing.T) {
	tracker, now := NewTracker("a"), time.Unix(1e9, 0)
	for i, step := range []struct {
		connects uint64
		up       bool
		suspects int
	}{{1, true, 0}, {1, true, 0}, {1, false, 0}, {2, true, 0}, {2, true, 0}, {3, true, 1}} {
		now = now.Add(sec)
		tracker.Connects(now, "b", step.connects)
		tracker.Link(now, "b", step.up)
		if r := tracker.Report(now); len(r.Suspects) != step.suspects {
			t.Errorf("step %d: %+v", i, r)
		}
	}
}

func TestTakesFrom(t *testing.T) {
	for _, tc := range []struct {
		own, leader Reason
		want        bool
	}{
		{Fit, Fit, true}, {Recovering, Fit, false}, {Recovering, Recovering, false}, {Recovering, SlowDisk, true},
		{BrokenLink, SlowDisk, false}, {BrokenLink, Stopping, true}, {Drained, Stopping, false},
	} {
		if got := tc.own.TakesFrom(tc.leader); got != tc.want {
			t.Errorf("%q takes from %q: %t", tc.own, tc.leader, got)
		}
	}
}

func TestCanElect(t *testing.T) {
	reports := Reports{"a": {Down: []string{"c"}}, "d": {Faults: map[string]Reason{"e": FlappingLink}}}
	for _, tc := range []struct {
		nodes  []string
		voters int
		want   bool
	}{
		{[]string{"a", "b"}, 3, true}, {[]string{"c", "a"}, 3, false}, {[]string{"d", "e"}, 3, false},
		{[]string{"a", "b", "c"}, 5, true}, {[]string{"a", "b"}, 5, false}, {nil, 1, false},
	} {
		if got := reports.CanElect(tc.nodes, tc.voters); got != tc.want {
			t.Errorf("%v of %d voters: %t", tc.nodes, tc.voters, got)
		}
	}
}

func TestMinorityIsIsolated(t *testing.T) {
	for _, tc := range []struct {
		links, broken int
		want          bool
	}{{1, 1, false}, {2, 1, false}, {2, 2, true}, {3, 2, false}, {4, 2, false}, {4, 3, true}} {
		tracker, now := NewTracker("self"), time.Unix(1e9, 0)
		for i := range tc.links {
			tracker.Link(now, "abcd"[i:i+1], i >= tc.broken)
		}
		if got := tracker.Isolated(now.Add(brokenAfter)); got != tc.want {
			t.Errorf("%d of %d links are broken: isolated is %t", tc.broken, tc.links, got)
		}
	}
}

// Links that flap may be up too briefly for a report. Only a report shows that the other end merely restarts.
func TestIsolatedWithoutReports(t *testing.T) {
	tracker, now := NewTracker("a"), time.Unix(1e9, 0)
	for _, up := range []bool{true, false, true, false, true} {
		now = now.Add(sec)
		tracker.Link(now, "b", up)
		tracker.Link(now, "c", up)
	}
	before := tracker.Isolated(now)
	tracker.Hear(now, Report{Node: "b"})
	if !before || tracker.Isolated(now) {
		t.Errorf("isolated before the report: %t, and after it: %t", before, tracker.Isolated(now))
	}
}
