package health

import (
	"strings"
	"testing"

	"millrace/admin"
	"millrace/internal/protocol/call"
	"millrace/node/placement"
)

// TestReplicaHealthy shows that only a voter may not be far behind, because a voter must be
// able to stand in for another one.
func TestReplicaHealthy(t *testing.T) {
	for _, tc := range []struct {
		r    admin.ReplicaStatus
		want bool
	}{
		{admin.ReplicaStatus{Voter: true, Reached: true}, true},
		{admin.ReplicaStatus{Voter: true, Reached: true, Lag: admin.HealthyLag}, true},
		{admin.ReplicaStatus{Voter: true, Reached: true, Lag: admin.HealthyLag + 1}, false},
		{admin.ReplicaStatus{Reached: true, Lag: admin.HealthyLag + 1}, true}, // a non-voter that is catching up
		{admin.ReplicaStatus{Voter: true}, false},
		{admin.ReplicaStatus{}, false},
	} {
		if got := tc.r.Healthy(); got != tc.want {
			t.Errorf("%+v: %t, not %t", tc.r, got, tc.want)
		}
	}
}

// TestSurvives shows for which nodes a shard has a majority of healthy voters without them.
func TestSurvives(t *testing.T) {
	voter := func(node string, reached bool) admin.ReplicaStatus {
		return admin.ReplicaStatus{Node: node, Voter: true, Reached: reached}
	}
	for _, tc := range []struct {
		name     string
		replicas []admin.ReplicaStatus
		want     bool
	}{
		{"three healthy", []admin.ReplicaStatus{voter("a", true), voter("b", true), voter("c", true)}, true},
		{"another is down", []admin.ReplicaStatus{voter("a", true), voter("b", true), voter("c", false)}, false},
		{"it is down itself", []admin.ReplicaStatus{voter("a", false), voter("b", true), voter("c", true)}, true},
		{"the only one", []admin.ReplicaStatus{voter("a", true)}, false},
		{"of two", []admin.ReplicaStatus{voter("a", true), voter("b", true)}, false},
		{"a follower does not count", []admin.ReplicaStatus{voter("a", true), voter("b", true), {Node: "c", Reached: true}}, false},
		{"no leader", nil, false},
	} {
		if got := (&admin.ShardStatus{Replicas: tc.replicas}).Survives("a"); got != tc.want {
			t.Errorf("%s: %t, not %t", tc.name, got, tc.want)
		}
	}
}

// TestUnled shows that shards without a leader are one problem, which names the missing nodes.
func TestUnled(t *testing.T) {
	led, dead := admin.ShardStatus{ID: 1, Leader: "a"}, admin.NodeStatus{ID: "bbbbbbbbbb", PeerAddr: "b:7947"}
	alive := admin.NodeStatus{ID: "a", Alive: true}
	many := make([]admin.ShardStatus, 9)
	for i := range many {
		many[i].ID = uint32(i + 1)
	}
	for _, tc := range []struct {
		st   admin.Status
		want string
	}{
		{admin.Status{Shards: []admin.ShardStatus{led}, Nodes: []admin.NodeStatus{alive, dead}}, ""},
		{admin.Status{Shards: []admin.ShardStatus{{}, led, {ID: 2}}, Nodes: []admin.NodeStatus{alive, dead}}, "no leader answers for the cluster map, shard 2: this node reaches 1 of 2 nodes, and not bbbbbbbb (b:7947)"},
		{admin.Status{Shards: []admin.ShardStatus{{}, {ID: 1}}, Nodes: []admin.NodeStatus{alive}}, "no leader answers for all shards and the cluster map, although this node reaches all 1 nodes: an election may be under way"},
		{admin.Status{Shards: []admin.ShardStatus{{}}, Nodes: []admin.NodeStatus{alive, {ID: "c", PeerAddr: "c:7947", Alive: true}}}, "no leader answers for all shards and the cluster map: this node reaches 1 of 2 nodes, and not c (c:7947)"},
		{admin.Status{Shards: append(many, led), Nodes: []admin.NodeStatus{alive, dead, dead, dead, dead, dead, dead}}, "no leader answers for 9 of 10 shards: this node reaches 1 of 7 nodes, and not bbbbbbbb (b:7947), bbbbbbbb (b:7947), bbbbbbbb (b:7947), bbbbbbbb (b:7947), bbbbbbbb (b:7947) and 1 others"},
	} {
		if got := unled(&tc.st, func(id string) bool { return id == "a" }); got != tc.want {
			t.Errorf("%s\nwant %s", got, tc.want)
		}
	}
}

