package streams

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// TestLimitsSurviveTheLeader uses up a RATE and a MAX-PENDING, and kills the leader. The next one delivers nothing more.
func TestLimitsSurviveTheLeader(t *testing.T) {
	t.Parallel()
	o := cluster.Options{Shards: 1}
	if _, set := os.LookupEnv("MUTANT"); set { // by test/mutants; the servers inherit it
		o.Binary = filepath.Join(t.TempDir(), "millrace")
		if err := cluster.Build(o.Binary, "-tags", "mutants"); err != nil {
			t.Fatal(err)
		}
	}
	c := cluster.Start(t, o)
	ctx, cl := t.Context(), cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	limits := map[string]string{"RATE": "3/1h", "MAX-PENDING": "3"} // each group has the name of its limit
	for name, value := range limits {
		if err := cl.Do(ctx, "XGROUP", "CREATE", "s", name, 0, "MKSTREAM", name, value).Err(); err != nil {
			t.Fatal(err)
		}
	}
	for range 10 {
		if err := cl.Do(ctx, "XADD", "s", "*", "f", "v").Err(); err != nil {
			t.Fatal(err)
		}
	}
	// expect counts pending entries, because a read without a reply may have delivered some.
	expect := func(cl *redis.Client, when string) {
		for name, value := range limits {
			var pending *redis.XPending
			cluster.Eventually(t, "the group is read "+when, func() bool {
				err := cl.Do(ctx, "XREADGROUP", "GROUP", name, "alice", "STREAMS", "s", ">").Err()
				if err == nil || errors.Is(err, redis.Nil) {
					pending, err = cl.XPending(ctx, "s", name).Result()
				}
				return err == nil
			})
			if pending.Count != 3 {
				t.Fatalf("%s %s has delivered %d entries %s", name, value, pending.Count, when)
			}
		}
	}
	expect(cl, "at first")
	expect(cl, "before the kill")
	leader := c.Leader(c.Nodes[0], 1)
	c.Kill(leader)
	other := cluster.NewClient(cluster.Others(c, leader)[0].Addr.Client)
	defer other.Close()
	expect(other, "after the kill")
}
