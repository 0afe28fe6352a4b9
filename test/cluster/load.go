package cluster

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// Load writes to streams until it is stopped, and records the replies.
type Load struct {
	Ledger  *Ledger
	Streams []string
	began   time.Time

	Stop func()
	Done sync.WaitGroup

	mu      sync.Mutex
	errs    []error       // guarded by mu
	slowest time.Duration // guarded by mu
	lately  time.Duration // guarded by mu; the slowest since TakeSlowest
}

func (l *Load) write(ctx context.Context, writer int, cl *redis.Client) {
	defer cl.Close()
	for n := 0; ctx.Err() == nil; n++ {
		stream, payload := l.Streams[(writer+n)%len(l.Streams)], fmt.Sprintf("w%d-%d", writer, n)
		floor, began := l.Ledger.Floor(stream), time.Now()
		id, err := cl.XAdd(context.Background(), &redis.XAddArgs{Stream: stream, Values: []string{"p", payload}}).Result()
		took := time.Since(began)
		switch {
		case err == nil:
			l.Ledger.Added(stream, id, payload, floor)
		case NotDone(err):
			l.Ledger.Refused(stream, payload)
		default:
			l.Ledger.Unknown(stream, payload)
		}
		l.mu.Lock()
		l.slowest, l.lately = max(l.slowest, took), max(l.lately, took)
		if err != nil {
			l.errs = append(l.errs, err)
		}
		l.mu.Unlock()
		if err != nil {
			Sleep(ctx, 20*time.Millisecond)
		}
	}
}

// End stops the writers when they have done enough to prove something. It checks every node's replica against the recorded replies.
func (l *Load) End(t *testing.T, c *Cluster) {
	t.Helper()
	l.Acked(t, 10*len(l.Streams))
	l.Stop()
	l.Done.Wait()
	took := time.Since(l.began)
	c.WaitHealthy()
	for i, n := range c.Nodes {
		CheckReplica(t, l.Ledger, fmt.Sprintf("node %d", i+1), n, l.Streams)
	}
	acked, unknown, refused, _ := l.Ledger.Counts()
	t.Logf("%d XADDs acknowledged (%.0f a second), %d unknown, %d refused; the slowest took %v", acked, float64(acked)/took.Seconds(), unknown, refused, l.slowest.Round(time.Millisecond))
	for _, p := range l.Ledger.Problems() {
		t.Error(p)
	}
}

// TakeSlowest returns the time of the slowest write since its last call.
func (l *Load) TakeSlowest() (slowest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	slowest, l.lately = l.lately, 0
	return slowest
}

// Errors returns the errors that the writers got.
func (l *Load) Errors() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]error(nil), l.errs...)
}

// Resumed waits until a write to each stream has been acknowledged after this moment.
func (l *Load) Resumed(t *testing.T) {
	t.Helper()
	at := time.Now()
	Eventually(t, "writes to all streams", func() bool {
		before := time.Now()
		took, _ := l.Ledger.Resumed(at, l.Streams)
		return took < before.Sub(at)
	})
}

// Acked waits until want writes have been acknowledged.
func (l *Load) Acked(t *testing.T, want int) {
	t.Helper()
	Eventually(t, fmt.Sprint(want, " writes are acknowledged"), func() bool {
		got, _, _, _ := l.Ledger.Counts()
		return got >= want
	})
}

// StartLoad starts one writer for each address. A writer keeps to its address even if its
// writes fail.
func StartLoad(name string, streams int, addrs ...string) *Load {
	return StartLoadOf(NewClient, name, streams, addrs...)
}

// StartLoadOf is StartLoad with clients that open makes.
func StartLoadOf(open func(addr string) *redis.Client, name string, streams int, addrs ...string) *Load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Load{Ledger: NewLedger(), began: time.Now(), Stop: cancel}
	for i := range streams {
		l.Streams = append(l.Streams, fmt.Sprintf("%s-%d", name, i))
	}
	for w, addr := range addrs {
		l.Done.Go(func() { l.write(ctx, w, open(addr)) })
	}
	return l
}

// CheckReplica reads every stream from node n's own replica and checks it against l.
func CheckReplica(t *testing.T, l *Ledger, where string, n *Node, streams []string) {
	t.Helper()
	waitApplied(t, n)
	ctx := context.Background()
	cl := NewClient(n.Addr.Client)
	defer cl.Close()
	conn := cl.Conn()
	defer conn.Close()
	if err := conn.ReadOnly(ctx).Err(); err != nil {
		t.Fatal(err)
	}
	for _, s := range streams {
		// Read a linearizable length first, and wait until the local replica has reached it. That takes another
		// connection, because conn would go on with the leader.
		want, err := cl.XLen(ctx, s).Result()
		if err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(drainTimeout); ; time.Sleep(Poll) {
			n, err := conn.XLen(ctx, s).Result()
			if err == nil && n == want {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s: %s has %d entries, want %d: %v", where, s, n, want, err)
			}
		}
		var items []Item
		for from := "-"; ; {
			ms, err := conn.XRangeN(ctx, s, from, "+", 1000).Result()
			if err != nil {
				t.Fatalf("%s: %s: %v", where, s, err)
			}
			for _, m := range ms {
				payload, _ := m.Values["p"].(string)
				items = append(items, Item{m.ID, payload})
			}
			if len(ms) < 1000 {
				break
			}
			from = "(" + ms[len(ms)-1].ID
		}
		l.CheckFinal(where, s, items)
	}
}
