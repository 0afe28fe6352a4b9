package imports

import (
	"fmt"
	"testing"

	"millrace/test/cluster"
)

// TestDeleteMatchesOnAllNodes deletes through nodes whose SCAN covers only the shards that they lead. With one shard, two of them lead none.
func TestDeleteMatchesOnAllNodes(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 1, Args: []string{"--keyspace-scope", "node"}})
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	one := onDatabase(t, cl, 1)
	cluster.MustSend(t, cl, "SET", "kept", 1)
	cluster.MustSend(t, one, "SET", "cache:0", 1)
	for _, n := range c.Nodes {
		for i := range 5 {
			cluster.MustSend(t, cl, "SET", fmt.Sprint("cache:", i), 1)
		}
		cluster.MustExec(t, 0, "key", "delete", "--match=*cache:*", "--yes", "--addr="+n.Addr.Client)
		if left := cl.Exists(t.Context(), "kept", "cache:0", "cache:1", "cache:2", "cache:3", "cache:4").Val(); left != 1 {
			t.Errorf("%d keys are left, want 1", left)
		}
	}
	if one.Exists(t.Context(), "cache:0").Val() != 1 {
		t.Error("the key of database 1 is gone")
	}
}
