package placement

import (
	"slices"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestReadyWithoutClients restarts a node that has no replica of a shard. It finds the leader of that shard
// by itself, and becomes ready before anybody asks it for anything but /readyz. It stays ready when that
// shard loses its only replica.
func TestReadyWithoutClients(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 2, Shards: 2, Args: []string{"--replicas", "1"}})
	n := c.Nodes[0]
	if c.Leader(n, 0) == n { // its controller asks the leaders of all shards
		n = c.Nodes[1]
	}
	if cluster.Leads(t, c, n, n) != 1 {
		t.Fatal("the node has all shards, or none")
	}
	c.Terminate(n)
	c.Restart(n)
	cluster.Eventually(t, "the node is ready", func() bool { return cluster.AnswersOK(c, n, "/readyz") })
	cluster.Eventually(t, "the node has caught up", func() bool { return cluster.AnswersOK(c, n, "/readyz?caught-up") })

	c.Kill(cluster.Others(c, n)[0])
	cluster.Eventually(t, "the status names the shard without a leader", func() bool {
		st, _ := c.Status(n)
		return slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == admin.NoLeader.Code })
	})
	for _, page := range []string{"/readyz", "/readyz?caught-up"} {
		if !cluster.AnswersOK(c, n, page) {
			t.Errorf("%s fails because of another node's shard", page)
		}
	}
}
