package streams

import (
	"testing"

	"millrace/test/cluster"
)

// TestReadOnlyNeverGoesBack writes and reads in turn on a READONLY connection to a follower, which learns of each commit late.
func TestReadOnlyNeverGoesBack(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	cl := cluster.NewClient(cluster.Others(c, c.Leader(c.Nodes[0], 1))[0].Addr.Client)
	defer cl.Close()
	conn := cl.Conn()
	defer conn.Close()
	if err := conn.ReadOnly(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		wrote, err := conn.Incr(t.Context(), "k").Result()
		if err != nil { // the leader has changed
			continue
		}
		if read, err := conn.Get(t.Context(), "k").Int64(); err != nil || read < wrote {
			t.Fatalf("wrote %d, and then read %d, %v", wrote, read, err)
		}
	}
}
