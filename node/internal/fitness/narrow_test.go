package fitness

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// network has nodes that are named by letters. Its functions give the state at a time after ten quiet seconds.
type network struct {
	nodes    string
	distance time.Duration                                     // the round trip of an idle link
	wait     func(link string, at time.Duration) time.Duration // on top of that; the link is named like "ac"
	late     time.Duration                                     // of node a
	snapshot time.Duration                                     // how long node a sends one
	old      string                                            // the nodes of version 1.1
	moving   string                                            // the nodes that get other bytes while their pings wait

	at       time.Duration
	trackers map[string]*Tracker
}

// step lets an Interval pass, and returns the nodes whose link is narrow.
func (n *network) step() (narrow string) {
	names := strings.Split(n.nodes, "")
	if n.trackers == nil {
		n.at, n.trackers = -10*sec, make(map[string]*Tracker)
		for _, node := range names {
			n.trackers[node] = NewTracker(node)
		}
	}
	n.at += Interval
	now := time.Unix(1e9, 0).Add(n.at)
	for node, t := range n.trackers {
		p := Pings{RoundTrips: make(map[string]time.Duration), Jams: make(map[string]time.Duration)}
		if node == "a" {
			p.Late, p.Snapshot = n.late, n.at > 0 && n.at < n.snapshot
		}
		for other := range strings.SplitSeq(strings.Replace(n.nodes, node, "", 1), "") {
			t.Link(now, other, true)
			p.RoundTrips[other] = n.distance + ms
			if n.at > 0 {
				p.RoundTrips[other] += n.wait(min(node, other)+max(node, other), n.at)
			}
			if strings.Contains(n.moving, node) {
				p.Jams[other] = p.RoundTrips[other]
			}
		}
		if !strings.Contains(n.old, node) {
			t.Pinged(now, p)
		}
	}
	for _, node := range names {
		t := n.trackers[node]
		for _, other := range t.Congested(now) {
			n.trackers[other].Hear(now, t.Report(now))
			t.Hear(now, n.trackers[other].Report(now))
		}
		if t.Judge(now) == NarrowLink {
			narrow += node
		}
	}
	return narrow
}

type waits = func(link string, at time.Duration) time.Duration

// behind lets the pings on all links of some nodes wait for d.
func behind(nodes string, d time.Duration) waits {
	return func(link string, _ time.Duration) time.Duration {
		if strings.ContainsAny(link, nodes) {
			return d
		}
		return 0
	}
}

// swinging lets the pings on all links of some nodes wait for so many milliseconds, each for a second in turn.
func swinging(nodes string, waitsMS ...int) waits {
	return func(link string, at time.Duration) time.Duration {
		return behind(nodes, time.Duration(waitsMS[int(at/sec)%len(waitsMS)])*ms)(link, at)
	}
}

// on gives the waits of single links.
func on(links map[string]time.Duration) waits {
	return func(link string, _ time.Duration) time.Duration { return links[link] }
}

// while applies w at the times that when allows.
func while(when func(at time.Duration) bool, w waits) waits {
	return func(link string, at time.Duration) time.Duration {
		if when(at) {
			return w(link, at)
		}
		return 0
	}
}

