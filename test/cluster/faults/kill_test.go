package faults

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"millrace/test/cluster"
)

var (
	killDuration = flag.Duration("kill-duration", 15*time.Second, "how long TestKillNodes kills nodes")
	killSeed     = flag.Uint64("kill-seed", 0, "seed of TestKillNodes; 0: a new one")
)

// TestKillNodes kills a random node with SIGKILL every few seconds, and sometimes all nodes,
// while producers and consumers work. Then it checks every invariant.
func TestKillNodes(t *testing.T) {
	seed := *killSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	c := cluster.Start(t, cluster.Options{})
	l := cluster.NewLedger()
	streams := make([]string, cluster.WorkerStreams)
	for i := range streams {
		streams[i] = fmt.Sprintf("kill-%d", i)
	}
	cluster.CreateGroups(t, c, streams)

	ctx, stopWriters := context.WithCancel(context.Background())
	defer stopWriters()
	var writers, consumers sync.WaitGroup
	for w := range cluster.Producers {
		writers.Go(func() { cluster.Produce(ctx, c, l, w, streams) })
	}
	readCtx, stopConsumers := context.WithCancel(context.Background())
	defer stopConsumers()
	for k := range cluster.Consumers {
		consumers.Go(func() { cluster.Consume(readCtx, c, l, fmt.Sprintf("consumer-%d", k), streams) })
	}
	kills, worst := killAtRandom(t, c, l, rand.New(rand.NewPCG(seed, 0)), streams)
	stopWriters()
	writers.Wait()
	c.WaitHealthy()
	cluster.AwaitDrained(t, c, streams)
	stopConsumers()
	consumers.Wait()

	for i, n := range c.Nodes {
		cluster.CheckReplica(t, l, fmt.Sprintf("node %d", i+1), n, streams)
	}
	acked, unknown, refused, finished := l.Counts()
	t.Logf("%d kills; %d XADDs acknowledged, %d unknown, %d refused; %d XACKs; writes resumed after at most %v", kills, acked, unknown, refused, finished, worst.Round(time.Millisecond))
	if acked == 0 || finished == 0 {
		t.Error("nothing was acknowledged, so the run proves nothing")
	}
	for _, p := range l.Problems() {
		t.Error(p)
	}
}

// killAtRandom kills and restarts nodes for -kill-duration: one random node in four of five
// rounds, and all nodes in the fifth. It returns the number of kills and the longest time
// until writes resumed after the kill of one node.
func killAtRandom(t *testing.T, c *cluster.Cluster, l *cluster.Ledger, rng *rand.Rand, streams []string) (kills int, worst time.Duration) {
	t.Helper()
	for end, round := time.Now().Add(*killDuration), 1; time.Now().Before(end); round++ {
		time.Sleep(time.Duration(1500+rng.IntN(2000)) * time.Millisecond)
		if round%5 == 0 {
			for _, n := range c.Nodes {
				c.Kill(n)
			}
			kills += len(c.Nodes)
			cluster.RestartAll(t, c)
		} else {
			n := c.Nodes[rng.IntN(len(c.Nodes))]
			at := time.Now()
			c.Kill(n)
			kills++
			waitResumed(l, at, streams)
			took, which := l.Resumed(at, streams)
			worst = max(worst, took)
			if took > cluster.ResumeWithin && !cluster.Race {
				l.Problem("writes to %s resumed %v after node %d was killed", which, took, n.Index+1)
			}
			c.Restart(n)
		}
		c.WaitHealthy()
	}
	return kills, worst
}

// waitResumed waits until a write to each stream has been acknowledged after at, but at most
// for twice the promised time.
func waitResumed(l *cluster.Ledger, at time.Time, streams []string) {
	for deadline := at.Add(2 * cluster.ResumeWithin); time.Now().Before(deadline); time.Sleep(cluster.Poll) {
		before := time.Now()
		if took, _ := l.Resumed(at, streams); took < before.Sub(at) {
			return
		}
	}
}
