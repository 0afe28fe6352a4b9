package placement

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
)

// newRegionWorld returns a world with the nodes a, b, c and so on in the given regions, and three replicas of each shard.
func newRegionWorld(t *testing.T, shards int, regions ...string) *world {
	t.Helper()
	w := newWorld(t, shards, 3, len(regions), "a")
	w.zones = map[string]string{}
	for i, r := range regions {
		n := string(rune('a' + i))
		w.zones[n] = "region=" + r + ",zone=" + n
		if err := w.join(n); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

func (w *world) mustPropose(t *testing.T, argv ...string) {
	t.Helper()
	if err := w.Propose(t.Context(), argv); err != nil {
		t.Fatalf("%v: %v", argv, err)
	}
}

// wantLeads lets two minutes pass. Then the nodes must lead as many shards as want says, such as "a3 b3", and go on doing so.
func (w *world) wantLeads(t *testing.T, when, want string) {
	t.Helper()
	w.pass(2 * time.Minute)
	w.transfers()
	version := w.Map().Version
	w.pass(5 * time.Minute)
	if late := w.transfers(); len(late) > 0 || w.Map().Version != version {
		t.Errorf("%s: %d late transfers and %d late changes of the map", when, len(late), w.Map().Version-version)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	leads := map[string]int{}
	for _, s := range w.Map().Shards {
		leads[name(w.shards[s.ID].leader)]++
	}
	var got []string
	for n, count := range leads {
		got = append(got, fmt.Sprint(n, count))
	}
	slices.Sort(got)
	if strings.Join(got, " ") != want || len(w.wrong) > 0 {
		t.Fatalf("%s: nodes lead %v, want %s; %v\n%s", when, got, want, w.wrong, w.Map())
	}
}

func TestSetLeaderLocality(t *testing.T) {
	w := newRegionWorld(t, 1, "eu", "us", "ap")
	w.mustPropose(t, "NODE.STATE", id("c"), "leaving")
	plain := w.Map().Append(nil)
	for _, c := range []struct{ value, want string }{
		{"OFF", "same"},
		{"", "ERR leader-locality needs a place like region=eu, or off"},
		{"eu", `ERR "eu" is not a place like zone=a`},
		{"region=eu,", `ERR "" is not a place`},
		{"zone=" + strings.Repeat("a", 300), "ERR the locality has 305 bytes"},
		{"region=EU", `ERR no active node is in "region=EU"`},
		{"region=ap", "ERR no active node"},
		{"region=eu,zone=b", "ERR no active node"},
		{"zone=b", "changed"},
		{"region=eu", "changed"},
		{"region=eu", "same"},
		{"off", "changed"},
	} {
		before := w.Map()
		v, err := w.meta.apply("SETTINGS.SET", "leader-locality", c.value, "0")
		got := map[bool]string{true: "same", false: "changed"}[w.Map() == before]
		if v.IsErr() && got == "same" {
			got = string(v.Str)
		}
		if err != nil || !strings.HasPrefix(got, c.want) {
			t.Errorf("%.40q: %s, %v; want %s", c.value, got, err, c.want)
		}
	}
	after := w.Map().Clone()
	after.Version -= 3
	if !bytes.Equal(after.Append(nil), plain) {
		t.Error("a setting that was taken back leaves bytes in the map")
	}
}

func TestLeaderLocalityNeedsLevelFour(t *testing.T) {
	m := newRegionWorld(t, 1, "eu").Map().Clone()
	withHome := func(home string) []byte { return wire.AppendBytes(m.appendTier(m.Append(nil)), home) }
	if _, err := DecodeMap(withHome("region=eu")); err != nil {
		t.Error(err)
	}
	if _, err := DecodeMap(withHome("")); err == nil {
		t.Error("a map has two encodings")
	}
	m.Level = level.Three
	if _, err := DecodeMap(withHome("region=eu")); err == nil {
		t.Error("a map of level 3 has the setting")
	}
	if _, err := setLeaderLocality(m, "region=eu"); err == nil || !strings.Contains(err.Error(), "needs feature level 4") {
		t.Errorf("at level 3: %v", err)
	}
}

// TestLeadersStayHome has two of three nodes in the leader-locality, and takes them away in each way.
func TestLeadersStayHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRegionWorld(t, 6, "us", "eu", "eu")
		_, stop := start(w, nil)
		defer stop()
		w.wantLeads(t, "at first", "a2 b2 c2")
		w.mustPropose(t, "SETTINGS.SET", "leader-locality", "region=eu", "0")
		w.wantLeads(t, "with the setting", "b3 c3")

		w.setAlive(id("b"), false)
		w.wantLeads(t, "b is down", "c6")
		w.setAlive(id("b"), true)
		w.wantLeads(t, "b is back", "b3 c3")

		w.mu.Lock()
		w.stops[id("c")] = true
		w.mu.Unlock()
		w.wantLeads(t, "c takes no leadership", "b6")
		w.mustPropose(t, "NODE.DRAIN", id("b"), "1")
		w.wantLeads(t, "nor does b", "a6")
		w.setAlive(id("c"), true)
		w.wantLeads(t, "only b is drained", "c6")
		w.mustPropose(t, "NODE.DRAIN", id("b"), "0")
		w.wantLeads(t, "none is drained", "b3 c3")

		w.mustPropose(t, "SETTINGS.SET", "leader-locality", "off", "0")
		w.wantLeads(t, "without the setting", "a2 b2 c2")
	})
}

