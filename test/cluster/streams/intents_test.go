package streams

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// TestTransactionsOutliveTheirRouter kills a node while its clients send transactions over all shards. The
// leaders must finish those that were committed.
func TestTransactionsOutliveTheirRouter(t *testing.T) {
	t.Parallel()
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 3})
	cluster.WaitReplicas(t, c, 3)
	ctx, streams := context.Background(), []string{"a", "b", "c"} // one on each shard
	other := cluster.NewClient(c.Nodes[1].Addr.Client)
	defer other.Close()
	var done atomic.Int64
	var wg sync.WaitGroup
	for w := range 9 {
		wg.Go(func() {
			doomed := cluster.NewClient(c.Nodes[0].Addr.Client)
			defer doomed.Close()
			for {
				tx := doomed.TxPipeline()
				for i := range streams {
					tx.XAdd(ctx, &redis.XAddArgs{Stream: streams[(w+i)%len(streams)], Values: []string{"f", "v"}})
				}
				if _, err := tx.Exec(ctx); err != nil {
					return
				}
				done.Add(1)
			}
		})
	}
	cluster.Eventually(t, "transactions are done", func() bool { return done.Load() > 200 })
	c.Kill(c.Nodes[0])
	wg.Wait()
	cluster.Eventually(t, "all transactions are whole", func() bool {
		st, _ := c.Status(c.Nodes[1]) // with a node down, the cluster is not healthy
		for _, s := range st.Shards {
			if s.Leader == "" || s.OpenIntents > 0 {
				t.Logf("shard %d has the leader %.8q and %d open intents", s.ID, s.Leader, s.OpenIntents)
				return false
			}
		}
		n := other.XLen(ctx, "a").Val()
		return len(st.Shards) > 0 && n >= done.Load() && other.XLen(ctx, "b").Val() == n && other.XLen(ctx, "c").Val() == n
	})
}
