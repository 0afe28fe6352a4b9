package faults

import (
	"path/filepath"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestRefusesOtherCluster tells a node of one cluster to join another. The node refuses writes, and
// changes neither its directory nor the other cluster. Without --join it starts as before.
func TestRefusesOtherCluster(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	one := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	two := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	n := two.Nodes[0]
	if code := two.Terminate(n); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	before := cluster.ReadFile(t, filepath.Join(n.Dir, "node.json"))
	args := two.Args()
	two.AddArgs("--join", one.Nodes[0].Addr.Gossip)
	two.Restart(n)
	awaitProblem(t, two, n, admin.ClusterMistaken, "refuses writes", "another cluster", one.Nodes[0].Addr.Gossip)
	two.Terminate(n)
	two.SetArgs(args...)
	if after := cluster.ReadFile(t, filepath.Join(n.Dir, "node.json")); after != before {
		t.Errorf("node.json was changed from %s to %s", before, after)
	}
	two.Restart(n)
	two.WaitHealthy()
	for _, c := range []*cluster.Cluster{one, two} {
		st, err := c.Status(c.Nodes[0])
		if err != nil || len(st.Nodes) != 1 || st.Nodes[0].ID != c.Nodes[0].Addr.NodeID {
			t.Errorf("nodes %+v: %v", st.Nodes, err)
		}
	}
}
