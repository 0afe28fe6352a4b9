package operation

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestUnsafeIsRefused asks for changes that would cost data or redundancy. Each ends with exit code 3 and
// its reason, and leaves the map alone. Nodes A, B and C have the only shard, and D has none.
func TestUnsafeIsRefused(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1, Hosts: func(i int) cluster.Host { return cluster.Host{Args: []string{"--locality", fmt.Sprint("zone=", i)}} }})
	cluster.WaitReplicas(t, c, 3)
	first := c.Nodes[0]
	cluster.MustOperate(t, first, "SHARD PIN 1")
	c.Add()
	c.WaitHealthy()
	ids := strings.NewReplacer("A", first.ID(), "B", c.Nodes[1].ID(), "C", c.Nodes[2].ID(), "D", c.Nodes[3].ID())
	changes := func() int { return len(cluster.Logged(c, "the cluster map was changed")) }
	refused := func(lines ...string) {
		t.Helper()
		before := changes()
		for _, line := range lines {
			command, why, _ := strings.Cut(line, ": ")
			cluster.Eventually(t, line, func() bool { // a leader that is new has other reasons for a moment
				code, out := cluster.Exec(t, append(strings.Fields(ids.Replace(command)), "--addr", first.Addr.Client)...)
				if code == 0 {
					t.Fatalf("%s is accepted: %s", command, out)
				}
				t.Logf("%s: %d, %s", command, code, out)
				return code == 3 && strings.Contains(out, why)
			})
		}
		if after := changes(); after != before {
			t.Errorf("the map has changed %d times", after-before)
		}
	}
	refused(
		"cluster set replicas 1 --yes: instead of 3",
		"node forget B --yes: is alive",
		"node replace B D --yes: same place",
		"shard move 1 A B --yes: has a replica of shard 1 already",
		"shard transfer 1 D: has no replica",
	)
	cluster.MustOperate(t, first, ids.Replace("node drain C"))
	refused("node drain B: drained already", "shard transfer 1 C: is drained")
	cluster.MustOperate(t, first, ids.Replace("node undrain C"))

	cluster.MustOperate(t, first, ids.Replace("node decommission D"))
	refused("node decommission B --yes: only 2 active nodes would stay")
	cluster.MustOperate(t, first, ids.Replace("node undrain D"))

	c.Kill(c.Nodes[2])
	cluster.Eventually(t, "gossip misses the node", func() bool {
		st, _ := c.Status(first)
		return slices.ContainsFunc(st.Nodes, func(n admin.NodeStatus) bool { return n.ID == c.Nodes[2].ID() && !n.Alive })
	})
	refused(
		"node drain B: no majority",
		"node can-stop B: no majority",
		"node forget C --yes: may still need its replica",
		"node forget C --lost --yes: other nodes can get the replica",
		"node replace B C --yes: gossip does not reach",
		"shard transfer 1 C: does not answer",
	)
}
