package streams

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/internal/format/partition"
	"millrace/test/cluster"
)

// partitionOf returns the partition that has assigned an ID.
func partitionOf(id string) int {
	_, seq := cluster.SplitID(id)
	return partition.OfSeq(seq)
}

// wantPartitions checks how many partitions have assigned the IDs.
func wantPartitions(t *testing.T, ids []string, want int) {
	t.Helper()
	used := make(map[int]bool)
	for _, id := range ids {
		used[partitionOf(id)] = true
	}
	if len(used) != want {
		t.Errorf("the entries are in %d partitions, want %d", len(used), want)
	}
}

// partitionsOf returns the name and the shard of each partition.
func partitionsOf(t *testing.T, n *cluster.Node, stream string) (names []string, shards []uint32) {
	t.Helper()
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	info, err := cl.Do(t.Context(), "XPART", "INFO", stream).Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range info.(map[any]any)["partitions"].([]any) {
		p := row.(map[any]any)
		names, shards = append(names, p["name"].(string)), append(shards, uint32(p["shard"].(int64)))
	}
	return names, shards
}

// scaleAndCrash kills a node within the few milliseconds that a SCALE takes, and repeats the SCALE until it is confirmed.
func scaleAndCrash(t *testing.T, c *cluster.Cluster, victim *cluster.Node, stream string, partitions int) {
	t.Helper()
	line, via := fmt.Sprint("XPART SCALE ", stream, " ", partitions), c.Nodes[rand.N(len(c.Nodes))]
	var first sync.WaitGroup
	first.Go(func() { t.Logf("%s: %s", line, cluster.Reply(via, line)) })
	time.Sleep(rand.N(30 * time.Millisecond))
	c.Kill(victim)
	first.Wait()
	c.Restart(victim)
	cluster.Eventually(t, line, func() bool { return cluster.Reply(via, line) == "OK" })
	c.WaitHealthy()
}

// TestPartitionedStream has keyed writes, an ordered group, cursors and transactions over shards on one cluster, while the stream is
// scaled and a node is killed. Then it checks the rights of users.
func TestPartitionedStream(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3})
	cluster.WaitReplicas(t, c, 3)
	cluster.WantReply(t, c.Nodes[0], "XPART CREATE orders 2 BY k", "OK")
	keyed, moved := startKeyedLoad(t, c, "orders"), startTransfers(t, c, 2)
	keyed.goesOn()
	scaleAndCrash(t, c, c.Leader(c.Nodes[0], 1), "orders", 4)
	keyed.goesOn()
	moved.goesOn()
	moved.end()
	wantPartitions(t, keyed.end(), 4)
	checkPartitionRights(t, c)
}

// checkPartitionRights shows that ACL checks the name as it is sent, on every node.
func checkPartitionRights(t *testing.T, c *cluster.Cluster) {
	names, _ := partitionsOf(t, c.Nodes[0], "orders")
	for user, rights := range map[string]string{"byname": "~orders +@all", "direct": "~{p*}orders +@all", "reader": "%R~orders +@read"} {
		cluster.WantReply(t, c.Nodes[0], "ACL SETUSER "+user+" on >pw "+rights, "OK")
		for _, n := range c.Nodes {
			cluster.Eventually(t, "the node knows "+user, func() bool { return !strings.HasPrefix(cluster.ReplyAs(n, user, "pw", "PING"), "WRONGPASS") })
		}
	}
	for _, row := range []struct{ line, allowed string }{
		{"XADD orders * v 1", "byname"},
		{"XREADGROUP GROUP g ann STREAMS orders >", "byname"},
		{"XGROUP CREATECONSUMER orders g bob", "byname"},
		{"XPART CREATE orders 4 BY k", "byname"},
		{"XPART SCALE orders 4", "byname"},
		{"XPART INFO orders", "byname reader"},
		{"XRANGE orders - + COUNT 1", "byname reader"},
		{"XADD " + names[0] + " * v 1", "direct"}, // the empty key is in partition 0
		{"XREADGROUP GROUP g ann STREAMS " + names[0] + " >", "direct"},
		{"XLEN " + names[1], "direct"},
		{"XPART INFO journal", ""},
	} {
		for _, n := range c.Nodes {
			for _, user := range []string{"byname", "direct", "reader"} {
				cl := redis.NewClient(&redis.Options{Addr: n.Addr.Client, Username: user, Password: "pw"})
				err := cl.Do(t.Context(), cluster.ToAny(strings.Fields(row.line))...).Err()
				cl.Close()
				allowed := strings.Contains(row.allowed, user)
				if allowed && err != nil && err != redis.Nil || !allowed && !redis.HasErrorPrefix(err, "NOPERM") {
					t.Errorf("%s as %s: %v; allowed is %v", row.line, user, err, allowed)
				}
			}
		}
	}
}

