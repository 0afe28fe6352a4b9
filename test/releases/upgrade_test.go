package releases

import (
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/node"
	"millrace/test/cluster"
)

// await waits until a condition holds.
func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(cluster.HealthyTimeout); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

// compareOverUpgrade compares the replies of a cluster with those in a file: first at the level of the release, and again
// after one FINALIZE has led to the newest level, a write has used that level, and all nodes have restarted.
func compareOverUpgrade(t *testing.T, c *cluster.Cluster, released uint8, file string) {
	t.Helper()
	n := c.Nodes[0]
	compare(t, n, file)
	conn := connect(t, n)
	var u node.Upgrade
	await(t, "the cluster map has the version of each node", func() bool {
		must(t, conn.Operate(&u, "UPGRADE", "STATUS"))
		return u.Blocked == ""
	})
	if u.Level != released {
		t.Errorf("the level is %d before the upgrade is finalized, want %d", u.Level, released)
	}
	must(t, conn.Operate(&u, "UPGRADE", "FINALIZE"))
	if u.Level != level.Served.Max {
		t.Fatalf("the level is %d after the upgrade, want %d", u.Level, level.Served.Max)
	}
	do(t, conn, "SET", "text", "hello")
	conn.Close()
	restart(c)
	compare(t, c.Nodes[len(c.Nodes)-1], file)
}

// restart stops all nodes in order, which syncs their states, and starts them again.
func restart(c *cluster.Cluster) {
	for _, n := range c.Nodes {
		c.Terminate(n)
	}
	for _, n := range c.Nodes {
		c.Restart(n)
	}
	for _, n := range c.Nodes {
		c.SettledStatus(n)
	}
}
