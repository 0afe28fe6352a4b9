package streams

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// loseReply has a node die between the commit of a pop and its reply. The element "job" of the list key is leased afterwards.
func loseReply(t *testing.T, c *cluster.Cluster, key string) (survivor *cluster.Node) {
	t.Helper()
	leader := c.Leader(c.Nodes[0], 1)
	victim := cluster.Others(c, leader)[0]
	worker, producer := cluster.NewClient(victim.Addr.Client), cluster.NewClient(leader.Addr.Client)
	defer worker.Close()
	defer producer.Close()
	answer := make(chan *redis.Cmd, 1)
	go func() { answer <- worker.Do(t.Context(), "BRPOP", key, 0) }()
	cluster.Eventually(t, "the pop waits", func() bool { return cluster.HasMetric(c, leader, `millrace_shard_blocked_calls\{shard="1"\} 1`) })
	c.Pause(victim)
	if err := producer.LPush(t.Context(), key, "job").Err(); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, "the pop is committed", func() bool { n, err := producer.LLen(t.Context(), key).Result(); return n == 0 && err == nil })
	c.Kill(victim)
	if got := <-answer; got.Err() == nil {
		t.Fatalf("the worker has got %v", got)
	}
	c.Restart(victim)
	c.WaitHealthy()
	return leader
}

// TestLostPopReturns kills the node of a client between the commit of its pop and the reply. The lease goes through a split and
// a backup. Then the element returns, in the cluster and in the restored one.
func TestLostPopReturns(t *testing.T) {
	t.Parallel()
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--enable-debug"}})
	cluster.WaitReplicas(t, c, 3)
	if got := cluster.Ask(t, c.Nodes[0].Addr.Client, "CONFIG SET pop-lease 1h\r\n"); got != "+OK" {
		t.Fatal(got)
	}
	survivor := loseReply(t, c, "jobs")
	cluster.BySplit(t, c)
	c.WaitHealthy()
	repo, dir := filepath.Join(t.TempDir(), "repo"), filepath.Join(t.TempDir(), "data")
	cluster.MustExec(t, 0, "backup", "init", repo)
	cluster.MustExec(t, 0, "backup", "create", repo, cluster.AddrFlag(c))
	cluster.MustExec(t, 0, "backup", "restore", repo, dir, "--yes")
	restored := cluster.StartOn(t, dir, "--enable-debug").Nodes[0]
	for _, n := range append(slices.Clone(c.Nodes), restored) {
		if got := cluster.Ask(t, n.Addr.Client, "DEBUG CLOCK-OFFSET 3600000\r\n"); got != ":3600000" {
			t.Fatal(got)
		}
	}
	for _, n := range []*cluster.Node{survivor, restored} {
		cl := cluster.NewClient(n.Addr.Client)
		defer cl.Close()
		if got, err := cl.BRPop(t.Context(), cluster.HealthyTimeout, "jobs").Result(); err != nil || got[1] != "job" {
			t.Errorf("%v, %v", got, err)
		}
	}
	cluster.Eventually(t, "the return is counted", func() bool { return cluster.HasMetric(c, survivor, `millrace_pops_returned_total 1\n`) })
}

// A blocked pop is a new call for the next leader, so it no longer ignores a key that has changed its type.
func TestPopFindsOtherTypeAfterLeaderKill(t *testing.T) {
	t.Parallel()
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	leader := c.Leader(c.Nodes[0], 1)
	cl := cluster.NewClient(cluster.Others(c, leader)[0].Addr.Client)
	defer cl.Close()
	answer := make(chan error, 1)
	go func() { answer <- cl.BLPop(t.Context(), cluster.HealthyTimeout, "jobs").Err() }()
	cluster.Eventually(t, "the pop waits", func() bool { return cluster.HasMetric(c, leader, `millrace_shard_blocked_calls\{shard="1"\} 1`) })
	if err := cl.Set(t.Context(), "jobs", "text", 0).Err(); err != nil {
		t.Fatal(err)
	}
	c.Kill(leader)
	if err := <-answer; !redis.HasErrorPrefix(err, "WRONGTYPE") {
		t.Errorf("BLPOP: %v, want WRONGTYPE", err)
	}
}

// TestPopsAcrossLeaderKill has workers on a node that stays, while the leader is killed. Each element comes exactly once.
func TestPopsAcrossLeaderKill(t *testing.T) {
	t.Parallel()
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	leader := c.Leader(c.Nodes[0], 1)
	home := cluster.Others(c, leader)[0]
	cl := cluster.NewClient(home.Addr.Client)
	defer cl.Close()
	const jobs = 2000
	elements := make([]any, jobs)
	for i := range elements {
		elements[i] = fmt.Sprint(i)
	}
	if err := cl.RPush(t.Context(), "jobs", elements...).Err(); err != nil {
		t.Fatal(err)
	}
	got := make(chan string, 2*jobs)
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			cl := cluster.NewClient(home.Addr.Client)
			defer cl.Close()
			for {
				v, err := cl.BLPop(t.Context(), cluster.HealthyTimeout, "jobs").Result()
				if err != nil {
					t.Error(err)
				}
				if err != nil || v[1] == "end" {
					return
				}
				got <- v[1]
			}
		})
	}
	seen := make(map[string]bool)
	for len(seen) < jobs && !t.Failed() {
		select {
		case job := <-got:
			if seen[job] {
				t.Errorf("%s has come twice", job)
			}
			if seen[job] = true; len(seen) == jobs/4 {
				c.Kill(leader)
			}
		case <-time.After(cluster.HealthyTimeout):
			t.Errorf("%d of %d jobs have come", len(seen), jobs)
		}
	}
	// The leader cannot foresee the pushes of a script.
	if err := cl.Eval(t.Context(), "for i = 1, 8 do redis.call('RPUSH', KEYS[1], 'end') end return 1", []string{"jobs"}).Err(); err != nil {
		t.Error(err)
	}
	workers.Wait()
	cluster.Eventually(t, "all pops are confirmed", func() bool { return cluster.HasMetric(c, home, `millrace_pops_unconfirmed 0\n`) })
	if !cluster.HasMetric(c, home, `millrace_pops_returned_total 0\n`) {
		t.Error("an element has waited for the end of its lease")
	}
}
