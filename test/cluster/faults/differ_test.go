package faults

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// wrongFollower starts a cluster with one shard, and writes a key that a follower alone applies wrongly. See newMachine of package node.
func wrongFollower(t *testing.T, fault string) (c *cluster.Cluster, follower *cluster.Node) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c = cluster.Start(t, cluster.Options{Shards: 1, Faults: true})
	cluster.WaitReplicas(t, c, 3)
	var leader *cluster.Node
	cluster.Eventually(t, "the preferred node leads", func() bool {
		st, err := c.Status(c.Nodes[0])
		leader = c.Leader(c.Nodes[0], 1)
		return err == nil && leader.ID() == st.Shards[1].Preferred
	})
	follower = cluster.Others(c, leader)[0]
	cl := cluster.NewClient(leader.Addr.Client)
	defer cl.Close()
	if err := cl.Set(t.Context(), fmt.Sprint(fault, ":", follower.PID()), "x", 0).Err(); err != nil {
		t.Fatal(err)
	}
	return c, follower
}

// allReport waits until the status of each node has a problem with a code.
func allReport(t *testing.T, c *cluster.Cluster, code string) {
	t.Helper()
	for _, n := range c.Nodes {
		cluster.Eventually(t, fmt.Sprint("node ", n.Index+1, " reports ", code), func() bool {
			st, _ := c.Status(n)
			return !st.Healthy && slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == code })
		})
	}
}

// TestHaltedFollower halts one replica of an idle shard. All nodes say so, and none of the two others may be stopped.
func TestHaltedFollower(t *testing.T) {
	c, halted := wrongFollower(t, "fault:panic")
	allReport(t, c, admin.ShardHalted.Code)
	for _, n := range cluster.Others(c, halted) {
		if got := cluster.Operate(n, "NODE CANSTOP self"); !strings.HasPrefix(got, "ERR not safe") {
			t.Errorf("CANSTOP beside a halted replica: %.80s", got)
		}
	}
}

// TestDifferingFollower lets one replica miss a write. All nodes say so after the next comparison of digests.
func TestDifferingFollower(t *testing.T) {
	c, wrong := wrongFollower(t, "fault:skip")
	l := cluster.StartLoad("differ", 1, c.Nodes[0].Addr.Client)
	l.Acked(t, 1000) // for some digests
	l.Stop()
	l.Done.Wait()
	allReport(t, c, admin.ReplicaDiffers.Code)
	st, _ := c.Status(c.Nodes[0])
	for _, r := range st.Shards[1].Replicas {
		if s := st.Shards[1]; s.Leader != wrong.ID() && r.DiffersAt > 0 && r.Node != wrong.ID() { // as the leader, it would blame the others
			t.Errorf("node %.8s is said to differ, and not %.8s", r.Node, wrong.ID())
		}
	}
}

// TestDifferingAfterElection lets one replica miss a write in a shard with a few records. An election brings that to light.
func TestDifferingAfterElection(t *testing.T) {
	c, wrong := wrongFollower(t, "fault:skip")
	for _, n := range cluster.Others(c, wrong) {
		if n != c.Leader(n, 1) {
			cluster.MustExec(t, 0, "shard", "transfer", "1", n.ID(), "--addr", n.Addr.Client)
			break
		}
	}
	allReport(t, c, admin.ReplicaDiffers.Code)
}
