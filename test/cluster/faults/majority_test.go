package faults

import (
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestLostMajority kills two of three nodes. The status of the third says once that nothing has a leader,
// and which nodes to start. One of them is enough.
func TestLostMajority(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 4})
	cluster.Eventually(t, "all nodes have a vote on the cluster map", func() bool {
		st, err := c.Status(c.Nodes[2])
		return err == nil && len(st.Shards) > 0 && len(st.Shards[0].Replicas) == 3 &&
			!slices.ContainsFunc(st.Shards[0].Replicas, func(r admin.ReplicaStatus) bool { return !r.Voter })
	})
	last := c.Nodes[2]
	c.Kill(c.Nodes[0])
	c.Kill(c.Nodes[1])
	var critical []admin.Problem
	cluster.Eventually(t, "the problem is named", func() bool {
		st, _ := c.Status(last)
		critical = nil
		for _, p := range st.Problems {
			if p.Severity == admin.Critical {
				critical = append(critical, p)
			}
		}
		return len(critical) == 1 && critical[0].Code == "no-leader" && strings.Contains(critical[0].Text, "all shards and the cluster map: this node reaches 1 of 3 nodes") &&
			strings.Contains(critical[0].Text, c.Nodes[0].Addr.Peer) && strings.Contains(critical[0].Text, c.Nodes[1].Addr.Peer)
	})
	c.Restart(c.Nodes[0])
	cluster.Eventually(t, "the shards have leaders again", func() bool {
		st, _ := c.Status(last)
		for _, p := range st.Problems {
			if p.Severity == admin.Critical {
				return false
			}
		}
		return len(st.Shards) > 0
	})
}
