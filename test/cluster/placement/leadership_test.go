package placement

import (
	"encoding/json"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestTransferShowsNewLeader checks that the reply to a transfer describes the shard after the election.
func TestTransferShowsNewLeader(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	first := c.Nodes[0]
	cluster.MustOperate(t, first, "SHARD PIN 1")
	for i := range 9 {
		to := c.Nodes[i%len(c.Nodes)].ID()
		var reply string
		cluster.Eventually(t, "the transfer is accepted", func() bool {
			code, out := cluster.Exec(t, "shard", "transfer", "1", to, "-o", "json", "--addr", first.Addr.Client)
			reply = out
			return code == 0
		})
		var shards []admin.ShardStatus
		if err := json.Unmarshal([]byte(reply), &shards); err != nil {
			t.Fatalf("%v: %s", err, reply)
		}
		if len(shards) != 1 || shards[0].Leader != to || len(shards[0].Replicas) != 3 {
			t.Fatalf("want the leader %s and three replicas, got %s", to, reply)
		}
	}
}
