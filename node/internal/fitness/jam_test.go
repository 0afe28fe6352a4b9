package fitness

import (
	"slices"
	"testing"
	"time"
)

// TestDeposedByNarrowLink lets pings wait for two seconds only, in which node a may lose a leadership.
func TestDeposedByNarrowLink(t *testing.T) {
	briefly := func(w waits) waits { return while(func(at time.Duration) bool { return at <= 2*sec }, w) }
	jamA := briefly(behind("a", 1500*ms))
	for _, tc := range []struct {
		name string
		network
		lostAt time.Duration // 0: never
		paused bool          // node a, until then
		want   string
	}{
		{name: "a narrow link", nodes: "abc", wait: jamA, moving: "abc", lostAt: 2 * sec, want: "a"},
		{name: "only the others get bytes", nodes: "abc", wait: jamA, moving: "bc", lostAt: 2 * sec, want: "a"},
		{name: "only the node gets bytes", nodes: "abc", wait: jamA, moving: "a", lostAt: 2 * sec, want: "a"},
		{name: "five nodes far apart", nodes: "abcde", distance: 150 * ms, wait: jamA, moving: "abcde", lostAt: 2 * sec, want: "a"},
		{name: "a burst that ends no leadership", nodes: "abc", wait: jamA, moving: "abc"},
		{name: "a loss long after it", nodes: "abc", wait: jamA, moving: "abc", lostAt: 2*sec + jamLife + reportLife},
		{name: "a cut, or a node that is killed", nodes: "abc", wait: jamA, lostAt: 2 * sec},
		{name: "a pause", nodes: "abc", wait: jamA, moving: "abc", lostAt: 2 * sec, paused: true},
		{name: "a busy processor", nodes: "abc", wait: jamA, moving: "abc", late: 200 * ms, lostAt: 2 * sec},
		{name: "a snapshot", nodes: "abc", wait: jamA, moving: "abc", snapshot: 2 * sec, lostAt: 2 * sec},
		{name: "overload everywhere", nodes: "abc", wait: briefly(behind("abc", 1500*ms)), moving: "abc", lostAt: 2 * sec},
		{name: "the narrow link of another node", nodes: "abc", wait: briefly(behind("b", 1500*ms)), moving: "abc", lostAt: 2 * sec},
		{name: "a great distance", nodes: "abc", distance: 300 * ms, wait: briefly(behind("a", 30*ms)), moving: "abc", lostAt: 2 * sec},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for tc.at < time.Minute {
				got := tc.step()
				a, now := tc.trackers["a"], time.Unix(1e9, 0).Add(tc.at)
				if tc.lostAt > 0 && tc.at == tc.lostAt {
					a.SteppedDown(now)
					if tc.paused {
						a.Pinged(now, Pings{Late: sec})
					}
				}
				due := tc.at == tc.lostAt+2*sec
				if got != tc.want && (got != "" || due) {
					t.Fatalf("after %v, the links of %q are narrow, want %q", tc.at, got, tc.want)
				}
			}
			if pauses := tc.trackers["a"].reason == Recovering; pauses != (tc.want != "") {
				t.Errorf("after a minute, node a is %q", tc.trackers["a"].reason)
			}
		})
	}
}

func TestFullLink(t *testing.T) {
	for _, tc := range []struct {
		name            string
		jam, late, then time.Duration
		want            bool
	}{
		{name: "a ping waits at the second look", jam: 2*Interval - 20*ms, late: 5 * ms, want: true},
		{name: "the next ping is under way", jam: 1500 * ms, then: 2500 * ms, want: true},
		{name: "the link has drained", jam: 1500 * ms, then: fullLife},
		{name: "a burst", jam: 600 * ms},
		{name: "a pause", jam: 3 * sec, late: 2600 * ms},
	} {
		a, now := NewTracker("a"), time.Unix(1e9, 0)
		a.Link(now, "b", true)
		a.Pinged(now, Pings{RoundTrips: map[string]time.Duration{"b": ms}})
		a.Pinged(now, Pings{Jams: map[string]time.Duration{"b": tc.jam}, Late: tc.late})
		if full := a.Report(now.Add(tc.then)).Full; slices.Contains(full, "b") != tc.want {
			t.Errorf("%s: the full links are %q", tc.name, full)
		}
	}
}