// TestScaleUnderKills scales three streams from 2 to 4 and 12 partitions, with each node killed during each step. An ordinary stream
// has the same clients.
func TestScaleUnderKills(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3})
	cluster.WaitReplicas(t, c, 3)
	ordinary := startKeyedLoad(t, c, "ordinary")
	for i, victim := range c.Nodes {
		stream := fmt.Sprint("orders-", i)
		cluster.WantReply(t, victim, "XPART CREATE "+stream+" 2 BY k", "OK")
		l := startKeyedLoad(t, c, stream)
		for _, partitions := range []int{4, 12} {
			l.goesOn()
			scaleAndCrash(t, c, victim, stream, partitions)
		}
		l.goesOn()
		wantPartitions(t, l.end(), 12)
	}
	ordinary.end()
	cluster.WantSameCopies(t, c)
}

// TestCursorsWithWrongClocks kills each leader while the nodes' clocks are two seconds apart. Three replicas stamp their records with
// the median of their clocks, so it takes single replicas to keep the partitions' IDs that far apart.
func TestCursorsWithWrongClocks(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			c := cluster.Start(t, cluster.Options{Shards: 3, Args: []string{"--enable-debug", "--replicas", strconv.Itoa(replicas)}})
			cluster.WaitReplicas(t, c, replicas)
			if replicas == 1 {
				awaitOneShardEach(t, c)
			}
			skew := func(n *cluster.Node) {
				offset := strconv.Itoa(2000 * n.Index)
				cluster.WantReply(t, n, "DEBUG CLOCK-OFFSET "+offset, offset)
			}
			for _, n := range c.Nodes {
				skew(n)
			}
			cluster.WantReply(t, c.Nodes[0], "XPART CREATE orders 6 BY k", "OK")
			l := startKeyedLoad(t, c, "orders")
			for shard := range uint32(3) {
				l.goesOn()
				leader := c.Leader(c.Nodes[0], shard+1)
				cluster.Crash(c, leader)
				skew(leader)
			}
			l.goesOn()
			wantPartitions(t, l.end(), 6)
		})
	}
}

// awaitOneShardEach waits until each node has the only replica of one shard with slots.
func awaitOneShardEach(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	cluster.Eventually(t, "each node has one shard", func() bool {
		leaders := make(map[string]bool)
		for _, s := range c.HealthyStatus(c.Nodes[0]).Shards {
			if s.ID != 0 && len(s.Replicas) == 1 && s.Unsettled == "" {
				leaders[s.Leader] = true
			}
		}
		return len(leaders) == len(c.Nodes)
	})
}

