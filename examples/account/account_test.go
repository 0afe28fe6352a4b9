package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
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

// TestAccount has 50 clients change one account while the leader of its shard is killed. Every event must follow
// from the one before it, and there must be one event for each change that was done.
func TestAccount(t *testing.T) {
	const clients, changes = 50, 4
	c := cluster.Start(t, cluster.Options{Shards: 1})
	rdb := connect(c.Addrs(), "")
	defer rdb.Close()
	ctx, stop := context.WithTimeout(context.Background(), 4*time.Minute)
	defer stop()
	var done, refused atomic.Int64
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			a := &Account{Stream: "account:joint"}
			for range changes {
				switch err := a.Change(ctx, rdb, rand.IntN(21)-10); {
				case err == nil:
					done.Add(1)
				case errors.Is(err, errFunds):
					refused.Add(1)
				default:
					t.Error(err)
					return
				}
			}
		})
	}
	for done.Load()+refused.Load() < clients*changes/4 && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	leader := c.Leader(c.Nodes[0], 1)
	c.Kill(leader)
	wg.Wait()
	c.Restart(leader)

	events, err := rdb.XRange(ctx, "account:joint", "-", "+").Result()
	if err != nil {
		t.Fatal(err)
	}
	balance := 0
	for _, e := range events {
		var amount, after int
		if _, err := fmt.Sscan(fmt.Sprint(e.Values["amount"], " ", e.Values["balance"]), &amount, &after); err != nil {
			t.Fatal(err)
		}
		if balance += amount; balance != after || balance < 0 {
			t.Fatalf("event %s adds %d and says %d, but the balance is %d", e.ID, amount, after, balance)
		}
	}
	t.Logf("%d changes were done, %d refused", done.Load(), refused.Load())
	if int(done.Load()) != len(events) || len(events) < clients {
		t.Errorf("%d changes were done, and there are %d events", done.Load(), len(events))
	}
}
