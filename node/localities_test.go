package node

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/node/placement"
)

// zonedMap returns a map with the nodes a, b, c and so on, in the given zones. Shard 1 is on the first three.
func zonedMap(zones string) *placement.Map {
	m := &placement.Map{Settings: placement.Settings{Replicas: 3}, Shards: []placement.Shard{{ID: 1, Replicas: []string{"a", "b", "c"}}}}
	for i, z := range zones {
		m.Nodes = append(m.Nodes, placement.Node{ID: string(rune('a' + i)), Locality: "zone=" + string(z), State: placement.Active, Joined: uint64(i + 1)})
	}
	return m
}

func TestCrowdProblems(t *testing.T) {
	voters := []admin.ReplicaStatus{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}, {Node: "d"}}
	for _, c := range []struct {
		zones string
		shard uint32
		want  string
	}{
		{"1231", 1, ""},
		{"1122", 1, ""},
		{"1112", 1, "notice: shard 1 has replicas in one place"},
		{"1123", 1, "notice: shard 1 has a majority of its voters in zone=1,"},
		{"1112", placement.MetaShard, ""},
		{"1123", placement.MetaShard, "notice: the cluster map has a majority of its voters in zone=1,"},
	} {
		var problems admin.Problems
		crowdProblems(&admin.ShardStatus{ID: c.shard, Replicas: voters}, zonedMap(c.zones), &problems)
		got := ""
		for _, p := range problems {
			got += fmt.Sprintf("%s: %s", p.Severity, p.Text)
		}
		if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("zones %s, shard %d: %q, want %q", c.zones, c.shard, got, c.want)
		}
	}
}

func TestWaitsForLeaderLocality(t *testing.T) {
	settings := settingsWithLeaderLocality(t)
	for _, c := range []struct {
		what   string
		change func(*placement.Shard, *placement.ShardStatus)
		want   string
	}{
		{"led from elsewhere", func(*placement.Shard, *placement.ShardStatus) {}, "is led by node a, and is to be led in zone=2"},
		{"led at home", func(_ *placement.Shard, st *placement.ShardStatus) { st.Leader = "b" }, ""},
		{"pinned", func(s *placement.Shard, _ *placement.ShardStatus) { s.Pinned = true }, "is led by node a, and is to be led in zone=2"},
		{"home is down", func(_ *placement.Shard, st *placement.ShardStatus) { st.Servers[1].Answered = false }, ""},
		{"home is drained", func(_ *placement.Shard, st *placement.ShardStatus) { st.Servers[1].Draining = true }, ""},
	} {
		m := zonedMap("123")
		m.Settings = settings
		st := placement.ShardStatus{Leader: "a"}
		for _, id := range m.Shards[0].Replicas {
			st.Servers = append(st.Servers, placement.Server{ID: id, Voter: true, Answered: true, Applied: 1})
		}
		c.change(&m.Shards[0], &st)
		if got := shardWaits(m, 1, &st); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

// settingsWithLeaderLocality returns the settings of a cluster with a node in zone=2 after cluster set leader-locality zone=2.
func settingsWithLeaderLocality(t *testing.T) placement.Settings {
	t.Helper()
	c := testConfig(filepath.Join(t.TempDir(), "data"))
	c.Locality = "zone=2"
	n := runNode(t, c)
	for _, tc := range []struct{ line, want string }{
		{"cluster set leader-locality zone=3", `ERR no active node is in "zone=3"`},
		{"cluster set leader-locality zone=2", `"leader_locality":"zone=2"`},
		{"cluster show", `"leader_locality":"zone=2"`},
	} {
		if v := operateDo(n.Node, tc.line); !strings.Contains(string(v.Str), tc.want) {
			t.Fatalf("%s: %s, want %s", tc.line, v.Str, tc.want)
		}
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
	return n.members.maps.Table().Map().Settings
}
