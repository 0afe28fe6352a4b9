package placement

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

var (
	rehearseMiB     = flag.Int("rehearse-mib", 0, "run the rehearsals, with so many MiB of entries")
	rehearseSilence = flag.Duration("rehearse-silence", 90*time.Second, "time for which rehearsals pause or cut off nodes")
)

// rehearsal starts a cluster for an operation that takes minutes. `make rehearse` runs these tests. They
// check that nothing is lost, and print how long things took.
func rehearsal(t *testing.T, o cluster.Options) *cluster.Cluster {
	t.Helper()
	if *rehearseMiB == 0 {
		t.Skip("needs -rehearse-mib: see make rehearse")
	}
	o.Args = append(o.Args, "--dead-after", "1m", "--enable-debug")
	c := cluster.Start(t, o)
	cluster.WaitReplicas(t, c, 3)
	return c
}

// busyLoad starts twelve writers, spread over some nodes.
func busyLoad(name string, nodes ...*cluster.Node) *cluster.Load {
	var addrs []string
	for i := range 12 {
		addrs = append(addrs, nodes[i%len(nodes)].Addr.Client)
	}
	return cluster.StartLoad(name, 16, addrs...)
}

// timed waits for up to ten minutes until the status of n is as wanted, and prints how long that took.
func timed(t *testing.T, c *cluster.Cluster, n *cluster.Node, goal string, ok func(admin.ShardStatus) bool) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(5 * cluster.Poll) {
		st, _ := c.Status(n)
		if len(st.Shards) > 1 && !slices.ContainsFunc(st.Shards[1:], func(s admin.ShardStatus) bool { return s.Leader == "" || !ok(s) }) {
			t.Logf("%s: after %v", goal, time.Since(began).Round(100*time.Millisecond))
			return
		}
		if time.Since(began) > 10*time.Minute {
			t.Fatalf("%s: not within ten minutes: %s", goal, st.Why())
		}
	}
}

// threeVotersWithout returns a function that accepts a shard with three voters, none of them on one of the nodes.
func threeVotersWithout(nodes ...*cluster.Node) func(admin.ShardStatus) bool {
	return func(s admin.ShardStatus) bool {
		return len(s.Replicas) == 3 && !slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool {
			return !r.Voter || slices.ContainsFunc(nodes, func(n *cluster.Node) bool { return n.ID() == r.Node })
		})
	}
}

// TestRehearseDecommission takes one of four nodes out, while clients write.
func TestRehearseDecommission(t *testing.T) {
	c := rehearsal(t, cluster.Options{Nodes: 4, Shards: 4})
	first, leaver := c.Nodes[0], c.Nodes[3]
	fillRandom(t, first, *rehearseMiB)
	st, _ := c.Status(first)
	held := st.Nodes[slices.IndexFunc(st.Nodes, func(n admin.NodeStatus) bool { return n.ID == leaver.ID() })]
	t.Logf("the node has %d replicas of %d MiB", held.Replicas, held.Bytes>>20)
	l := busyLoad("leave", c.Nodes[:3]...)
	cluster.MustOperate(t, first, "NODE DECOMMISSION "+leaver.ID())
	timed(t, c, first, "all replicas have left the node", threeVotersWithout(leaver))
	for _, err := range l.Errors() {
		t.Errorf("a write failed: %v", err)
	}
	l.End(t, c)
	t.Log(strings.Join(cluster.Logged(c, "sending a snapshot"), "\n"))
}

// TestRehearseMaintenance drains, restarts and undrains five nodes in turn, while the clients of the others write.
func TestRehearseMaintenance(t *testing.T) {
	c := rehearsal(t, cluster.Options{Nodes: 5, Shards: 5})
	for _, n := range c.Nodes {
		rest := cluster.Others(c, n)
		l := busyLoad("turn"+n.ID()[:4], rest...)
		cluster.MustExec(t, 0, "node", "drain", n.ID(), "--wait", "--addr", rest[0].Addr.Client)
		c.RollOut("", n)
		cluster.MustOperate(t, rest[0], "NODE UNDRAIN "+n.ID())
		cluster.Eventually(t, "the node leads again", func() bool { return cluster.Leads(t, c, rest[0], n) > 0 })
		for _, err := range l.Errors() {
			t.Errorf("a write failed: %v", err)
		}
		l.End(t, c)
	}
}

// TestRehearseDeath kills one of five nodes. Others get its replicas, and it comes back late.
func TestRehearseDeath(t *testing.T) {
	t.Parallel()
	c := rehearsal(t, cluster.Options{Nodes: 5, Shards: 5})
	first, dead := c.Nodes[0], c.Nodes[4]
	l := cluster.StartLoad("death", 16, first.Addr.Client)
	c.Kill(dead)
	timed(t, c, first, "all shards have three copies again", threeVotersWithout(dead))
	c.Restart(dead)
	back, cl := time.Now(), cluster.NewClient(dead.Addr.Client)
	defer cl.Close()
	cluster.Eventually(t, "the node leads again, and has only the replicas that it should have", func() bool {
		st, err := c.Status(first)
		hosted, _ := cl.Do(t.Context(), "DEBUG", "SHARDHASH").Slice()
		return err == nil && cluster.Leads(t, c, first, dead) > 0 && len(hosted) == len(shardsOn(st, dead))
	})
	t.Logf("the node has only wanted replicas, and leads again: after %v", time.Since(back).Round(100*time.Millisecond))
	l.End(t, c)
	cluster.WantSameCopies(t, c)
}

