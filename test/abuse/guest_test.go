package abuse

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// guest is a well-behaved client of every node: each of its connections runs one small command
// after another, with a pause between them.
type guest struct {
	clients []*redis.Client
	added   atomic.Int64 // entries that were acknowledged

	mu    sync.Mutex
	times []time.Duration // guarded by mu
	errs  []error         // guarded by mu
}

// guestStream is the stream to which guests add.
const guestStream = "guest"

func newGuest(addrs []string) *guest {
	g := &guest{}
	for _, a := range addrs {
		g.clients = append(g.clients, redis.NewClient(&redis.Options{Addr: a, MaxRetries: -1, ReadTimeout: 30 * time.Second, PoolSize: 1}))
	}
	return g
}

func (g *guest) close() {
	for _, cl := range g.clients {
		cl.Close()
	}
}

// service is how a guest was served.
type service struct {
	commands, errors int
	p99, worst       time.Duration
	sample           string // one of the errors
}

// during runs fn, and returns how the guest was served meanwhile.
func (g *guest) during(fn func()) service {
	ctx, cancel := context.WithCancel(context.Background())
	g.times, g.errs = nil, nil
	var wg sync.WaitGroup
	for _, cl := range g.clients {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				g.one(cl, i)
				time.Sleep(5 * time.Millisecond)
			}
		})
	}
	fn()
	cancel()
	wg.Wait()
	slices.Sort(g.times)
	s := service{commands: len(g.times), errors: len(g.errs)}
	if n := len(g.times); n > 0 {
		s.p99, s.worst = g.times[n*99/100].Round(100*time.Microsecond), g.times[n-1].Round(100*time.Microsecond)
	}
	if len(g.errs) > 0 {
		s.sample = g.errs[0].Error()
	}
	return s
}

// outlast waits until the guest no longer stands behind long calls, and returns its longest wait. The calls that a node
// has read still run after their clients have gone, and would count against the next pattern.
func (g *guest) outlast(within time.Duration) (worst time.Duration, err error) {
	const short = 300 * time.Millisecond // a long call takes a second or more
	for deadline := time.Now().Add(within); time.Now().Before(deadline); {
		s := g.during(func() { time.Sleep(short) })
		if worst = max(worst, s.worst); s.worst < short {
			return worst, nil
		}
	}
	return worst, fmt.Errorf("well-behaved clients still wait %v after its end", within)
}

// served waits until every node has served a write, and returns the last error if that takes
// longer than within.
func (g *guest) served(within time.Duration) error {
	return g.untilDone(within, len(g.clients), func(ctx context.Context, i int) error {
		return g.clients[i].Set(ctx, "guest-string", "value", 0).Err()
	})
}

// servedLarge is served for a large read of each target. With a large-rate, the next pattern would
// otherwise wait for the debts of this one, and seem harmless.
func (g *guest) servedLarge(within time.Duration) error {
	return g.untilDone(within, targets, func(ctx context.Context, i int) error {
		return g.clients[i%len(g.clients)].XRangeN(ctx, fmt.Sprint("stream", i), "-", "+", 26).Err()
	})
}

// untilDone repeats each of n steps until it succeeds.
func (g *guest) untilDone(within time.Duration, n int, step func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	for i := range n {
		for err := step(ctx, i); err != nil; err = step(ctx, i) {
			if ctx.Err() != nil {
				return err
			}
			nap(ctx, 100*time.Millisecond)
		}
	}
	return nil
}

// one runs one command, and keeps its duration.
func (g *guest) one(cl *redis.Client, i int) {
	ctx := context.Background()
	start := time.Now()
	var err error
	switch i % 3 {
	case 0:
		if err = cl.XAdd(ctx, &redis.XAddArgs{Stream: guestStream, Values: []string{"n", "1"}}).Err(); err == nil {
			g.added.Add(1)
		}
	case 1:
		err = cl.Set(ctx, "guest-string", "value", 0).Err()
	case 2:
		err = cl.Get(ctx, "guest-string").Err()
	}
	took := time.Since(start)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.times = append(g.times, took)
	if err != nil && err != redis.Nil {
		g.errs = append(g.errs, err)
	}
}

// setRate sets large-rate on all nodes.
func (g *guest) setRate(t *testing.T, rate string) {
	for _, cl := range g.clients {
		if err := cl.ConfigSet(t.Context(), "large-rate", rate).Err(); err != nil {
			t.Fatal(err)
		}
	}
}
