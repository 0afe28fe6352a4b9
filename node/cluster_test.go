package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"millrace/node/internal/health"
	"millrace/node/placement"
)

// TestClusterSettings changes the number of replicas of a running cluster. Flags that ask for another
// number at the next start are ignored with a warning.
func TestClusterSettings(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	c := testConfig(dir)
	c.ShardsGiven, c.ReplicasGiven, c.Locality = true, true, "zone=a"
	var log bytes.Buffer // read after the node has ended
	c.Logger = slog.New(slog.NewTextHandler(&log, nil))
	n := runNode(t, c)
	// A node is ready once it knows the leaders, which is a moment before they answer.
	for deadline := time.Now().Add(startTimeout); !strings.Contains(string(operateDo(n.Node, "cluster show").Str), `"waits_for":""`); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the cluster still waits for something")
		}
	}
	for _, tc := range []struct{ line, want string }{
		{"cluster set replicas 2", "ERR not safe: each shard would have 2 replicas instead of 3"},
		{"cluster set replicas 2 please", `ERR syntax error: unexpected "please"`},
		{"cluster set replicas 9", "ERR 9 replicas is not between 1 and 5"},
		{"cluster set shards 9", `ERR there is no setting "shards" that can change`},
		{"cluster set REPLICAS 2 fewer", `"shards":1,"replicas":2,"nodes":1,"balance":"load","auto_split":"advise","snapshot_rate":67108864,"moves_paused":false,"waits_for":""`},
		{"cluster set auto-split ON", `"auto_split":"on"`},
		{"cluster set snapshot-rate 2MiB", `"snapshot_rate":2097152`},
		{"cluster set snapshot-rate 0MiB", `ERR "0MiB" is not a rate between 1MiB and 10240MiB`},
		{"cluster set snapshot-rate 100", `ERR "100" is not a rate`},
		{"cluster set moves paused", `"moves_paused":true`},
		{"cluster set moves later", `ERR "later" is neither on nor paused`},
		{"cluster set moves true", `"moves_paused":false`},
		{"cluster set moves off", `"moves_paused":true`},
		{"cluster set auto-split no", `"auto_split":"off"`},
		{"cluster set balance false", `"balance":"off"`},
		{"cluster set balance yes", `"balance":"load"`},
		{"cluster set snapshot-rate 4mb", `"snapshot_rate":4194304`},
		{"cluster set snapshot-rate 1.5GiB/s", `"snapshot_rate":1610612736`},
		{"cluster set snapshot-rate 100M", `"snapshot_rate":99614720`},
		{"cluster set snapshot-rate 1T", `ERR "1T" is not a rate`},
		{"upgrade auto true", `"auto_finalize":true`},
		{"upgrade auto no", `"auto_finalize":false`},
		{"history writes last 1m", `"step_seconds":1`},
		{"history writes last 6M", `ERR LAST: "6M" is ambiguous`},
		{"node drain self 6M", `ERR "6M" is ambiguous`},
		{"digest start 1 100k", "ERR value is not an integer"},
		{"cluster set moves on", `"moves_paused":false`},
		{"cluster set auto-split perhaps", `ERR "perhaps" is not off, advise or on`},
		{"cluster set replicas 5", `"replicas":5`},
		{"cluster show", `"replicas":5`},
		{"cluster show", `"waits_for":"5 replicas of each shard need as many active nodes, and the cluster has 1"`},
		{"status", `{"code":"few-replicas","severity":"warning"`},
		{"node list", `"locality":"zone=a"`},
	} {
		if v := operateDo(n.Node, tc.line); !strings.Contains(string(v.Str), tc.want) {
			t.Errorf("%s: %s, want %s", tc.line, v.Str, tc.want)
		}
	}
	if err := n.end(t); err != nil || strings.Contains(log.String(), "is ignored") {
		t.Errorf("%v\n%s", err, log.String())
	}
	log.Reset()
	c.Shards = 7
	if err := runNode(t, c).end(t); err != nil {
		t.Error(err)
	}
	for _, want := range []string{"the setting shards is ignored", "given=7 created_with=1", "the setting replicas is ignored", "given=3 cluster_has=5"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("want %s in the log:\n%s", want, log.String())
		}
	}
}

// TestClusterShowAfterSplit shows that the heirs of a split shard are looked at, although their IDs leave a gap.
func TestClusterShowAfterSplit(t *testing.T) {
	n := runNode(t, testConfig(filepath.Join(t.TempDir(), "data")))
	defer n.end(t)
	deadline := time.Now().Add(startTimeout)
	until := func(line, want string) {
		t.Helper()
		for {
			v := operateDo(n.Node, line)
			if strings.Contains(string(v.Str), want) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s: %s, want %s", line, v.Str, want)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	until("shard split 1", `"first_slot":`) // once the shard has had a leader
	until("cluster show", `"shards":2,"replicas":3,"nodes":1,"balance":"load","auto_split":"advise","snapshot_rate":67108864,"moves_paused":false,"waits_for":""`)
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
		m := &placement.Map{Settings: settings, Shards: []placement.Shard{{ID: 1, Replicas: []string{"a", "b", "c"}}}}
		for i, id := range m.Shards[0].Replicas {
			m.Nodes = append(m.Nodes, placement.Node{ID: id, State: placement.Active, Locality: fmt.Sprint("zone=", i+1)})
		}
		st := placement.ShardStatus{Leader: "a"}
		for _, id := range m.Shards[0].Replicas {
			st.Servers = append(st.Servers, placement.Server{ID: id, Voter: true, Answered: true, Applied: 1})
		}
		c.change(&m.Shards[0], &st)
		if got := health.ShardWaits(m, 1, &st); got != c.want {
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
	return n.members.Table().Map().Settings
}
