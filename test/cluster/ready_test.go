package cluster

import (
	"slices"
	"testing"
	"time"

	"millrace/admin"
)

// TestReadyWithoutClients restarts a node that has no replica of a shard. It finds the leader of that shard
// by itself, and becomes ready before anybody asks it for anything but /readyz. It stays ready when that
// shard loses its only replica.
func TestReadyWithoutClients(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := Start(t, Options{Nodes: 2, Shards: 2, Args: []string{"--replicas", "1"}})
	n := c.Nodes[0]
	if c.Leader(n, 0) == n { // its controller asks the leaders of all shards
		n = c.Nodes[1]
	}
	if leads(t, c, n, n) != 1 {
		t.Fatal("the node has all shards, or none")
	}
	c.Terminate(n)
	c.Restart(n)
	eventually(t, "the node is ready", func() bool { return answersOK(c, n, "/readyz") })
	eventually(t, "the node has caught up", func() bool { return answersOK(c, n, "/readyz?caught-up") })

	c.Kill(others(c, n)[0])
	eventually(t, "the status names the shard without a leader", func() bool {
		st, _ := c.Status(n)
		return slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == admin.NoLeader.Code })
	})
	for _, page := range []string{"/readyz", "/readyz?caught-up"} {
		if !answersOK(c, n, page) {
			t.Errorf("%s fails because of another node's shard", page)
		}
	}
}

// answersOK reports whether an HTTP page of n has the status 200.
func answersOK(c *Cluster, n *Node, page string) bool {
	r, err := c.Get(n, page, 5*time.Second)
	if err == nil {
		r.Body.Close()
	}
	return err == nil
}