// TestLoadProblems shows what status says of shards that are too busy or too large.
func TestLoadProblems(t *testing.T) {
	half := call.Middle{Slot: 8192, Least: 0.4}
	busy := call.Load{Seconds: 300, Busy: 0.7, Middle: half}
	hot := call.Load{Seconds: 300, Calls: 41_000, HotSlot: 4711, HotShare: 0.83, Middle: call.Middle{Slot: 64, Least: 0.1}}
	for _, tc := range []struct {
		auto placement.AutoSplit
		seen placement.ShardStatus
		want string
	}{
		{placement.SplitAdvise, placement.ShardStatus{}, ""},
		{placement.SplitAdvise, placement.ShardStatus{Load: busy}, "shard 1 keeps its leader busy for 70 % of the time; millrace shard split 1 --at 8192 divides it while clients use it"},
		{placement.SplitOn, placement.ShardStatus{Load: busy}, "shard 1 keeps its leader busy for 70 % of the time; it will be split, unless the cluster has 8 shards for each node"},
		{placement.SplitOff, placement.ShardStatus{Load: busy}, ""},
		{placement.SplitOff, placement.ShardStatus{Load: hot}, "shard 1: slot 4711 has 83 % of 41,000 calls/s: one stream or one {tag}; millrace hotkeys names the busiest keys; use several streams or a partitioned one, or move queues to other databases"},
		{placement.SplitAdvise, placement.ShardStatus{Bytes: 40 << 30, Middle: half}, "shard 1 has 40 GiB, which a new replica has to copy; millrace shard split 1 --at 8192 divides it while clients use it"},
		{placement.SplitAdvise, placement.ShardStatus{Bytes: 40 << 30}, "shard 1 has 40 GiB, most of them in few slots; trim the largest streams, or use several or partitioned ones"},
	} {
		m := &placement.Map{Settings: placement.Settings{AutoSplit: tc.auto}, Shards: []placement.Shard{{ID: 1, Last: 16383, Founded: true}}}
		s := admin.ShardStatus{ID: 1, Bytes: tc.seen.Bytes, Load: tc.seen.Load, Middle: tc.seen.Middle}
		var got admin.Problems
		loadProblems(&s, m, &got)
		text := ""
		for _, p := range got {
			text += p.String()
		}
		if text != tc.want || !got.Healthy() {
			t.Errorf("%+v: %s, want %s", tc.seen, text, tc.want)
		}
	}
}

func TestIntentProblems(t *testing.T) {
	for ageMS, want := range map[int64]string{0: "", 29_999: "", 30_000: "shard 1 has 2 open intents, the oldest for 30s"} {
		var problems admin.Problems
		intentProblems(&admin.ShardStatus{ID: 1, OpenIntents: 2, OldestIntentMS: ageMS}, &problems)
		got := ""
		for _, p := range problems {
			got += p.Text
		}
		if got != want {
			t.Errorf("after %d ms: %q, want %q", ageMS, got, want)
		}
	}
}

func TestTimeProblems(t *testing.T) {
	for _, tc := range []struct {
		name    string
		aheadMS []int64 // by shard, beginning with the meta group
		want    string
	}{
		{"two leaders with wrong clocks", []int64{0, 4000, 0}, ""},
		{"the clocks have nearly caught up", []int64{0, 9999, 9999}, ""},
		{"only the meta group", []int64{60_000, 0, 0}, ""},
		{"one shard", []int64{0, 0, 10_000}, "the time of shard 2 is 10s ahead"},
		{"two shards", []int64{0, 3_600_000, 60_000}, "the time of 2 shards is up to 1h0m0s ahead"},
	} {
		var shards []admin.ShardStatus
		for id, ms := range tc.aheadMS {
			shards = append(shards, admin.ShardStatus{ID: uint32(id), AheadMS: ms})
		}
		var got admin.Problems
		timeProblems(shards, &got)
		if tc.want == "" && len(got) == 0 {
			continue
		}
		if tc.want == "" || len(got) != 1 || got[0].Severity != admin.Critical || !strings.HasPrefix(got[0].Text, tc.want) || !strings.Contains(got[0].Remedy, "cluster reset-time") {
			t.Errorf("%s: %v, want %q", tc.name, got, tc.want)
		}
	}
}
