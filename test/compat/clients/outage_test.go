package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"millrace/test/cluster"
)

// The names of the outages.
const (
	restart = "rolling restart"
	kill    = "kill"
	cut     = "cut-off node"
)

// How long a node stays away. Each time exceeds the longest gap that is allowed, so that a client
// that only waits for its node fails.
const (
	stoppedFor = 4 * time.Second
	killedFor  = 15 * time.Second
	cutOffFor  = 20 * time.Second
)

// outage is something that happens to the node that all clients use.
type outage struct {
	name   string
	maxGap time.Duration
	modes  []string // of the clients that must keep to maxGap
	// run returns at the end of the time in which gaps count.
	run func(t *testing.T, l *lab, victim *cluster.Node)
}

var outages = []outage{
	{restart, 2 * time.Second, []string{viaSentinel, viaCluster}, rollingRestart},
	{kill, 10 * time.Second, []string{viaSentinel, viaCluster}, func(_ *testing.T, l *lab, victim *cluster.Node) {
		l.Kill(victim)
		time.Sleep(killedFor)
	}},
	// A cluster client that reloads the slots may ask the node that is cut off, and then stays with it.
	{cut, 15 * time.Second, []string{viaSentinel}, func(_ *testing.T, l *lab, victim *cluster.Node) {
		l.cutOff(victim)
		time.Sleep(cutOffFor)
	}},
}

// TestOutages takes all libraries through each outage at once, and logs the gaps for the table in
// docs/how-to/applications.md. Each outage gets new clients, so that a stall in one does not count in the next.
func TestOutages(t *testing.T) {
	clients := outageClients(t)
	if !*inLab {
		rerunInLab(t)
		return
	}
	logging.Disable() // go-redis logs each failed dial
	l := openLab(t)
	for _, o := range outages {
		t.Run(o.name, func(t *testing.T) { runOutage(t, l, o, clients) })
	}
}

// rollingRestart follows docs/how-to/upgrade.md.
func rollingRestart(t *testing.T, l *lab, first *cluster.Node) {
	for _, n := range append([]*cluster.Node{first}, l.others(first)...) {
		awaitCanStop(t, n)
		if code := l.Terminate(n); code != 0 {
			t.Errorf("node %d exits with %d", n.Index+1, code)
		}
		time.Sleep(stoppedFor)
		l.Restart(n)
		l.WaitHealthy()
	}
}

// awaitCanStop asks until the cluster can spare n. The answer is no while a replica catches up.
func awaitCanStop(t *testing.T, n *cluster.Node) {
	for deadline := time.Now().Add(cluster.HealthyTimeout); ; time.Sleep(pause) {
		code, out := cluster.Exec(t, "node", "can-stop", "self", "--addr", n.Addr.Client)
		if code == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("can-stop of node %d exits with %d: %s", n.Index+1, code, out)
		}
	}
}

// pair is the producer and the consumer of one client, on a stream of their own.
type pair struct {
	outageClient
	key                string
	producer, consumer *progress
}

func runOutage(t *testing.T, l *lab, o outage, clients []outageClient) {
	// The victim is the master of the Sentinel clients, and leads the streams of the cluster clients.
	victim := l.master(t)
	prefix := l.tagLedBy(t, victim) + o.name + ":"
	var pairs []pair
	for _, c := range clients {
		pairs = append(pairs, pair{c, prefix + c.String(), newProgress(), newProgress()})
	}
	stop := startPairs(t, l, pairs)
	defer stop()

	from := time.Now()
	o.run(t, l, victim)
	to := time.Now()

	l.network.Heal()
	if !victim.Running() {
		l.Restart(victim)
	}
	l.WaitHealthy()
	stop()

	checker := l.connect(victim)
	defer checker.Close()
	for _, p := range pairs {
		checkGaps(t, p, o, from, to)
		checkNothingLost(t, checker, p)
	}
}

// startPairs returns once each consumer has got an entry. stop ends the workers and waits for them.
func startPairs(t *testing.T, l *lab, pairs []pair) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	c := l.connect(l.Nodes[0])
	defer c.Close()
	began := time.Now()
	for _, p := range pairs {
		if err := (goRedis{c, p.key}).create(ctx); err != nil {
			t.Fatal(err)
		}
		for role, out := range map[string]*progress{produce: p.producer, consume: p.consumer} {
			running.Go(func() {
				err := p.run(ctx, worker{p.mode, p.tuned, role, p.key, l.Addrs()}, out)
				if ctx.Err() == nil {
					t.Errorf("%v has ceased to %s: %v%s", p, role, err, out.errorList())
				}
			})
		}
	}
	for _, p := range pairs {
		for !p.consumer.movedSince(began) {
			if time.Since(began) > sessionPatience {
				t.Fatalf("%v does not start\nproducer:%s\nconsumer:%s", p, p.producer.errorList(), p.consumer.errorList())
			}
			time.Sleep(pause)
		}
	}
	return stop
}

func checkGaps(t *testing.T, p pair, o outage, from, to time.Time) {
	producer := p.producer.longestGap(from, to)
	consumer := p.consumer.longestGap(from, to)
	report := fmt.Sprintf("%-26v producer %4.1f s, consumer %4.1f s%s%s", p, producer.Seconds(), consumer.Seconds(), p.producer.errorList(), p.consumer.errorList())
	bounded := slices.Contains(o.modes, p.mode) && !slices.Contains(p.stallsIn, o.name)
	bound := o.maxGap + p.sleeps
	if bounded && max(producer, consumer) > bound {
		t.Errorf("a gap exceeds %v: %s", bound, report)
		return
	}
	t.Log(report)
}

// checkNothingLost checks that each acknowledged entry is in the stream, and that the consumer has got it or can still get it.
func checkNothingLost(t *testing.T, c *redis.Client, p pair) {
	stored, err := c.XRange(t.Context(), p.key, "-", "+").Result()
	if err != nil {
		t.Fatal(err)
	}
	inStream := numbersOf(stored)
	delivered := p.consumer.numbers()
	// A read of a worker that has just ended may still take an entry, so the pending entries come last.
	for _, id := range []string{">", "0"} {
		streams, err := c.XReadGroup(t.Context(), &redis.XReadGroupArgs{Group: "workers", Consumer: "worker", Streams: []string{p.key, id}, Block: -1}).Result()
		if err != nil && !errors.Is(err, redis.Nil) {
			t.Fatal(err)
		}
		for _, s := range streams {
			delivered = append(delivered, numbersOf(s.Messages)...)
		}
	}
	for _, n := range p.producer.numbers() {
		if !slices.Contains(inStream, n) {
			t.Errorf("%v: entry %s was acknowledged, but is not in the stream", p, n)
		}
		if !slices.Contains(delivered, n) {
			t.Errorf("%v: entry %s was acknowledged, but the consumer never gets it", p, n)
		}
	}
}

func numbersOf(messages []redis.XMessage) (numbers []string) {
	for _, e := range goRedisEntries(messages) {
		numbers = append(numbers, e.value)
	}
	return numbers
}
