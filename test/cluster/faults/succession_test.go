package faults

import (
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// loseDisk starts a node again under its address, with an empty directory.
func loseDisk(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	c.Kill(n)
	if err := c.Empty(n); err != nil {
		t.Fatal(err)
	}
	c.Restart(n)
}

// Each disk is lost as soon as the node before says that it has caught up.
func TestEmptyNodesTakeTheirPlaces(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 2, Args: []string{"--auto-replace"}})
	cluster.WaitReplicas(t, c, 3)
	addEach(t, c.Nodes[0], "acked", forgotten)
	for _, n := range c.Nodes {
		loseDisk(t, c, n)
		cluster.Eventually(t, "the node has caught up", func() bool { return cluster.CaughtUp(c, n) })
	}
	if n := countOf(t, c.Nodes[0], "acked"); n < forgotten {
		t.Errorf("%d of %d entries are left", n, forgotten)
	}
	c.WaitHealthy()
}

func TestEmptyNodeWaitsForItsCopies(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	n, old := c.Nodes[1], c.Nodes[1].ID()
	loseDisk(t, c, n)
	awaitProblem(t, c, n, admin.NodeUnreachable, old[:8])
	cluster.Eventually(t, "the node is ready", func() bool { return cluster.AnswersOK(c, n, "/readyz") })
	if cluster.CaughtUp(c, n) {
		t.Fatal("the empty node has caught up")
	}
	cluster.MustOperate(t, n, "NODE REPLACE "+old+" self")
	cluster.Eventually(t, "the node has caught up", func() bool { return cluster.CaughtUp(c, n) })
}

// The directory may only have been unmounted, so its node must be able to return.
func TestLastCopyIsNotReplaced(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--auto-replace", "--replicas=1"}})
	n := c.Leader(c.Nodes[0], 1)
	addEach(t, n, "acked", 1)
	mountAgain := keepCopy(t, c, n)
	loseDisk(t, c, n)
	cluster.Eventually(t, "the refusal", func() bool { return strings.Contains(c.LogTail(n, 1000), "shard 1 has no healthy majority without it") })
	st, _ := c.Status(n)
	if cluster.CaughtUp(c, n) || slices.ContainsFunc(st.Nodes, func(ns admin.NodeStatus) bool { return ns.State != "active" }) {
		t.Errorf("the last copy is given up: %+v", st.Nodes)
	}
	c.Kill(n)
	mountAgain()
	c.Restart(n)
	if countOf(t, n, "acked") == 0 {
		t.Error("the entry is lost")
	}
}
