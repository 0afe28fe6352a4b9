package faults

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/test/chaos/netlab"
	"millrace/test/cluster"
)

// showsUnfit reports whether the status of node by has a problem of a kind, and shows each of unfit with the reason and without any leadership.
func showsUnfit(c *cluster.Cluster, by *cluster.Node, kind admin.Kind, reason string, unfit ...*cluster.Node) bool {
	st, _ := c.Status(by)
	for _, n := range unfit {
		named := slices.ContainsFunc(st.Nodes, func(ns admin.NodeStatus) bool { return ns.ID == n.ID() && ns.Unfit == reason })
		if !named || slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool { return s.Leader == n.ID() || s.Leader == "" }) {
			return false
		}
	}
	return !st.Healthy && slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == kind.Code })
}

// TestSlowDiskLeadsNothing slows the disk of a leader under load. When the cluster is idle, the node finds out that the disk has recovered.
func TestSlowDiskLeadsNothing(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3, Faults: true})
	cluster.WaitReplicas(t, c, 3)
	slow := c.Leader(c.Nodes[0], 1)
	l := cluster.StartLoad("slow", 8, slices.Repeat(c.Addrs(), 2)...)
	fault(t, slow, "delay 400ms ops=sync files=log")
	for _, by := range c.Nodes {
		cluster.Eventually(t, "the slow node is unfit", func() bool { return showsUnfit(c, by, admin.NodeUnfit, "slow-disk", slow) })
	}
	l.Stop()
	fault(t, slow, "clear")
	cluster.Eventually(t, "the node leads again", func() bool { return cluster.Leads(t, c, slow, slow) > 0 })
	c.WaitHealthy()
}

// TestBrokenLink cuts the link between a and c, both of which still reach b.
func TestBrokenLink(t *testing.T) {
	if !cluster.RunInLab(t) {
		return
	}
	lab := cluster.OpenLab(t, 3)
	cl := lab.Start(cluster.Options{Shards: 3})
	a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
	lab.Cut([]*cluster.Node{a}, []*cluster.Node{c})
	for _, by := range cl.Nodes {
		cluster.Eventually(t, "b leads everything", func() bool { return showsUnfit(cl, by, admin.LinkBroken, "broken-link", a, c) })
	}
	if got := cluster.Operate(b, "NODE CANSTOP self"); !strings.Contains(got, "do not reach each other") {
		t.Errorf("can-stop of b: %.200s", got)
	}
	if got := cluster.Operate(b, "NODE CANSTOP "+a.ID()); strings.HasPrefix(got, "ERR") {
		t.Errorf("can-stop of a: %s", got)
	}
	l := cluster.StartLoad("link", 8, cl.Addrs()...)
	l.Acked(t, 300)
	if errs := l.Errors(); len(errs) > 0 {
		t.Errorf("%d writes failed, the first with: %v", len(errs), errs[0])
	}
	for _, n := range cl.Nodes {
		cluster.Eventually(t, "the node is ready", func() bool { return cluster.AnswersOK(cl, n, "/readyz") })
	}
	lab.Heal()
	l.End(t, cl)
}

// TestNarrowLink narrows the uplink of a node that leads a busy shard.
func TestNarrowLink(t *testing.T) {
	if !cluster.RunInLab(t) {
		return
	}
	lab := cluster.OpenLab(t, 3)
	cl := lab.Start(cluster.Options{Shards: 1})
	narrow := cl.Leader(cl.Nodes[0], 1)
	rest := cluster.Others(cl, narrow)
	for _, n := range rest {
		lab.Set(lab.Hosts[narrow], lab.Hosts[n], netlab.Link{Rate: 50_000})
	}
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for range 12 {
		writers.Go(func() {
			c := cluster.NewClient(rest[0].Addr.Client)
			defer c.Close()
			for tick.Sleep(ctx, 30*time.Millisecond) {
				c.Set(ctx, "key", strings.Repeat("v", 2000), 0)
			}
		})
	}
	cluster.Eventually(t, "the narrow node has handed over", func() bool {
		st, _ := cl.Status(rest[0])
		return !slices.ContainsFunc(st.Nodes, func(ns admin.NodeStatus) bool {
			isNarrow := ns.ID == narrow.ID()
			return isNarrow != (ns.Unfit != "") || isNarrow && ns.Leads > 0
		}) && len(st.Nodes) > 0
	})
}