// TestNarrowLinks gives a fault ten seconds, unless the case says otherwise. A node that should stay fit must be so all the time.
func TestNarrowLinks(t *testing.T) {
	const long = 400 * ms
	narrowA := behind("a", long)
	for _, tc := range []struct {
		name string
		network
		lasts time.Duration
		want  string
	}{
		{name: "one narrow link", nodes: "abc", wait: narrowA, want: "a"},
		{name: "between regions", nodes: "abc", distance: 150 * ms, wait: narrowA, want: "a"},
		{name: "whose queue is empty now and then", nodes: "abc", wait: while(func(at time.Duration) bool { return at%(5*sec) >= sec }, narrowA), want: "a"},
		{name: "whose queue swings", nodes: "abc", wait: swinging("a", 114, 477, 123, 73, 120, 326, 276, 84), want: "a"},
		{name: "five nodes", nodes: "abcde", wait: narrowA, want: "a"},
		{name: "two of five", nodes: "abcde", wait: behind("ab", long), want: "ab"},
		{name: "only the links to its followers fill", nodes: "abcde", wait: on(map[string]time.Duration{"ab": long, "ac": long}), want: "a"},
		{name: "a good node between two narrow ones", nodes: "abcde", wait: on(map[string]time.Duration{"ab": long, "ac": long, "be": long, "cd": long})},
		{name: "a single congested link", nodes: "abc", wait: on(map[string]time.Duration{"ab": long})},
		{name: "two nodes", nodes: "ab", wait: narrowA},
		{name: "a great distance", nodes: "abc", distance: 300 * ms, wait: behind("a", 30*ms)},
		{name: "a new route through another region", nodes: "abc", wait: swinging("a", 150, 185, 120, 160, 140, 175)},
		{name: "bursts", nodes: "abc", wait: while(func(at time.Duration) bool { return at%(4*sec) < 2*sec }, narrowA), lasts: time.Minute},
		{name: "overload everywhere", nodes: "abc", wait: behind("abc", long)},
		{name: "a little less of it between the others", nodes: "abc", wait: on(map[string]time.Duration{"ab": long, "ac": long, "bc": 150 * ms})},
		{name: "a busy processor", nodes: "abc", wait: narrowA, late: 100 * ms},
		{name: "a snapshot", nodes: "abc", wait: while(func(at time.Duration) bool { return at < 62*sec }, narrowA), snapshot: time.Minute, lasts: 2 * time.Minute},
		{name: "snapshots without end", nodes: "abc", wait: narrowA, snapshot: time.Hour, lasts: snapshotGrace + 10*sec, want: "a"},
		{name: "one other node of version 1.1", nodes: "abc", wait: narrowA, old: "b", want: "a"},
		{name: "overload beside two of them", nodes: "abc", wait: behind("abc", long), old: "bc"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := ""
			for tc.at < max(tc.lasts, 10*sec) {
				if got = tc.step(); strings.Trim(got, tc.want) != "" {
					t.Fatalf("after %v, the links of %q are narrow", tc.at, got)
				}
			}
			if got != tc.want {
				t.Errorf("the links of %q are narrow, want %q", got, tc.want)
			}
		})
	}
}

// leaders returns the leaders of a shard within a time. Its load fills the link of the leader, if that is one of narrow. Node a is preferred.
func leaders(narrow string, within time.Duration) (all []string, since []time.Duration) {
	leader := "a"
	n := network{nodes: "abc", wait: func(link string, _ time.Duration) time.Duration {
		if strings.Contains(narrow, leader) && strings.Contains(link, leader) {
			return 400 * ms
		}
		return 0
	}}
	for n.at < within {
		n.step()
		grade := func(node string) Grade { return n.trackers[node].reason.Grade() }
		best := slices.MinFunc(nodes, func(a, b string) int { return int(grade(a) - grade(b)) })
		if best != leader && (grade(best) < grade(leader) || best == "a" && grade(best) == Good) {
			leader, all, since = best, append(all, best), append(since, n.at)
		}
	}
	return all, since
}

// A narrow link looks good once it is idle. Only a new attempt can tell, and those become rare.
func TestNarrowLinkLeadsRarely(t *testing.T) {
	all, since := leaders("a", 25*time.Minute)
	if got := strings.Join(all, ""); got != "bababababab" {
		t.Fatalf("the leaders are %q", got)
	}
	for i, want := range []int{1, 2, 4, 8, 8} {
		if away := since[2*i+1] - since[2*i]; int(away.Minutes()) != want {
			t.Errorf("it stays away for %v, want %d minutes", away, want)
		}
	}
}

func TestLeadershipRestsIfAllLinksAreNarrow(t *testing.T) {
	if all, _ := leaders("abc", forgiveAfter); strings.Join(all, "") != "bca" {
		t.Errorf("the leaders are %q", all)
	}
}

func TestLongerRouteBecomesDistance(t *testing.T) {
	n := network{nodes: "abc", wait: behind("a", 300*ms)}
	for n.at < 2*floorLife {
		n.step()
	}
	if got := n.step(); got != "" {
		t.Errorf("the link of %q is still narrow", got)
	}
}
