package placement

import (
	"strings"
	"testing"

	"millrace/test/cluster"
)

// TestDrain drains each node in turn, restarts it, and ends the drain, while clients of the other
// nodes write. No write is refused. A drained node leads nothing, also after its restart, and no
// second node can be drained.
func TestDrain(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 4})
	for _, n := range c.Nodes {
		rest := cluster.Others(c, n)
		cl := cluster.NewClient(rest[0].Addr.Client)
		l := cluster.StartLoad("drain"+n.ID()[:4], 8, rest[0].Addr.Client, rest[1].Addr.Client)
		// Just after the start, the cluster map may still have one voter, which cannot be drained.
		cluster.Eventually(t, "the node can be drained", func() bool { return cluster.NodeAction(cl, "DRAIN", n.ID()) == nil })
		vacant := func() bool { return cluster.Leads(t, c, rest[0], n) == 0 }
		cluster.Eventually(t, "the drained node leads nothing", vacant)
		if r, err := c.Get(n, "/readyz", cluster.HealthyTimeout); err == nil {
			r.Body.Close()
			t.Error("a drained node is ready")
		} else if !strings.Contains(err.Error(), "503") {
			t.Errorf("/readyz of a drained node: %v", err)
		}
		// A leader that is new does not know at once that its followers are healthy, which is a reason to refuse as well.
		cluster.Eventually(t, "a second node cannot be drained because one is", func() bool {
			err := cluster.NodeAction(cl, "DRAIN", rest[0].ID())
			if err == nil {
				t.Fatal("a second node was drained")
			}
			return strings.Contains(err.Error(), "not safe: node "+n.ID()+" is drained already")
		})
		cluster.Eventually(t, "the drained node can be stopped", func() bool { return cluster.NodeAction(cl, "CANSTOP", n.ID()) == nil })
		if code := c.Terminate(n); code != 0 {
			t.Errorf("exit code %d", code)
		}
		if err := cluster.NodeAction(cl, "CANSTOP", rest[1].ID()); err == nil || !strings.HasPrefix(err.Error(), "ERR not safe") {
			t.Errorf("a second node can be stopped: %v", err)
		}
		if err := cluster.NodeAction(cl, "DRAIN", rest[0].ID()); err == nil || !strings.HasPrefix(err.Error(), "ERR not safe") {
			t.Errorf("a node was drained while another is down: %v", err)
		}
		c.Restart(n)
		c.WaitHealthy()
		if !vacant() {
			t.Error("the drained node leads again after its restart")
		}
		// In turn, an operator ends the drain, or its time is over.
		end := []any{"UNDRAIN", n.ID()}
		if n == c.Nodes[0] {
			end = []any{"DRAIN", n.ID(), 1}
		}
		cluster.Eventually(t, "the end of the drain is set", func() bool { return cluster.NodeAction(cl, end...) == nil })
		cluster.Eventually(t, "the node leads again", func() bool { return !vacant() })
		for _, err := range l.Errors() {
			t.Errorf("a write was refused: %v", err)
		}
		l.End(t, c)
		cl.Close()
	}
}