// addKeyed adds n entries, whose keys a function of their number gives, and returns their IDs.
func addKeyed(t *testing.T, cl *redis.Client, stream string, n int, key func(i int) string) (ids []string) {
	t.Helper()
	p := cl.Pipeline()
	for i := range n {
		p.XAdd(t.Context(), &redis.XAddArgs{Stream: stream, Values: []string{"k", key(i)}})
		if p.Len() < 1000 && i < n-1 {
			continue
		}
		adds, err := p.Exec(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, add := range adds {
			ids = append(ids, add.(*redis.StringCmd).Val())
		}
	}
	return ids
}

// finishExactly reads and acknowledges in the group g until it has got all of want. No other entry may come.
func finishExactly(t *testing.T, cl *redis.Client, stream string, want []string) {
	t.Helper()
	for left := slices.Clone(want); len(left) > 0; {
		got, err := onlyStream(cl.XReadGroup(t.Context(), &redis.XReadGroupArgs{
			Group: "g", Consumer: "bob", Streams: []string{stream, ">"}, Count: 100, Block: cluster.HealthyTimeout,
		}))
		if err != nil {
			t.Fatalf("%s: with %d entries left: %v", stream, len(left), err)
		}
		var ids []string
		for _, m := range got {
			i := slices.Index(left, m.ID)
			if i < 0 {
				t.Fatalf("%s: the group delivers %v", stream, m)
			}
			ids, left = append(ids, m.ID), slices.Delete(left, i, i+1)
		}
		if acked, err := cl.XAck(t.Context(), stream, "g", ids...).Result(); int(acked) != len(ids) {
			t.Fatalf("%s: XACK of %d entries: %d, %v", stream, len(ids), acked, err)
		}
	}
}

// TestStuckKey leaves the first of a key's 100,000 entries pending. The keys behind them finish, and after a crash the key goes on.
func TestStuckKey(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3})
	cluster.WaitReplicas(t, c, 3)
	n := c.Nodes[0]
	cluster.WantReply(t, n, "XPART CREATE partitioned 4 BY k", "OK")
	for _, stream := range []string{"ordinary", "partitioned"} {
		cl := cluster.NewClient(n.Addr.Client)
		defer cl.Close()
		cluster.WantReply(t, n, "XGROUP CREATE "+stream+" g 0 MKSTREAM ORDERED k", "OK")
		stuck := addKeyed(t, cl, stream, 100_000, func(int) string { return "stuck" })
		cluster.WantReply(t, n, "XREADGROUP GROUP g ann COUNT 1 STREAMS "+stream+" >", fmt.Sprintf("map[%s:[[%s [k stuck]]]]", stream, stuck[0]))
		finishExactly(t, cl, stream, addKeyed(t, cl, stream, 2000, func(i int) string { return strconv.Itoa(i % 100) }))
		cluster.Crash(c, c.Nodes[1])
		if info := cluster.Reply(n, "XINFO GROUPS "+stream+" POLICY"); !strings.Contains(info, "parked:99999 ") {
			t.Errorf("%s: %s", stream, info)
		}
		cluster.WantReply(t, n, "XACK "+stream+" g "+stuck[0], "1")
		for i := 1; i < 10; i++ {
			finishExactly(t, cl, stream, stuck[i:i+1])
		}
	}
}

// TestOneShardDown kills the only replica of a shard. A group reads the other partitions, and reads in the order of IDs fail
// rather than leave entries out. It does so for each shard, so also for that of the stream's name.
func TestOneShardDown(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3, Args: []string{"--replicas", "1"}})
	awaitOneShardEach(t, c)
	cluster.WantReply(t, c.Nodes[0], "XPART CREATE orders 6 BY k", "OK")
	cluster.WantReply(t, c.Nodes[0], "XGROUP CREATE orders g 0", "OK")
	_, shards := partitionsOf(t, c.Nodes[0], "orders")
	for down := uint32(1); down <= 3; down++ {
		victim := c.Leader(c.Nodes[0], down)
		via := cluster.Others(c, victim)[0]
		cl := redis.NewClient(&redis.Options{Addr: via.Addr.Client, MaxRetries: -1, ReadTimeout: cluster.HealthyTimeout})
		defer cl.Close()
		var reachable, lost []string
		for _, id := range addKeyed(t, cl, "orders", 300, strconv.Itoa) {
			if shards[partitionOf(id)] == down {
				lost = append(lost, id)
			} else {
				reachable = append(reachable, id)
			}
		}
		c.Kill(victim)
		began := time.Now()
		finishExactly(t, cl, "orders", reachable)
		t.Logf("without shard %d, the group got %d of 300 entries in %v", down, len(reachable), time.Since(began).Round(time.Millisecond))
		var reads sync.WaitGroup
		for _, line := range []string{"XREAD STREAMS orders 0", "XRANGE orders - +", "XLEN orders"} {
			reads.Go(func() {
				if err := cl.Do(t.Context(), cluster.ToAny(strings.Fields(line))...).Err(); !redis.HasErrorPrefix(err, "CLUSTERDOWN") {
					t.Errorf("%s without shard %d: %v", line, down, err)
				}
			})
		}
		reads.Wait()
		c.Restart(victim)
		c.WaitHealthy()
		finishExactly(t, cl, "orders", lost)
	}
}
