package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
)

// wrongFollower starts a cluster with one shard, and writes a key that a follower alone applies wrongly. See newMachine of package node.
func wrongFollower(t *testing.T, fault string) (c *Cluster, follower *Node) {
	skipIfShort(t)
	t.Parallel()
	c = Start(t, Options{Shards: 1, Faults: true})
	waitReplicas(t, c, 3)
	var leader *Node
	eventually(t, "the preferred node leads", func() bool {
		st, err := c.Status(c.Nodes[0])
		leader = c.Leader(c.Nodes[0], 1)
		return err == nil && leader.ID() == st.Shards[1].Preferred
	})
	follower = others(c, leader)[0]
	cl := client(leader.Addr.Client)
	defer cl.Close()
	if err := cl.Set(t.Context(), fmt.Sprint(fault, ":", follower.PID()), "x", 0).Err(); err != nil {
		t.Fatal(err)
	}
	return c, follower
}

// allReport waits until the status of each node has a problem with a code.
func allReport(t *testing.T, c *Cluster, code string) {
	t.Helper()
	for _, n := range c.Nodes {
		eventually(t, fmt.Sprint("node ", n.Index+1, " reports ", code), func() bool {
			st, _ := c.Status(n)
			return !st.Healthy && slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == code })
		})
	}
}

// TestHaltedFollower halts one replica of an idle shard. All nodes say so, and none of the two others may be stopped.
func TestHaltedFollower(t *testing.T) {
	c, halted := wrongFollower(t, "fault:panic")
	allReport(t, c, admin.ShardHalted.Code)
	for _, n := range others(c, halted) {
		if got := operate(n, "NODE CANSTOP self"); !strings.HasPrefix(got, "ERR not safe") {
			t.Errorf("CANSTOP beside a halted replica: %.80s", got)
		}
	}
}

// TestDifferingFollower lets one replica miss a write. All nodes say so after the next comparison of digests.
func TestDifferingFollower(t *testing.T) {
	c, wrong := wrongFollower(t, "fault:skip")
	l := startLoad("differ", 1, c.Nodes[0].Addr.Client)
	l.acked(t, 1000) // for some digests
	l.stop()
	l.done.Wait()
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
	for _, n := range others(c, wrong) {
		if n != c.Leader(n, 1) {
			mustExec(t, 0, "shard", "transfer", "1", n.ID(), "--addr", n.Addr.Client)
			break
		}
	}
	allReport(t, c, admin.ReplicaDiffers.Code)
}
