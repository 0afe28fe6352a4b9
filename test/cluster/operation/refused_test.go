package operation

import (
	"flag"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/test/cluster"
)

var refusedBinary = flag.String("refused", "", "the server of release 1.1, for the tests TestRefused…")

// startRefused starts a cluster of a release that this version does not talk to. It returns this version's server too.
func startRefused(t *testing.T, nodes int) (c *cluster.Cluster, this string) {
	if *refusedBinary == "" {
		t.Skip("needs -refused: see make refused")
	}
	this, err := cluster.BuildTemp()
	if err != nil {
		t.Fatal(err)
	}
	return cluster.Start(t, cluster.Options{Nodes: nodes, Shards: 2, Binary: *refusedBinary}), this
}

// TestRefusedUpgrade gives one node this version too early. The others go on, and the node can go back. Then all restart at once.
func TestRefusedUpgrade(t *testing.T) {
	c, this := startRefused(t, 3)
	cluster.WaitReplicas(t, c, 3)
	early, rest := c.Nodes[1], cluster.Others(c, c.Nodes[1])
	l := cluster.StartLoad("refused", 4, rest[0].Addr.Client, rest[1].Addr.Client)
	l.Acked(t, 100)
	c.Terminate(early)
	early.Install(this)
	c.Restart(early)
	cluster.Eventually(t, "the new node tells the way", func() bool {
		st, _ := c.Status(early)
		inStatus := slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return strings.Contains(p.Text, level.UpgradePath) })
		return inStatus && strings.Contains(cluster.Operate(early, "READY"), level.UpgradePath) && strings.Contains(c.LogTail(early, 100), level.UpgradePath)
	})
	for _, n := range rest {
		cluster.Eventually(t, "an old node logs the misfit", func() bool { return strings.Contains(c.LogTail(n, 100), "a version that does not fit") })
	}
	acked, _, _, _ := l.Ledger.Counts()
	l.Acked(t, acked+100)
	c.RollOut(*refusedBinary, early)
	l.End(t, c)
	for _, err := range l.Errors() {
		t.Errorf("a write failed: %v", err)
	}

	for _, n := range c.Nodes {
		c.Terminate(n)
	}
	for _, n := range c.Nodes {
		n.Install(this)
		c.Restart(n)
	}
	c.WaitHealthy()
	cluster.Eventually(t, "the upgrade is finalized", func() bool { cluster.Operate(early, "UPGRADE FINALIZE"); return atLevel(early, level.Served.Max) })
	cluster.WantSameCopies(t, c)
}

// TestRefusedJoin lets an empty node of each version join a cluster of the other.
func TestRefusedJoin(t *testing.T) {
	old, this := startRefused(t, 1)
	for _, tc := range []struct {
		cluster      *cluster.Cluster
		joiner, want string
	}{
		{old, this, level.UpgradePath},
		{cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}), *refusedBinary, "install their version"},
	} {
		c := tc.cluster
		n := c.Place()
		n.Install(tc.joiner)
		_ = c.Launch(n) // it may end before it listens
		if code := c.Ended(n); code != 13 || !strings.Contains(c.LogTail(n, 3), tc.want) {
			t.Errorf("exit code %d, want 13 and %q\n%s", code, tc.want, c.LogTail(n, 3))
		}
		if st := c.HealthyStatus(c.Nodes[0]); len(st.Nodes) != 1 {
			t.Errorf("the cluster has %d nodes", len(st.Nodes))
		}
	}
}

func TestRefusedSource(t *testing.T) {
	source, _ := startRefused(t, 1)
	n := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1}).Nodes[0]
	if got := cluster.Operate(n, "MIRROR CREATE m "+source.Nodes[0].Addr.Client+" orders"); !strings.Contains(got, level.UpgradePath) {
		t.Errorf("a mirror of an old source: %s", got)
	}
}
