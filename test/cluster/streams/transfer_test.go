package streams

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/test/cluster"
)

// transfers is a load of transactions. Each adds its name to one stream of every shard and to a partitioned stream, and is sent once.
type transfers struct {
	t       *testing.T
	c       *cluster.Cluster
	streams []string

	stop    func()
	senders sync.WaitGroup

	mu      sync.Mutex
	done    map[string]bool // false: refused; those in doubt are absent
	doubted int
}

func startTransfers(t *testing.T, c *cluster.Cluster, senders int) *transfers {
	ctx, stop := context.WithCancel(t.Context())
	l := &transfers{t: t, c: c, streams: append(nameInEachShard(t, c), "journal"), stop: stop, done: map[string]bool{}}
	cluster.WantReply(t, c.Nodes[0], "XPART CREATE journal 4 BY transfer", "OK")
	for i := range senders {
		l.senders.Go(func() { l.send(ctx, i) })
	}
	t.Cleanup(l.senders.Wait)
	return l
}

// nameInEachShard returns one unused name for each shard with slots.
func nameInEachShard(t *testing.T, c *cluster.Cluster) (names []string) {
	for _, s := range c.HealthyStatus(c.Nodes[0]).Shards {
		for i := 0; s.ID != 0; i++ {
			name := fmt.Sprint("account-", i)
			slot, err := strconv.Atoi(cluster.Reply(c.Nodes[0], "CLUSTER KEYSLOT "+name))
			if err != nil {
				t.Fatal(err)
			}
			if s.FirstSlot <= slot && slot <= s.LastSlot {
				names = append(names, name)
				break
			}
		}
	}
	return names
}

// send changes the order of the commands, so that each shard coordinates.
func (l *transfers) send(ctx context.Context, sender int) {
	r := cluster.NewRotating(l.c, sender)
	defer r.Next()
	for n := 0; ctx.Err() == nil; n++ {
		name, p := fmt.Sprint(sender, "-", n), r.Get().TxPipeline()
		for _, i := range rand.Perm(len(l.streams)) {
			p.XAdd(ctx, &redis.XAddArgs{Stream: l.streams[i], Values: []string{"transfer", name}})
		}
		_, err := p.Exec(context.Background())
		l.mu.Lock()
		if err == nil || cluster.NotDone(err) {
			l.done[name] = err == nil
		} else {
			l.doubted++
		}
		l.mu.Unlock()
		failOver(l.t, r, err)
	}
}

// outcomes returns the outcomes that are known so far.
func (l *transfers) outcomes() map[string]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.done)
}

// goesOn waits until some more transactions are done.
func (l *transfers) goesOn() {
	l.t.Helper()
	before := l.outcomes()
	cluster.Eventually(l.t, "transactions are done", func() bool {
		more := l.outcomes()
		maps.DeleteFunc(more, func(name string, done bool) bool { return !done || before[name] })
		return len(more) >= 20
	})
}

func (l *transfers) end() {
	l.t.Helper()
	l.stop()
	l.senders.Wait()
	l.check(l.c.Nodes[0], l.done)
	l.t.Logf("%d transactions were answered, and %d in doubt", len(l.done), l.doubted)
}

// check waits until the cluster of n has no open intent. Then all streams must have the same transactions, each once, and agree with outcomes.
func (l *transfers) check(n *cluster.Node, outcomes map[string]bool) {
	l.t.Helper()
	cluster.Eventually(l.t, "no intent is open", func() bool {
		return !slices.ContainsFunc(l.c.SettledStatus(n).Shards, func(s admin.ShardStatus) bool { return s.OpenIntents > 0 })
	})
	var first map[string]bool
	for i, stream := range l.streams {
		has := make(map[string]bool)
		for _, m := range readAll(l.t, n, stream) {
			name := fmt.Sprint(m.Values["transfer"])
			if has[name] {
				l.t.Errorf("%s has %s twice", stream, name)
			}
			has[name] = true
		}
		if i == 0 {
			first = has
		} else if !maps.Equal(has, first) {
			l.t.Errorf("the %d transactions of %s are not the %d of %s", len(has), stream, len(first), l.streams[0])
		}
	}
	for name, done := range outcomes {
		if first[name] != done {
			l.t.Errorf("%s: done is %v by its reply, and %v by the streams", name, done, first[name])
		}
	}
}

// TestTransfers runs transactions over all shards. Each node is killed at rest and during a split, and then all at once. After each
// split a backup is taken and restored. There are enough senders that a kill meets transactions at each of their steps.
func TestTransfers(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3})
	cluster.WaitReplicas(t, c, 3)
	l := startTransfers(t, c, 12)
	for _, n := range c.Nodes {
		l.goesOn()
		cluster.Crash(c, n)
		l.goesOn()
		var id uint32
		cluster.Eventually(t, "a split begins", func() (ok bool) { id, ok = cluster.SplitOne(n); return ok })
		time.Sleep(rand.N(150 * time.Millisecond))
		cluster.Crash(c, n)
		cluster.Eventually(t, "the shard is split", func() bool { return cluster.SplitDone(c, n, id) })
		before := l.outcomes()
		restored, _ := cluster.ByBackup(t, c)
		l.check(restored, before)
	}
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	for _, n := range c.Nodes {
		c.Restart(n)
	}
	c.WaitHealthy()
	l.goesOn()
	l.end()
	cluster.WantSameCopies(t, c)
}
