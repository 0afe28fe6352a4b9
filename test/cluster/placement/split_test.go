package placement

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

var splitsUnderLoad = flag.Int("splits", 6, "splits of TestSplitUnderLoad, an even number up to 200")

// TestSplitUnderLoad splits shards while producers and consumers work. A node is killed in the middle of every
// other split, and once all nodes. Nothing that was acknowledged is lost or done twice.
func TestSplitUnderLoad(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
	c := cluster.Start(t, cluster.Options{Shards: 1})
	l := cluster.NewLedger()
	streams := make([]string, cluster.WorkerStreams)
	for i := range streams {
		streams[i] = fmt.Sprintf("split-%d", i)
	}
	cluster.CreateGroups(t, c, streams)
	ctx, stopWriters := context.WithCancel(context.Background())
	defer stopWriters()
	readCtx, stopConsumers := context.WithCancel(context.Background())
	defer stopConsumers()
	var writers, consumers sync.WaitGroup
	for w := range 6 {
		writers.Go(func() { cluster.Produce(ctx, c, l, w, streams) })
	}
	for k := range 3 {
		consumers.Go(func() { cluster.Consume(readCtx, c, l, fmt.Sprintf("consumer-%d", k), streams) })
	}

	splits := *splitsUnderLoad
	for i := range splits {
		var id uint32
		cluster.Eventually(t, "a split begins", func() (ok bool) { id, ok = cluster.SplitOne(c.Nodes[i%3]); return ok })
		if i%2 == 1 {
			time.Sleep(time.Duration(rng.IntN(150)) * time.Millisecond)
			victims := c.Nodes[rng.IntN(3):][:1]
			if i == splits-1 {
				victims = c.Nodes
			}
			for _, n := range victims {
				c.Kill(n)
			}
			for _, n := range victims {
				if err := c.Launch(n); err != nil {
					t.Fatal(err)
				}
			}
		}
		cluster.Eventually(t, fmt.Sprintf("shard %d is split", id), func() bool { return cluster.SplitDone(c, c.Nodes[0], id) })
		c.WaitHealthy()
	}
	stopWriters()
	writers.Wait()
	cluster.AwaitDrained(t, c, streams)
	stopConsumers()
	consumers.Wait()
	for i, n := range c.Nodes {
		cluster.CheckReplica(t, l, fmt.Sprintf("node %d", i+1), n, streams)
	}
	acked, unknown, refused, finished := l.Counts()
	t.Logf("%d splits; %d XADDs acknowledged, %d unknown, %d refused; %d XACKs", splits, acked, unknown, refused, finished)
	if acked == 0 || finished == 0 {
		t.Error("nothing was acknowledged, so the run proves nothing")
	}
	for _, p := range l.Problems() {
		t.Error(p)
	}
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	for line, want := range map[string]string{
		"SHARD SPLIT 1": "ERR no shard \"1\"", "SHARD SPLIT x": "ERR no shard", "SHARD SPLIT 99999": "ERR no shard",
		fmt.Sprint("SHARD SPLIT ", 2*splits+1, " 0"): "ERR no shard can be split at slot 0",
	} {
		if err := cl.Do(context.Background(), cluster.ToAny(strings.Fields("MILLRACE "+line))...).Err(); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
}

// TestSplitThenPowerCut kills all nodes just after an idle shard was split, when little was written since. All
// keys are there after the start.
func TestSplitThenPowerCut(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	const keys = 100
	for i := range keys {
		if err := cl.Set(t.Context(), fmt.Sprintf("key-%d", i), i, 0).Err(); err != nil {
			t.Fatal(err)
		}
	}
	cl.Close()
	var id uint32
	cluster.Eventually(t, "a split begins", func() (ok bool) { id, ok = cluster.SplitOne(c.Nodes[0]); return ok })
	cluster.Eventually(t, "the shard is split", func() bool { return cluster.SplitDone(c, c.Nodes[0], id) })
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	for _, n := range c.Nodes {
		if err := c.Launch(n); err != nil {
			t.Fatal(err)
		}
	}
	c.WaitHealthy()
	for i, n := range c.Nodes {
		if log := c.LogTail(n, 1000); strings.Contains(log, "installed a snapshot") {
			t.Errorf("node %d had lost its replica of an heir:\n%s", i+1, log)
		}
	}
	cl = cluster.NewClient(c.Nodes[1].Addr.Client)
	defer cl.Close()
	if n, err := cl.DBSize(t.Context()).Result(); n != keys || err != nil {
		t.Errorf("%d of %d keys are left: %v", n, keys, err)
	}
}

// TestSplitThenLeaderLost kills the leader of a shard between its split and its removal from the map. The controller has no
// replica of that shard, so it must ask for the next leader. Otherwise the lost node could never be forgotten.
func TestSplitThenLeaderLost(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 5, Shards: 5})
	node := func(id string) *cluster.Node {
		return c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID() == id })]
	}
	var controller, leader *cluster.Node
	var id uint32
	cluster.Eventually(t, "a shard has no replica on the controller's node", func() bool {
		st, err := c.Status(c.Nodes[0])
		if err != nil || st.Shards[0].Leader == "" {
			return false
		}
		controller = node(st.Shards[0].Leader)
		for _, s := range st.Shards[1:] {
			if s.Leader != "" && s.Leader == s.Preferred && !slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Node == controller.ID() }) {
				id, leader = s.ID, node(s.Leader)
			}
		}
		return leader != nil
	})
	cl := cluster.NewClient(controller.Addr.Client)
	defer cl.Close()
	if err := cl.Do(t.Context(), "MILLRACE", "SHARD", "SPLIT", id).Err(); err != nil {
		t.Fatal(err)
	}
	ended := func() (replicas int) {
		for _, n := range c.Nodes {
			replicas += min(strings.Count(c.LogTail(n, 50), `msg="the shard was split"`), 1)
		}
		return replicas
	}
	for end := time.Now().Add(time.Minute); ended() < 3; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the shard was not split")
		}
	}
	lost := leader.ID()
	c.Kill(leader)
	cluster.Eventually(t, "the node is forgotten", func() bool { return cl.Do(t.Context(), "CLUSTER", "FORGET", lost).Err() == nil })
	cluster.Eventually(t, "the node is off the map", func() bool {
		text, err := cl.Do(t.Context(), "CLUSTER", "NODES").Text()
		return err == nil && !strings.Contains(text, lost)
	})
}
