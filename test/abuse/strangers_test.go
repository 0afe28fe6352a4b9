package abuse

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/node"
	"millrace/test/cluster"
)

// strangers is the name of a pattern with nodes of its own, because they have a password: 10,000
// clients that do not know it send half a command each.
const strangers = "strangers"

const (
	strangerCount = 10_000
	// strangerBytes is how much of their commands arrives, the most that a node accepts of such clients.
	strangerBytes = 60_000
	// strangerCost is how much memory they may take, on each node. Most of it is garbage: the buffers of closed connections.
	// A garbage collection counts all that is allocated during it as live, so a slow one lets the heap grow to more than twice its usual size.
	strangerCost = 100 << 20
	strangersKey = "a password of a test"
)

var arrival = flag.Duration("abuse-arrival", time.Second, "the time in which the 10,000 strangers arrive")

// TestStrangers compares how well-behaved clients are served before, beside and after the strangers.
// With a redis-server, the strangers first come to it. The times of the nodes' clients then show
// the effect of a busy machine alone.
func TestStrangers(t *testing.T) {
	p := &pattern{name: strangers, short: true}
	if *form == "" || !p.chosen() {
		t.Skip("needs a minute and most of a machine: make abuse")
	}
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("a secret of a test"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"--memory", fmt.Sprintf("%dMiB", *budget), "--requirepass", strangersKey, "--cluster-secret-file", secret}
	if *profiles != "" {
		args = append(args, "--pprof")
	}
	c := cluster.Start(t, cluster.Options{
		Args:  args,
		Hosts: func(i int) cluster.Host { return cluster.Host{Start: confined(t, i, *budget<<20*3/2)} },
	})
	w := watch(c, *budget<<20*3/2)
	defer w.close()
	g := guestWithKey(c.Addrs()...)
	defer g.close()
	g.during(func() { time.Sleep(*spell) }) // so that the nodes are warm
	t.Logf("%-28s %10s %12s %12s %8s %12s %12s %12s", "pattern", "peak MiB", "p99", "worst", "errors", "log-in", "cpu: enemies", "cpu: node 1")
	row := func(name string, fn func() time.Duration) int64 {
		w.peak() // the memory until now does not count
		before, took := cpuOf(c.Nodes[0]), time.Duration(0)
		var slowest time.Duration
		seen := g.during(func() { slowest = slowestLogin(t, c.Nodes[0].Addr.Client, func() { took = fn() }) })
		peak := w.peak()
		t.Logf("%-28s %10d %12v %12v %8d %12v %12v %12v", name, peak>>20, seen.p99, seen.worst, seen.errors, slowest.Round(100*time.Microsecond), took.Round(10*time.Millisecond), cpuOf(c.Nodes[0])-before)
		if seen.errors > 0 {
			t.Errorf("%s: a well-behaved client got %s", name, seen.sample)
		}
		return peak
	}
	wait := func() time.Duration { time.Sleep(*spell); return 0 }
	attack := func(at node.Addresses) func() time.Duration {
		return func() time.Duration {
			return (&orders{Pattern: strangers, Spell: *spell, Nodes: []node.Addresses{at}, Arrival: *arrival}).let(t)
		}
	}
	calm := row("none", wait)
	if addr := startRedis(t, "--requirepass", strangersKey, "--maxclients", "20000"); addr != "" {
		other := guestWithKey(addr)
		defer other.close()
		if err := other.served(free); err != nil {
			t.Fatalf("redis-server: %v", err)
		}
		seen := other.during(func() { wait() })
		t.Logf("clients of redis-server before: p99 %v, worst %v, %d errors", seen.p99, seen.worst, seen.errors)
		row("strangers at redis-server", func() (took time.Duration) {
			seen = other.during(func() { took = attack(node.Addresses{Client: addr})() })
			return took
		})
		t.Logf("its clients meanwhile: p99 %v, worst %v, %d errors", seen.p99, seen.worst, seen.errors)
		row("none", wait)
	}
	var peak int64
	profiled(c, strangersKey, p.name, *spell, func() { peak = row(strangers, attack(c.Nodes[0].Addr)) })
	if cost := peak - calm; cost > strangerCost {
		t.Errorf("%d strangers took %d MiB on a node, more than %d", strangerCount, cost>>20, strangerCost>>20)
	}
	row("none", wait)
	if err := w.failure(); err != nil {
		t.Error(err)
	}
}

// slowestLogin runs fn. Meanwhile, a client that knows the password connects ten times a second. It
// returns the longest time from the connection to the reply of the first command.
func slowestLogin(t *testing.T, addr string, fn func()) (worst time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; nap(ctx, 100*time.Millisecond) {
			g := guestWithKey(addr)
			start := time.Now()
			if err := g.clients[0].Ping(context.Background()).Err(); err != nil {
				t.Errorf("a client that knows the password is not let in: %v", err)
			}
			worst = max(worst, time.Since(start))
			g.close()
		}
	})
	fn()
	cancel()
	wg.Wait()
	return worst
}

// guestWithKey returns a guest that knows the password.
func guestWithKey(addrs ...string) *guest {
	g := &guest{}
	for _, a := range addrs {
		g.clients = append(g.clients, redis.NewClient(&redis.Options{Addr: a, Password: strangersKey, MaxRetries: -1, ReadTimeout: 30 * time.Second, PoolSize: 1}))
	}
	return g
}

// cpuOf returns the time of a processor that a node has taken since its start.
func cpuOf(n *cluster.Node) time.Duration {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(b), ") ") // the name may have spaces
	f := strings.Fields(rest)
	if len(f) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(f[11])
	system, _ := strconv.Atoi(f[12])
	return time.Duration(user+system) * 10 * time.Millisecond // ticks of Linux
}

// besiege is the pattern strangers. All of them come to the first node, from a thousand addresses,
// because a node has places for a thousand such clients and divides them among addresses. Each
// comes again five seconds after it was closed.
func (o *orders) besiege() {
	ctx, cancel := context.WithTimeout(context.Background(), o.Spell)
	defer cancel()
	half := []byte("*5\r\n" + strings.Repeat("$15000\r\n"+word(15_000)+"\r\n", 5))[:strangerBytes]
	var wg sync.WaitGroup
	for i := range strangerCount {
		wg.Go(func() {
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1, byte(i%1000/250), byte(1+i%250))}}
			nap(ctx, time.Duration(i)*o.Arrival/strangerCount)
			for ctx.Err() == nil {
				if nc, err := d.DialContext(ctx, "tcp", o.Nodes[0].Client); err == nil {
					stop := context.AfterFunc(ctx, func() { nc.Close() })
					_, _ = nc.Write(half)
					_, _ = nc.Read(make([]byte, 1)) // until the node closes it
					stop()
					nc.Close()
				}
				nap(ctx, 5*time.Second)
			}
		})
	}
	wg.Wait()
}
