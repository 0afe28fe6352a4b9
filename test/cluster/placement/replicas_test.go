package placement

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestReplicas changes the number of replicas of a running cluster from 1 to 3 to 5 and back, while its
// nodes grow from one to five and clients write. Nothing is lost, also when the first node dies as soon
// as there are three copies. `make rehearse` runs it with data.
func TestReplicas(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Expect: 1, Shards: 2, Args: []string{"--replicas", "1"}})
	founder := c.Nodes[0]
	set := func(n *cluster.Node, want int, replicas int, flags ...string) {
		t.Helper()
		args := append([]string{"cluster", "set", "replicas", fmt.Sprint(replicas), "--wait", "--addr", n.Addr.Client}, flags...)
		if code, out, err := c.Run(args...); code != want || err != nil {
			t.Fatalf("%v: exit code %d, want %d: %v\n%s\n%s", args, code, want, err, out, c.LogTail(n, 40))
		}
	}
	voters := func(n *cluster.Node, want int) {
		t.Helper()
		for _, s := range c.HealthyStatus(n).Shards {
			if s.ID == 0 {
				continue
			}
			for _, r := range s.Replicas {
				if len(s.Replicas) != want || !r.Voter {
					t.Errorf("shard %d: want %d voters: %+v", s.ID, want, s.Replicas)
					break
				}
			}
		}
	}

	fillRandom(t, founder, *rehearseMiB/2)
	defer watchEvenVoters(t, c, founder)()
	l := cluster.StartLoad("one", 6, founder.Addr.Client, founder.Addr.Client)
	second := c.Add()
	c.Add()
	c.WaitHealthy() // --wait does not wait for nodes that have not joined
	set(founder, 0, 3)
	voters(founder, 3)
	for _, err := range l.Errors() {
		t.Errorf("a write failed while the cluster grew: %v", err)
	}
	l.End(t, c)
	c.Kill(founder)
	cluster.Eventually(t, "the other nodes lead all shards", func() bool { return cluster.Leads(t, c, second, second)+cluster.Leads(t, c, second, c.Nodes[2]) == 3 })
	cluster.CheckReplica(t, l.Ledger, "without the first node", second, l.Streams)
	c.Restart(founder)
	c.WaitHealthy()

	l = cluster.StartLoad("more", 6, second.Addr.Client, c.Nodes[2].Addr.Client)
	c.Add()
	c.Add()
	c.WaitHealthy()
	set(second, 0, 5)
	voters(second, 5)
	cluster.WantSameCopies(t, c)
	set(second, 3, 3)
	set(second, 0, 3, "--allow-fewer-replicas")
	voters(second, 3)
	set(second, 0, 1, "--allow-fewer-replicas")
	voters(second, 1)
	set(second, 0, 3)
	for _, err := range l.Errors() {
		t.Errorf("a write failed while the number of replicas changed: %v", err)
	}
	l.End(t, c)
	cluster.WantSameCopies(t, c)
}

// watchEvenVoters asks n for the status until end is called. That prints the longest time in which a shard had an even number of voters.
func watchEvenVoters(t *testing.T, c *cluster.Cluster, n *cluster.Node) (end func()) {
	ctx, cancel := context.WithCancel(t.Context())
	asked := &cluster.Node{Addr: n.Addr} // a restart writes to n
	var watching sync.WaitGroup
	watching.Go(func() {
		var longest time.Duration
		for since := map[uint32]time.Time{}; ctx.Err() == nil; cluster.Sleep(ctx, 5*cluster.Poll) {
			st, _ := c.Status(asked)
			for _, s := range st.Shards {
				voters := slices.DeleteFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return !r.Voter })
				if len(voters)%2 == 1 || s.Leader == "" || since[s.ID].IsZero() {
					since[s.ID] = time.Now()
				}
				longest = max(longest, time.Since(since[s.ID]))
			}
		}
		t.Logf("a shard had an even number of voters for %v at most", longest.Round(100*time.Millisecond))
	})
	return func() { cancel(); watching.Wait() }
}
