package faults

import (
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/node"
	"millrace/test/cluster"
)

func stopAll(c *cluster.Cluster) {
	for _, n := range c.Nodes {
		c.Terminate(n)
	}
}

func startAll(c *cluster.Cluster) {
	for _, n := range c.Nodes {
		c.Restart(n)
	}
	c.WaitHealthy()
}

// The copies serve while the originals are stopped, which is a move of all nodes. Then the originals start again, and the two
// histories meet, also while an original is down.
func TestClonedClusterStaysApart(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	addEach(t, c.Nodes[0], "both", 5)
	stopAll(c)
	staging := cluster.CloneOf(t, c, c.Nodes...)
	startAll(staging)
	addEach(t, staging.Nodes[0], "staging", 5)
	if n := countOf(t, staging.Nodes[1], "both"); n < 5 {
		t.Fatalf("the moved nodes have %d entries", n)
	}
	c.AddArgs("--join", staging.Nodes[2].Addr.Gossip)
	c.Restart(c.Nodes[0])
	c.Restart(c.Nodes[1])
	addEach(t, c.Nodes[0], "production", 5)
	awaitProblem(t, c, c.Nodes[0], admin.CopyRefused, staging.Nodes[2].Addr.Peer, c.Nodes[2].Addr.Peer)
	c.Restart(c.Nodes[2])
	c.WaitHealthy()
	for _, n := range c.Nodes {
		if own, foreign := countOf(t, n, "production"), countOf(t, n, "staging"); own < 5 || foreign > 0 {
			t.Errorf("node %d has %d of its own entries, and %d of the clone", n.Index+1, own, foreign)
		}
	}
}

// The copy starts while the member is down, and so is the older process when the member returns.
func TestCopyYieldsToTheMember(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	member := c.Nodes[2]
	c.Terminate(member)
	clone := cluster.CloneOf(t, c, member)
	twin := clone.Nodes[0]
	c.Restart(member)
	c.WaitHealthy()
	addEach(t, member, "acked", 5)
	c.Terminate(member)
	clone.Restart(twin)
	awaitProblem(t, c, c.Nodes[0], admin.CopyRefused, twin.Addr.Peer, "earlier copy")
	awaitProblem(t, clone, twin, admin.NotReady, member.Addr.Peer)
	c.Restart(member)
	if code := clone.Ended(twin); code != node.ExitMisfit || !strings.Contains(clone.LogTail(twin, 3), member.Addr.Peer) {
		t.Errorf("the copy has ended with %d:\n%s", code, clone.LogTail(twin, 5))
	}
	c.WaitHealthy()
}

// A machine is installed anew, and founds a cluster at the address of a member. Then its directory comes back.
func TestFounderAtMembersAddress(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	first := c.Nodes[0] // the others have it in --join
	c.Terminate(first)
	spare := cluster.New(c.Binary(), t.TempDir(), cluster.Options{Nodes: 1, Shards: 1})
	spare.ReportTo(t)
	t.Cleanup(spare.Close)
	founder := spare.Nodes[0]
	founder.Addr = first.Addr
	c.Pause(c.Nodes[1]) // if a member reaches the empty node first, that joins and founds nothing
	c.Pause(c.Nodes[2])
	spare.Restart(founder)
	spare.WaitHealthy()
	c.Resume(c.Nodes[1])
	c.Resume(c.Nodes[2])
	awaitProblem(t, spare, founder, admin.ClusterMistaken, "refuses writes", "looks for one of its members")
	wantRefusal := func() {
		t.Helper()
		for _, write := range []string{"XADD s * f v", "BLPOP jobs 1", "ACL SETUSER ann on"} {
			cluster.Eventually(t, write+" is refused", func() bool { return strings.Contains(cluster.Reply(founder, write), "founded a cluster by mistake") })
		}
		cluster.WantReply(t, founder, "XLEN s", "0")
	}
	wantRefusal()
	c.Terminate(c.Nodes[1])
	c.Restart(c.Nodes[1])
	awaitProblem(t, c, c.Nodes[1], admin.OutsiderRefused, first.Addr.Gossip, first.ID()[:8])
	addEach(t, c.Nodes[1], "acked", 1)

	c.Terminate(c.Nodes[1]) // so that nobody tells the founder again
	c.Terminate(c.Nodes[2])
	spare.Terminate(founder)
	spare.Restart(founder)
	awaitProblem(t, spare, founder, admin.ClusterMistaken, "refuses writes")
	wantRefusal()
	cluster.MustExec(t, 0, "export", t.TempDir()+"/saved.jsonl", cluster.AddrFlag(spare))
	c.Restart(c.Nodes[1])
	c.Restart(c.Nodes[2])
	cluster.MustExec(t, 0, "cluster", "confirm", "--yes", cluster.AddrFlag(spare))
	spare.WaitHealthy()
	addEach(t, founder, "wanted", 1)
	spare.Terminate(founder)
	c.Restart(first)
	c.WaitHealthy()
}

func TestVolumeReturnsDuringAutoReplace(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--auto-replace", "--log-records=256"}})
	cluster.WaitReplicas(t, c, 3)
	n, old := c.Nodes[2], c.Nodes[2].ID()
	addEach(t, n, "acked", 700) // so that the new node needs a snapshot, for which it waits
	cluster.MustOperate(t, n, "CLUSTER SET moves paused")
	mountAgain := keepCopy(t, c, n)
	loseDisk(t, c, n)
	awaitProblem(t, c, c.Nodes[0], admin.NodeLeaves, old[:8])
	c.Terminate(n)
	mountAgain()
	c.Restart(n)
	cluster.MustOperate(t, c.Nodes[0], "CLUSTER SET moves on")
	cluster.Eventually(t, "the node has caught up", func() bool { return cluster.CaughtUp(c, n) })
	st, err := c.Status(c.Nodes[0]) // the other node may still be leaving, which is a warning
	if len(st.Shards) == 0 || slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool { return !s.Survives(c.Nodes[0].ID()) }) {
		t.Errorf("the next node cannot stop: %+v, %v", st.Shards, err)
	}
	c.WaitHealthy()
}