// TestLeaderLocalityAndOtherRules shows that the setting goes before a pin, load and balance off.
func TestLeaderLocalityAndOtherRules(t *testing.T) {
	for _, balance := range balances {
		synctest.Test(t, func(t *testing.T) {
			w := newRegionWorld(t, 6, "eu", "us", "ap")
			_, stop := start(w, nil)
			defer stop()
			w.wantLeads(t, "at first", "a2 b2 c2")
			w.mu.Lock()
			for _, s := range w.shards {
				s.busy = 0.2
			}
			w.mu.Unlock()
			w.mustPropose(t, "SHARD.PIN", "2", fmt.Sprint(w.Map().Shard(2).Version), "1")
			w.mustPropose(t, "SETTINGS.SET", "balance", balance, "0")
			w.mustPropose(t, "SETTINGS.SET", "leader-locality", "region=eu", "0")
			w.wantLeads(t, "shard 2 is pinned", "a6")
			w.mustPropose(t, "NODE.DRAIN", id("a"), "1")
			w.wantLeads(t, "a is drained", "b3 c3")
			w.mustPropose(t, "NODE.DRAIN", id("a"), "0")
			w.wantLeads(t, "a is back", "a6")
		})
	}
}

// TestUnsteadyHomeGetsNoLeaders has the only node at home fail every few seconds.
func TestUnsteadyHomeGetsNoLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRegionWorld(t, 3, "us", "ap", "eu")
		_, stop := start(w, nil)
		defer stop()
		w.mustPropose(t, "SETTINGS.SET", "leader-locality", "region=eu", "0")
		w.wantLeads(t, "at first", "c3")
		version := w.Map().Version
		for range 50 {
			w.setAlive(id("c"), false)
			w.pass(6 * time.Second)
			w.setAlive(id("c"), true)
			w.pass(PreferredSteady)
		}
		if moved := w.transfers(); len(moved) > 0 || w.Map().Version != version {
			t.Errorf("%d transfers and %d changes of the map", len(moved), w.Map().Version-version)
		}
		w.wantLeads(t, "when it is steady", "c3")
	})
}

// TestLastReplicaStaysHome adds a fourth region. Its node gets replicas, but none from the leaders' region.
func TestLastReplicaStaysHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRegionWorld(t, 6, "eu", "us", "ap")
		_, stop := start(w, nil)
		defer stop()
		w.mustPropose(t, "SETTINGS.SET", "leader-locality", "region=eu", "0")
		w.wantLeads(t, "at first", "a6")
		w.zones["d"] = "region=sa"
		if err := w.join("d"); err != nil {
			t.Fatal(err)
		}
		w.pass(10 * time.Minute)
		w.wantLeads(t, "with a fourth region", "a6")
		if n := w.replicasOf("d"); n != 4 {
			t.Errorf("the new node has %d replicas", n)
		}
	})
}

// TestMovesSpareTheLastReplicaAtHome has a shard on a and b in one region, and on c. Only a is at home, and d is free.
func TestMovesSpareTheLastReplicaAtHome(t *testing.T) {
	m := &Map{Shards: []Shard{{ID: 1, Replicas: []string{"a", "b", "c"}}}}
	m.Settings.LeaderLocality = "zone=a"
	st := ShardStatus{Leader: "a", Bytes: 1 << 30}
	w := Observed{Alive: map[string]bool{"d": true}, Disks: map[string]Disk{"a": {Total: 100 << 30, Used: 99 << 30}, "d": {Total: 100 << 30}}}
	for i, region := range []string{"eu", "eu", "us", "ap"} {
		n := string(rune('a' + i))
		m.Nodes = append(m.Nodes, Node{ID: n, State: Active, Locality: "region=" + region + ",zone=" + n})
		st.Servers = append(st.Servers, Server{ID: n, Voter: true, Answered: true, Applied: 1})
	}
	w.Shards = map[uint32]ShardView{1: {Status: st}}
	p := planner{m: m, w: w, nodes: m.Active()}
	if moves := p.spread(); len(moves) != 1 || moves[0].from != "b" {
		t.Errorf("to spread: %v", moves)
	}
	if moves := p.relieveDisk(); moves != nil {
		t.Errorf("for the full disk of a: %v", moves)
	}
}
