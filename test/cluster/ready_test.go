package cluster

import (
	"testing"
	"time"
)

// TestReadyWithoutClients restarts a node that has no replica of a shard. It finds the leader of that shard
// by itself, and becomes ready before anybody asks it for anything but /readyz.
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
	var err error
	eventually(t, "the node is ready", func() bool {
		r, e := c.Get(n, "/readyz", 5*time.Second)
		if err = e; err == nil {
			r.Body.Close()
		}
		return err == nil
	})
}
