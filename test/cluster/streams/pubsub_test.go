package streams

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"millrace/test/chaos/check"
	raw "millrace/test/chaos/client"
	"millrace/test/cluster"
)

// audience is numbered publishers, and a subscriber of all their channels on each node.
type audience struct {
	problems *check.Problems
	channels map[string]*check.Channel
	acked    atomic.Int64

	mu   sync.Mutex
	subs map[*cluster.Node]map[string]*check.Subscription // of the connections that are open
	lost map[*cluster.Node]int                            // connections that were closed
}

func (a *audience) publish(ctx context.Context, addr string, ch *check.Channel) {
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		c, err := cluster.DialRaw(addr)
		if err != nil {
			continue
		}
		for ; ctx.Err() == nil && !c.Broken(); time.Sleep(2 * time.Millisecond) {
			n := ch.Begin()
			_, outcome, _ := c.Do("PUBLISH", ch.Name, strconv.Itoa(n))
			if ch.End(n, outcome); outcome == raw.Replied {
				a.acked.Add(1)
			}
		}
		c.Close()
	}
}

// listen subscribes through a node, and checks the messages until the connection or ctx ends.
func (a *audience) listen(ctx context.Context, n *cluster.Node, addr string) {
	c, err := cluster.DialRaw(addr)
	if err != nil {
		return
	}
	defer c.Close()
	defer context.AfterFunc(ctx, c.Close)()
	if v, _, err := c.Do("PSUBSCRIBE", "news-*"); err != nil || v.IsErr() {
		return
	}
	subs := map[string]*check.Subscription{}
	for name, ch := range a.channels {
		subs[name] = ch.Subscribed()
	}
	a.mu.Lock()
	a.subs[n] = subs
	a.mu.Unlock()
	for v, _, err := c.Receive(); err == nil; v, _, err = c.Receive() {
		number, _ := strconv.Atoi(string(v.Elems[3].Str))
		subs[string(v.Elems[2].Str)].Hear(number)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.subs, n)
	a.lost[n]++
}

// listening reports whether each of three nodes has its subscriber, and if complete is true, that none lacks a message.
func (a *audience) listening(complete bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, subs := range a.subs {
		for _, s := range subs {
			if _, lacks := s.Missing(); lacks && complete {
				return false
			}
		}
	}
	return len(a.subs) == 3
}

// TestSubscribersAcrossKillsAndSplits checks that a subscriber sees consecutive numbers or a closed connection, and that
// a change of leader closes none.
func TestSubscribersAcrossKillsAndSplits(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1})
	a := &audience{problems: check.NewProblems(), channels: map[string]*check.Channel{}, subs: map[*cluster.Node]map[string]*check.Subscription{}, lost: map[*cluster.Node]int{}}
	for i := range 6 {
		name := fmt.Sprint("news-", i)
		a.channels[name] = check.NewChannel(a.problems, name)
	}
	var publishers, listeners sync.WaitGroup
	defer listeners.Wait()
	defer publishers.Wait()
	listening, stopListening := context.WithCancel(t.Context())
	defer stopListening()
	publishing, stopPublishing := context.WithCancel(listening)
	defer stopPublishing()
	for i, n := range c.Nodes {
		addr := n.Addr.Client
		for _, k := range []int{i, i + 3} {
			publishers.Go(func() { a.publish(publishing, addr, a.channels[fmt.Sprint("news-", k)]) })
		}
		listeners.Go(func() {
			for ; listening.Err() == nil; time.Sleep(20 * time.Millisecond) {
				a.listen(listening, n, addr)
			}
		})
	}
	flow := func() {
		enough := a.acked.Load() + 100
		cluster.Eventually(t, "messages flow", func() bool { return a.listening(false) && a.acked.Load() > enough })
	}

	flow()
	leader := c.Leader(c.Nodes[0], 1)
	c.Kill(leader)
	c.Restart(leader)
	c.WaitHealthy()
	flow()
	a.mu.Lock()
	if len(a.lost) != 1 || a.lost[leader] == 0 {
		t.Errorf("the kill of the leader has closed the subscribers of %d nodes", len(a.lost))
	}
	a.mu.Unlock()

	for i, n := range c.Nodes {
		var id uint32
		cluster.Eventually(t, "a split begins", func() (ok bool) { id, ok = cluster.SplitOne(n); return ok })
		if i == 1 {
			leader = c.Leader(n, id)
			c.Kill(leader)
			c.Restart(leader)
		}
		cluster.Eventually(t, "the shard is split", func() bool { return cluster.SplitDone(c, n, id) })
		c.WaitHealthy()
		flow()
	}
	stopPublishing()
	publishers.Wait()
	cluster.Eventually(t, "each subscriber has all messages", func() bool { return a.listening(true) })

	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	other := cluster.NewClient(c.Nodes[1].Addr.Client)
	defer other.Close()
	sub := other.Subscribe(t.Context(), "elsewhere")
	defer sub.Close()
	cluster.Eventually(t, "PUBSUB counts the subscriber of another node", func() bool { return cl.PubSubNumSub(t.Context(), "elsewhere").Val()["elsewhere"] == 1 })

	found, _ := a.problems.All()
	for _, p := range found {
		t.Error(p.Text)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	t.Logf("%d messages; the nodes have closed %d, %d and %d subscribers", a.acked.Load(), a.lost[c.Nodes[0]], a.lost[c.Nodes[1]], a.lost[c.Nodes[2]])
}
