package placement

import (
	"context"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestForget removes a killed node. That is refused until another node can keep its replicas.
// Started again on its old directory, the removed node learns of it, and ends with exit code 13.
func TestForget(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 2})
	gone := c.Nodes[2]
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	forget := func() error {
		reply, err := cl.Do(context.Background(), "CLUSTER", "FORGET", gone.ID()).Result()
		if err == nil && reply != "OK" {
			t.Errorf("FORGET answers %v", reply)
		}
		return err
	}
	if err := forget(); err == nil || !strings.Contains(err.Error(), "only 2 active nodes would stay") {
		t.Fatalf("FORGET of one of three nodes: %v", err)
	}
	cluster.WaitReplicas(t, c, 3) // so that the meta group can lose a node
	c.Add()
	c.WaitHealthy()
	c.Kill(gone)
	// The killed node may have led the meta group, and a call on its way there is in doubt.
	cluster.Eventually(t, "FORGET is accepted", func() bool { return forget() == nil })
	cluster.Eventually(t, "the node is removed, and all shards have three replicas", func() bool {
		st, err := c.Status(c.Nodes[0])
		return err == nil && !slices.ContainsFunc(st.Nodes, func(n admin.NodeStatus) bool { return n.ID == gone.ID() }) &&
			!slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool { return len(s.Replicas) != 3 })
	})
	c.Restart(gone)
	if code := c.Ended(gone); code != 13 || !strings.Contains(c.LogTail(gone, 20), "start it on an empty directory") {
		t.Errorf("exit code %d\n%s", code, c.LogTail(gone, 5))
	}
}
