package cluster

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
)

var rehearseMiB = flag.Int("rehearse-mib", 0, "run the rehearsals, with so many MiB of entries")

// rehearsal starts a cluster for an operation that takes minutes. `make rehearse` runs these tests. They
// check that nothing is lost, and print how long things took.
func rehearsal(t *testing.T, o Options) *Cluster {
	t.Helper()
	if *rehearseMiB == 0 {
		t.Skip("needs -rehearse-mib: see make rehearse")
	}
	o.Args = append(o.Args, "--dead-after", "1m")
	c := Start(t, o)
	waitReplicas(t, c, 3)
	return c
}

// timed waits for up to ten minutes until the status of n is as wanted, and prints how long that took.
func timed(t *testing.T, c *Cluster, n *Node, goal string, ok func(admin.ShardStatus) bool) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(5 * poll) {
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
func threeVotersWithout(nodes ...*Node) func(admin.ShardStatus) bool {
	return func(s admin.ShardStatus) bool {
		return len(s.Replicas) == 3 && !slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool {
			return !r.Voter || slices.ContainsFunc(nodes, func(n *Node) bool { return n.ID() == r.Node })
		})
	}
}

// TestRehearseDecommission takes one of four nodes out, and then splits a shard, while clients write.
func TestRehearseDecommission(t *testing.T) {
	c := rehearsal(t, Options{Nodes: 4, Shards: 4})
	first, leaver := c.Nodes[0], c.Nodes[3]
	fillRandom(t, first, *rehearseMiB)
	l := startLoad("leave", 16, c.Addrs()[:3]...)
	mustOperate(t, first, "NODE DECOMMISSION "+leaver.ID())
	timed(t, c, first, "all replicas have left the node", threeVotersWithout(leaver))
	t.Logf("the slowest write so far took %v", l.slowestWrite().Round(time.Millisecond))
	mustOperate(t, first, "SHARD SPLIT 1")
	timed(t, c, first, "the shard is split", func(s admin.ShardStatus) bool { return s.ID != 1 })
	for _, err := range l.errors() {
		t.Errorf("a write failed: %v", err)
	}
	l.end(t, c)
	for _, n := range c.Nodes {
		for line := range strings.Lines(c.LogTail(n, 10_000)) {
			if _, sent, ok := strings.Cut(line, `"sending a snapshot" `); ok {
				t.Logf("snapshot: %s", strings.TrimSpace(sent))
			}
		}
	}
}

// TestRehearseDeath kills one of five nodes. Others get its replicas, and it comes back late.
func TestRehearseDeath(t *testing.T) {
	t.Parallel()
	c := rehearsal(t, Options{Nodes: 5, Shards: 5})
	first, dead := c.Nodes[0], c.Nodes[4]
	l := startLoad("death", 16, first.Addr.Client)
	c.Kill(dead)
	timed(t, c, first, "all shards have three copies again", threeVotersWithout(dead))
	c.Restart(dead)
	eventually(t, "the node leads again", func() bool { return leads(t, c, first, dead) > 0 })
	l.end(t, c)
}

// TestRehearseSilence pauses three of five nodes for longer than dead-after. None of them is replaced.
func TestRehearseSilence(t *testing.T) {
	t.Parallel()
	c := rehearsal(t, Options{Nodes: 5, Shards: 5})
	l := startLoad("silence", 16, c.Nodes[0].Addr.Client)
	eventually(t, "clients have written", func() bool { acked, _, _, _ := l.ledger.Counts(); return acked > 500 })
	for _, n := range c.Nodes[2:] {
		c.Pause(n)
	}
	time.Sleep(90 * time.Second)
	for _, n := range c.Nodes[2:] {
		c.Resume(n)
	}
	l.end(t, c)
	for _, n := range c.Nodes {
		if log := c.LogTail(n, 10_000); strings.Contains(log, "SHARD.REPLICAS") || strings.Contains(log, "step=remove") {
			t.Errorf("a replica was replaced:\n%s", log)
		}
	}
}

// TestRehearseZone kills one of three zones with two nodes each. A new zone takes its place.
func TestRehearseZone(t *testing.T) {
	t.Parallel()
	c := rehearsal(t, Options{Nodes: 6, Shards: 6, Hosts: func(i int) Host {
		return Host{Args: []string{"--locality", fmt.Sprint("zone=", i/2)}}
	}})
	first, lost := c.Nodes[0], slices.Clone(c.Nodes[4:])
	spread := func(s admin.ShardStatus) bool {
		zones := map[int]bool{}
		for _, r := range s.Replicas {
			zones[slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.ID() == r.Node })/2] = true
		}
		return len(zones) == 3 && s.Unsettled == ""
	}
	timed(t, c, first, "all shards are in three zones", spread)
	l := startLoad("zone", 16, first.Addr.Client)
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
	l.end(t, c)
}
