package cluster

import (
	"cmp"
	"context"
	"testing"
	"time"
)

// Eventually waits until ok returns true, and fails the test after HealthyTimeout.
func Eventually(t *testing.T, goal string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(HealthyTimeout); !ok(); time.Sleep(5 * Poll) {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %v", goal, HealthyTimeout)
		}
	}
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// WaitReplicas waits until every shard has want voters that answer.
func WaitReplicas(t *testing.T, c *Cluster, want int) {
	t.Helper()
	for deadline := time.Now().Add(HealthyTimeout); ; time.Sleep(5 * Poll) {
		st, err := c.Status(c.Nodes[0])
		fewest := want
		for _, s := range st.Shards {
			voters := 0
			for _, r := range s.Replicas {
				if r.Voter && r.Reached {
					voters++
				}
			}
			fewest = min(fewest, voters)
		}
		if err == nil && fewest == want && len(st.Shards) > 1 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("a shard has %d voters after %v: %+v %v\n%s", fewest, HealthyTimeout, st, err, c.LogTail(c.Nodes[0], 40))
		}
	}
}

// waitApplied waits until the replicas of node n have applied all that is committed now. A READONLY
// read cannot tell that, because the leader answers it while a restarted replica replays its log.
func waitApplied(t *testing.T, n *Node) {
	t.Helper()
	cl := NewClient(n.Addr.Client)
	defer cl.Close()
	commits := map[uint32]uint64{} // by shard: the first commit index that its leader reported
	Eventually(t, "the node has applied all committed records", func() bool {
		shards, err := ShardAction(cl, "LIST")
		for _, s := range shards {
			if s.Leader == "" {
				return false
			}
			commits[s.ID] = cmp.Or(commits[s.ID], s.Commit)
			for _, r := range s.Replicas {
				if r.Node == n.ID() && r.Applied < commits[s.ID] {
					return false
				}
			}
		}
		return err == nil
	})
}
