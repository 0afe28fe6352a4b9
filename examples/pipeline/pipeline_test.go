package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"millrace/test/cluster"
)

func TestMain(m *testing.M) {
	redis.SetLogger(&logging.VoidLogger{}) // nodes are down on purpose
	os.Exit(cluster.RunMain(m))
}

// TestPipeline squares numbers while workers die, others are slower than the time after which they lose
// their entries, and the leader is killed. There must be one result for each number.
func TestPipeline(t *testing.T) {
	const count = 400
	c := cluster.Start(t, cluster.Options{Shards: 1})
	rdb := connect(c.Addrs(), "")
	defer rdb.Close()
	ctx, stop := context.WithTimeout(context.Background(), 4*time.Minute)
	defer stop()
	if err := ensureGroup(ctx, rdb); err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for i := range 4 {
		wg.Go(func() { mortals(ctx, t, rdb, fmt.Sprintf("mortal-%d", i)) })
	}
	wg.Go(func() {
		slow := squarer("slow", time.Second)
		square := slow.Transform
		slow.Transform = func(m redis.XMessage) (string, string) {
			time.Sleep(300 * time.Millisecond) // so that it loses most of a batch
			return square(m)
		}
		if err := slow.Run(ctx, rdb); err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	})

	for round := range 2 {
		if err := produce(ctx, rdb, numbers, round*count/2+1, (round+1)*count/2); err != nil {
			t.Fatal(err)
		}
		leader := c.Leader(c.Nodes[0], 1)
		c.Kill(leader)
		c.Restart(leader)
		c.WaitHealthy()
	}
	for {
		p, err := rdb.XPending(ctx, numbers, group).Result()
		g, err2 := rdb.XInfoGroups(ctx, numbers).Result()
		if err == nil && err2 == nil && p.Count == 0 && g[0].Lag == 0 {
			break
		}
		if err := pause(ctx, fmt.Errorf("there are entries left")); err != nil {
			t.Fatalf("%v: %+v, %+v", err, p, g)
		}
	}

	in, err := rdb.XRange(ctx, numbers, "-", "+").Result()
	if err != nil {
		t.Fatal(err)
	}
	out, err := rdb.XRange(ctx, squares, "-", "+").Result()
	if err != nil {
		t.Fatal(err)
	}
	results := map[string]int{}
	for _, m := range out {
		results[fmt.Sprint(m.Values["square"])]++
	}
	for n := 1; n <= count; n++ {
		if k := fmt.Sprint(n * n); results[k] != 1 {
			t.Errorf("%d has %d results", n, results[k])
		}
	}
	if len(in) != count || len(out) != count {
		t.Errorf("%d numbers have %d results", len(in), len(out))
	}
}

// mortals runs one worker after another. Each dies after a second, in the middle of its work.
func mortals(ctx context.Context, t *testing.T, rdb redis.UniversalClient, name string) {
	for life := 0; ctx.Err() == nil; life++ {
		dying, die := context.WithTimeout(ctx, time.Second)
		w := squarer(fmt.Sprintf("%s-%d", name, life), time.Second)
		if err := w.Run(dying, rdb); err != nil && dying.Err() == nil {
			t.Error(err)
		}
		die()
	}
}