// TestCutOffNodeIsNotReady breaks the link to the only replica of a shard, whose leadership cannot move.
func TestCutOffNodeIsNotReady(t *testing.T) {
	if !cluster.RunInLab(t) {
		return
	}
	lab := cluster.OpenLab(t, 3)
	cl := lab.Start(cluster.Options{Shards: 3})
	cluster.MustOperate(t, cl.Nodes[0], "CLUSTER SET replicas 1 fewer")
	cluster.Eventually(t, "each shard has one replica", func() bool {
		st, _ := cl.Status(cl.Nodes[0])
		return st.Healthy && !slices.ContainsFunc(st.Shards[1:], func(s admin.ShardStatus) bool { return len(s.Replicas) != 1 })
	})
	a := cl.Leader(cl.Nodes[0], 1)
	b, c := cluster.Others(cl, a)[0], cluster.Others(cl, a)[1]
	lab.Cut([]*cluster.Node{a}, []*cluster.Node{c})
	cluster.Eventually(t, "c is not ready", func() bool { return !cluster.AnswersOK(cl, c, "/readyz") })
	if !cluster.AnswersOK(cl, b, "/readyz") {
		t.Error("b is not ready, although it reaches all nodes")
	}
	lab.Heal()
	cluster.Eventually(t, "c is ready again", func() bool { return cluster.AnswersOK(cl, c, "/readyz") })
}

// TestCutOffFromAllVoters cuts a follower off from the other two replicas of the only shard. Two more nodes reach everybody.
// The test asks for no status meanwhile, because that would carry their reports to the follower.
func TestCutOffFromAllVoters(t *testing.T) {
	if !cluster.RunInLab(t) {
		return
	}
	lab := cluster.OpenLab(t, 5)
	cl := lab.Start(cluster.Options{Nodes: 5, Shards: 1})
	s := cl.HealthyStatus(cl.Nodes[0]).Shards[1]
	voters := slices.DeleteFunc(slices.Clone(cl.Nodes), func(n *cluster.Node) bool { return !s.Has(n.ID()) })
	lab.Cut(voters[:1], voters[1:])
	cluster.Eventually(t, "the node is not ready", func() bool { return !cluster.AnswersOK(cl, voters[0], "/readyz") })
	for _, n := range cluster.Others(cl, voters[0]) {
		cluster.Eventually(t, "the others are ready", func() bool { return cluster.AnswersOK(cl, n, "/readyz") })
	}
}

// TestMoveToUnfitNode moves the only replica of a shard to a node with a slow disk, which must accept the leadership for that.
func TestMoveToUnfitNode(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1, Faults: true})
	cluster.MustOperate(t, c.Nodes[0], "CLUSTER SET replicas 1 fewer")
	onlyReplica := func() string {
		if st, _ := c.Status(c.Nodes[0]); len(st.Shards) > 1 && len(st.Shards[1].Replicas) == 1 {
			return st.Shards[1].Leader
		}
		return ""
	}
	cluster.Eventually(t, "the shard has one replica", func() bool { return onlyReplica() != "" })
	from := c.Leader(c.Nodes[0], 1)
	slow := cluster.Others(c, from)[0]
	fault(t, slow, "delay 200ms ops=sync files=log")
	cluster.Eventually(t, "the slow node is unfit", func() bool {
		// Only the fastest sync of an interval counts, so a single write to the map could hide behind one from before the fault.
		cluster.MustOperate(t, from, "CLUSTER SET auto-split off")
		return showsUnfit(c, from, admin.NodeUnfit, "slow-disk", slow)
	})
	cluster.MustOperate(t, from, "SHARD MOVE 1 "+from.ID()+" "+slow.ID())
	cluster.Eventually(t, "the move ends", func() bool { return onlyReplica() == slow.ID() })
}
