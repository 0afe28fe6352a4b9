package main

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

func TestMain(m *testing.M) { os.Exit(cluster.RunMain(m)) }

func TestGoWorker(t *testing.T) {
	testJobs(t, func(ctx context.Context, rdb *redis.Client) {
		for ctx.Err() == nil {
			_ = workOnce(ctx, rdb, "go") // jobs and nodes fail on purpose
		}
	})
}

func TestPythonWorker(t *testing.T) {
	const python = "/usr/bin/python3"
	if testing.Short() || exec.Command(python, "-c", "import redis").Run() != nil {
		t.Skip("it needs python3-redis, and a run without -short")
	}
	testJobs(t, func(ctx context.Context, rdb *redis.Client) {
		if out, err := exec.CommandContext(ctx, python, "worker.py", rdb.Options().Addr).CombinedOutput(); ctx.Err() == nil {
			t.Errorf("the worker has ended: %v\n%s", err, out)
		}
	})
}

// testJobs kills the leader while jobs are delayed, pending and due again. Each good job must be done, and each broken one
// must become one dead letter.
func testJobs(t *testing.T, worker func(context.Context, *redis.Client)) {
	const good, broken = 90, 10
	c := cluster.Start(t, cluster.Options{Shards: 1})
	leader := c.Leader(c.Nodes[0], 1)
	other := c.Nodes[(slices.Index(c.Nodes, leader)+1)%len(c.Nodes)]
	rdb := redis.NewClient(&redis.Options{Addr: other.Addr.Client, ReadTimeout: 20 * time.Second})
	defer rdb.Close()
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	until := func(goal string, reached func() bool) {
		for ; !reached(); time.Sleep(50 * time.Millisecond) {
			if ctx.Err() != nil {
				t.Fatal("not in time: ", goal)
			}
		}
	}
	done := func(task string) int {
		return len(slices.DeleteFunc(rdb.HVals(ctx, "done").Val(), func(v string) bool { return v != task }))
	}

	until("the queue is declared", func() bool { return declare(ctx, rdb, "1s") == nil })
	wg.Go(func() { worker(ctx, rdb) })
	for i := range good + broken {
		task := "mail"
		if i < broken {
			task = "broken"
		}
		until("a job is added", func() bool {
			return rdb.Do(ctx, "XADD", jobs, "IDMP", "test", i, "DELAY", 30*i, "*", "task", task).Err() == nil
		})
	}
	until("the worker has begun", func() bool { return done("mail") > 0 })
	c.Kill(leader)
	until("all jobs are over", func() bool {
		return done("mail") == good && done("report") >= 3 && rdb.XLen(ctx, dead).Val() == broken
	})
	until("nothing is pending, and no letter has followed", func() bool {
		p, err := rdb.XPending(ctx, jobs, group).Result()
		return err == nil && p.Count == 0 && rdb.XLen(ctx, dead).Val() == broken
	})
	until("go-redis reads XINFO", func() bool {
		return rdb.XInfoStreamFull(ctx, jobs, 0).Err() == nil && rdb.XInfoGroups(ctx, jobs).Err() == nil && rdb.XInfoConsumers(ctx, jobs, group).Err() == nil
	})
}
