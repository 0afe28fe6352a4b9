package cluster

import (
	"sync"
	"sync/atomic"
	"testing"
)

// RestartAll starts all nodes at the same time.
func RestartAll(t *testing.T, c *Cluster) {
	t.Helper()
	var failed atomic.Pointer[error]
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() {
			if err := c.Launch(n); err != nil {
				failed.Store(&err)
			}
		})
	}
	wg.Wait()
	if err := failed.Load(); err != nil {
		t.Fatal(*err)
	}
}

// RestartInOrder stops a node in order, starts it again and waits for a healthy cluster.
func RestartInOrder(c *Cluster, n *Node) {
	c.tb.Helper()
	if code := c.Terminate(n); code != 0 {
		c.tb.Errorf("node %d exited with %d", n.Index+1, code)
	}
	c.Restart(n)
	c.WaitHealthy()
}

// Crash kills a node and starts it again.
func Crash(c *Cluster, n *Node) {
	c.tb.Helper()
	c.Kill(n)
	c.Restart(n)
	c.WaitHealthy()
}

// RestartWith starts the only node of a cluster again with further arguments, which empties its caches.
func RestartWith(c *Cluster, args ...string) {
	c.Terminate(c.Nodes[0])
	c.AddArgs(args...)
	c.Restart(c.Nodes[0])
	c.Leader(c.Nodes[0], 1)
}

// RollOut restarts nodes one after the other, each with the server binary bin.
func (c *Cluster) RollOut(bin string, nodes ...*Node) {
	c.tb.Helper()
	for _, n := range nodes {
		if code := c.Terminate(n); code != 0 {
			c.tb.Fatalf("node %d: exit code %d\n%s", n.Index+1, code, c.LogTail(n, 20))
		}
		n.bin = bin
		c.Restart(n)
		c.WaitHealthy()
	}
}
