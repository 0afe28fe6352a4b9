package placement

import (
	"fmt"
	"testing"
	"time"

	"millrace/test/cluster"
)

// TestStopAndMove stops a node in order. It hands over its leaderships first, so that clients
// of the other nodes get no error. Later it starts again on other ports and rejoins.
func TestStopAndMove(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3})
	gone := c.Leader(c.Nodes[0], 0) // the meta group's leader, which also runs the controller
	var others []string
	for _, n := range c.Nodes {
		if n != gone {
			others = append(others, n.Addr.Client)
		}
	}
	l := cluster.StartLoad("move", 12, append(others, others...)...)
	time.Sleep(500 * time.Millisecond)
	began := time.Now()
	code := c.Terminate(gone)
	t.Logf("stopped in %v", time.Since(began).Round(time.Millisecond))
	if code != 0 {
		t.Errorf("exit code %d\n%s", code, c.LogTail(gone, 20))
	}
	time.Sleep(500 * time.Millisecond)
	for _, err := range l.Errors() {
		t.Errorf("a client of another node got an error: %v", err)
	}
	old := gone.Addr
	c.Move(gone)
	if gone.Addr.NodeID != old.NodeID || gone.Addr.Client == old.Client || gone.Addr.Peer == old.Peer || gone.Addr.Gossip == old.Gossip {
		t.Fatalf("it did not move: %+v, before %+v", gone.Addr, old)
	}
	c.WaitHealthy()
	for _, n := range c.Nodes {
		knows := func() (string, bool) {
			for _, m := range c.HealthyStatus(n).Nodes {
				if m.ID == gone.Addr.NodeID {
					return fmt.Sprintf("%+v", m), m.ClientAddr == gone.Addr.Client && m.PeerAddr == gone.Addr.Peer
				}
			}
			return "nothing", false
		}
		// The node's replica of the map follows the leader's, so this may take a moment.
		for deadline := time.Now().Add(cluster.HealthyTimeout); ; time.Sleep(cluster.Poll) {
			seen, ok := knows()
			if ok {
				break
			}
			if time.Now().After(deadline) {
				t.Errorf("node %d sees %s, want %+v", n.Index+1, seen, gone.Addr)
				break
			}
		}
	}
	l.End(t, c)
}

// TestSingleNodeKilled shows that a cluster of one node loses no acknowledged write when the
// node is killed.
func TestSingleNodeKilled(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2})
	n := c.Nodes[0]
	l := cluster.StartLoad("single", 4, n.Addr.Client, n.Addr.Client)
	for range 3 {
		time.Sleep(300 * time.Millisecond)
		c.Kill(n)
		c.Restart(n)
		c.WaitHealthy()
	}
	time.Sleep(300 * time.Millisecond)
	l.End(t, c)
}

// TestGrow grows a cluster from one node to three while clients write. Every shard gets three
// replicas, and nothing is lost.
func TestGrow(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Expect: 1, Shards: 3})
	first := c.Nodes[0].Addr.Client
	l := cluster.StartLoad("grow", 6, first, first)
	for range 2 {
		time.Sleep(200 * time.Millisecond)
		c.Add()
	}
	cluster.WaitReplicas(t, c, 3)
	for _, err := range l.Errors() {
		t.Errorf("the writer got an error: %v", err)
	}
	l.End(t, c)
	for _, s := range c.HealthyStatus(c.Nodes[2]).Shards {
		if s.Leader == "" || len(s.Replicas) != 3 {
			t.Errorf("shard %d: %+v", s.ID, s)
		}
	}
}

// TestNewcomerGetsReplicas adds a node to three others while clients write. It gets its share
// of the replicas, and nothing is lost.
func TestNewcomerGetsReplicas(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 4})
	first := c.Nodes[0].Addr.Client
	l := cluster.StartLoad("join", 6, first, c.Nodes[1].Addr.Client)
	c.Add()
	var counts map[string]int
	for deadline := time.Now().Add(cluster.HealthyTimeout); ; time.Sleep(5 * cluster.Poll) {
		cluster.WaitReplicas(t, c, 3)
		st, err := c.Status(c.Nodes[0])
		counts = map[string]int{}
		for _, s := range st.Shards {
			for _, r := range s.Replicas {
				if s.ID != 0 {
					counts[r.Node]++
				}
			}
		}
		even := err == nil && len(counts) == 4
		for _, n := range counts {
			even = even && n == 3 // 4 shards have 12 replicas
		}
		if even {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("replicas of each node: %v\n%s", counts, c.LogTail(c.Nodes[0], 40))
		}
	}
	for _, err := range l.Errors() {
		t.Errorf("the writer got an error: %v", err)
	}
	l.End(t, c)
}