// shardsOn returns the shards with a replica on n. The meta group is one of them.
func shardsOn(st admin.Status, n *cluster.Node) []admin.ShardStatus {
	return slices.DeleteFunc(slices.Clone(st.Shards), func(s admin.ShardStatus) bool { return !s.Has(n.ID()) })
}

// TestRehearseTwoDeaths kills two of five nodes, which have no shard in common. Both are replaced.
func TestRehearseTwoDeaths(t *testing.T) {
	t.Parallel()
	c := rehearsal(t, cluster.Options{Nodes: 5, Shards: 2})
	st, _ := c.Status(c.Nodes[0])
	without := func(s admin.ShardStatus) *cluster.Node {
		return c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return !s.Has(n.ID()) })]
	}
	dead := []*cluster.Node{without(st.Shards[1]), without(st.Shards[2])} // six replicas are on five nodes, so each node has one
	living := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *cluster.Node) bool { return slices.Contains(dead, n) })
	l := cluster.StartLoad("deaths", 16, living[0].Addr.Client)
	for _, n := range dead {
		c.Kill(n)
	}
	timed(t, c, living[0], "all shards have three copies again", threeVotersWithout(dead...))
	for _, n := range dead {
		c.Restart(n)
	}
	l.End(t, c)
}

// TestCutOffController cuts the node of the controller off for longer than dead-after. To that node, all others
// are silent. None of them is taken for dead, also when the links are back. `make rehearse` runs it.
func TestCutOffController(t *testing.T) {
	lab := cluster.OpenLab(t, 5)
	c := lab.Start(cluster.Options{Nodes: 5, Shards: 5, Args: []string{"--dead-after", "1m"}})
	alone := c.Leader(c.Nodes[0], 0)
	l := cluster.StartLoad("alone", 16, cluster.Others(c, alone)[0].Addr.Client)
	lab.Cut([]*cluster.Node{alone}, cluster.Others(c, alone))
	time.Sleep(*rehearseSilence)
	lab.Heal()
	l.End(t, c)
	declared := cluster.Logged(c, "NODE.DEAD")
	for _, line := range declared {
		if strings.Contains(line, "step taken") && !strings.Contains(line, "NODE.DEAD "+alone.ID()) {
			t.Errorf("another node was taken for dead: %s", line)
		}
	}
	if len(declared) == 0 {
		t.Error("the node that was cut off was not taken for dead")
	}
}

// TestRehearseSilence pauses three of five nodes for longer than dead-after. None of them is replaced.
func TestRehearseSilence(t *testing.T) {
	t.Parallel()
	c := rehearsal(t, cluster.Options{Nodes: 5, Shards: 5})
	l := cluster.StartLoad("silence", 16, c.Nodes[0].Addr.Client)
	cluster.Eventually(t, "clients have written", func() bool { acked, _, _, _ := l.Ledger.Counts(); return acked > 500 })
	for _, n := range c.Nodes[2:] {
		c.Pause(n)
	}
	time.Sleep(*rehearseSilence)
	for _, n := range c.Nodes[2:] {
		c.Resume(n)
	}
	l.End(t, c)
	for _, n := range c.Nodes {
		if log := c.LogTail(n, 10_000); strings.Contains(log, "SHARD.REPLICAS") || strings.Contains(log, "step=remove") {
			t.Errorf("a replica was replaced:\n%s", log)
		}
	}
}

// TestRehearseZone kills one of three zones with two nodes each. A new zone takes its place.
func TestRehearseZone(t *testing.T) {
	t.Parallel()
	c := rehearsal(t, cluster.Options{Nodes: 6, Shards: 6, Hosts: func(i int) cluster.Host {
		return cluster.Host{Args: []string{"--locality", fmt.Sprint("zone=", i/2)}}
	}})
	first, lost := c.Nodes[0], slices.Clone(c.Nodes[4:])
	spread := func(s admin.ShardStatus) bool {
		zones := map[int]bool{}
		for _, r := range s.Replicas {
			zones[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID() == r.Node })/2] = true
		}
		return len(zones) == 3 && s.Unsettled == ""
	}
	timed(t, c, first, "all shards are in three zones", spread)
	l := cluster.StartLoad("zone", 16, first.Addr.Client)
	for _, n := range lost {
		c.Kill(n)
	}
	timed(t, c, first, "all shards have leaders", func(admin.ShardStatus) bool { return true })
	c.Add()
	c.Add()
	timed(t, c, first, "all shards are in three living zones", func(s admin.ShardStatus) bool { return spread(s) && threeVotersWithout(lost...)(s) })
	for _, n := range lost {
		c.Restart(n)
	}
	l.End(t, c)
}
