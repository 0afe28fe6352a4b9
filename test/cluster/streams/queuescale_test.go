package streams

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var queueEntries = flag.Int("queue-entries", 0, "entries of the largest streams in TestQueuesAtScale; 0 skips it")

// backlog is a pile of work that a shard does by itself.
type backlog struct {
	name string
	// share is the part of -queue-entries that it takes: 10 is a tenth.
	share int
	// fill prepares n entries in the stream {q}.
	fill func(q *queueRig, n int)
	// start makes all of the work due.
	start func(q *queueRig)
	// done reports whether all is done. It fails the test if something was done twice.
	done func(q *queueRig, n int) bool
	// handOver moves the leadership every two seconds meanwhile.
	handOver bool
}

var backlogs = []backlog{
	{
		name: "entries beyond TRIM-MAXAGE", share: 1,
		fill:  func(q *queueRig, n int) { q.repeat(n, "XADD {q} * n #") },
		start: func(q *queueRig) { q.do("XCFGSET {q} TRIM-MAXAGE 1s") },
		done:  func(q *queueRig, _ int) bool { return q.length("{q}") == 0 },
	},
	{
		name: "entries of one PXAT", share: 10,
		fill:  func(q *queueRig, n int) { q.repeat(n, fmt.Sprintf("XADD {q} PXAT %d * n #", q.soonMS())) },
		start: (*queueRig).skipAnHour,
		done:  func(q *queueRig, _ int) bool { return q.length("{q}") == 0 },
	},
	{
		name: "names of one PXAT", share: 100,
		fill:  func(q *queueRig, n int) { q.repeat(n, fmt.Sprintf("SET # v PXAT %d", q.soonMS())) },
		start: (*queueRig).skipAnHour,
		done: func(q *queueRig, n int) bool {
			return strings.Contains(q.cl.Info(q.t.Context(), "stats").Val(), fmt.Sprintf("expired_keys:%d\r", n))
		},
	},
	{
		name: "pending entries that become dead letters", share: 10,
		fill: func(q *queueRig, n int) {
			q.repeat(n, "XADD {q} * n #")
			q.do("XGROUP CREATE {q} g 0")
			q.repeat(n/100, "XREADGROUP GROUP g c COUNT 100 STREAMS {q} >")
		},
		start: func(q *queueRig) { q.do("XGROUP CFGSET {q} g ACK-TIMEOUT 100 MAX-DELIVERIES 1 DEAD-LETTER {q}:dead") },
		done: func(q *queueRig, n int) bool {
			pending, err := q.cl.XPending(q.t.Context(), "{q}", "g").Result()
			return err == nil && pending.Count == 0 && q.has("{q}:dead", n)
		},
	},
	{
		name: "delayed entries, while the leader changes", share: 10, handOver: true,
		fill:  func(q *queueRig, n int) { q.repeat(n, fmt.Sprintf("XADD {q} AT %d * n #", q.soonMS())) },
		start: (*queueRig).skipAnHour,
		done: func(q *queueRig, n int) bool {
			return fmt.Sprint(q.cl.Do(q.t.Context(), "XSCHED", "LIST", "{q}", "COUNT", 1).Val()) == "[]" && q.has("{q}", n)
		},
	},
}

// TestQueuesAtScale lets millions of things fall due at once in one stream. It prints how long the work takes, and how much
// another stream of the shard feels of it. `make queue-scale` runs it.
func TestQueuesAtScale(t *testing.T) {
	if *queueEntries == 0 {
		t.Skip("needs -queue-entries")
	}
	for _, b := range backlogs {
		t.Run(b.name, func(t *testing.T) {
			q, n := newQueueRig(t), *queueEntries/b.share
			b.fill(q, n)
			calmUntil := time.Now().Add(5 * time.Second)
			calm := q.neighbour(func() bool { return time.Now().After(calmUntil) })
			began := time.Now()
			b.start(q)
			stop := func() {}
			if b.handOver {
				stop = q.keepHandingOver()
			}
			late := q.delayOne()
			busy := q.neighbour(func() bool { return b.done(q, n) })
			stop()
			t.Logf("%d in %v; p99 of an XADD to another stream %v, before %v; its delayed entry came %v late",
				n, time.Since(began).Round(100*time.Millisecond), busy, calm, late())
		})
	}
	t.Run("compaction", func(t *testing.T) {
		q := newQueueRig(t)
		q.do("XGROUP CREATE {q} g 0 MKSTREAM")
		q.do("XCFGSET {q} COMPACT n")
		for half := range 2 {
			for range *queueEntries / 2 / 1000 {
				q.repeat(1000, "XADD {q} * n #")
			}
			t.Logf("after %d XADDs: %d entries, %d MiB of state", (half+1)**queueEntries/2, q.length("{q}"), cluster.SizeOf(filepath.Join(q.c.Nodes[0].Dir, "state"))>>20)
		}
		q.has("{q}", 1000)
	})
}

// queueRig is a cluster with one shard, and a client of it.
type queueRig struct {
	t  *testing.T
	c  *cluster.Cluster
	cl *redis.Client
}

func newQueueRig(t *testing.T) *queueRig {
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--enable-debug"}})
	cluster.WaitReplicas(t, c, 3)
	cl := redis.NewClient(&redis.Options{Addr: c.Leader(c.Nodes[0], 1).Addr.Client, MaxRetries: -1, ReadTimeout: time.Minute})
	t.Cleanup(func() { cl.Close() })
	return &queueRig{t, c, cl}
}

func (q *queueRig) do(line string) { q.repeat(1, line) }

// repeat sends a command n times, with a rising number in the place of #.
func (q *queueRig) repeat(n int, line string) {
	fields, pipe := strings.Fields(line), q.cl.Pipeline()
	for i := range n {
		words := make([]any, len(fields))
		for k, f := range fields {
			if words[k] = f; f == "#" {
				words[k] = i
			}
		}
		if pipe.Do(q.t.Context(), words...); pipe.Len() == 1000 || i == n-1 {
			if _, err := pipe.Exec(q.t.Context()); err != nil {
				q.t.Fatalf("%s: %v", line, err)
			}
		}
	}
}

// length returns the length of a stream, or -1 if no node answers.
func (q *queueRig) length(key string) int {
	n, err := q.cl.XLen(q.t.Context(), key).Result()
	if err != nil {
		return -1
	}
	return int(n)
}

// has fails the test unless a stream has n entries. It returns false if no node answers.
func (q *queueRig) has(key string, n int) bool {
	got := q.length(key)
	if got >= 0 && got != n {
		q.t.Fatalf("%s has %d entries, want %d", key, got, n)
	}
	return got == n
}

// soonMS returns a time that skipAnHour makes pass.
func (q *queueRig) soonMS() int64 { return time.Now().Add(50 * time.Minute).UnixMilli() }

func (q *queueRig) skipAnHour() {
	for _, n := range q.c.Nodes {
		if _, err := cluster.AdminConn(q.t, n).Do("DEBUG", "CLOCK-OFFSET", "3600000"); err != nil {
			q.t.Fatal(err)
		}
	}
}

// neighbour adds an entry to another stream every 5 ms until done returns true, and returns the 99th percentile of their times.
func (q *queueRig) neighbour(done func() bool) time.Duration {
	var took []time.Duration
	for len(took)%100 != 99 || !done() {
		began := time.Now()
		q.cl.Do(q.t.Context(), "XADD", "{q}:other", "*", "f", "v") // it may be in doubt while the leader changes
		took = append(took, time.Since(began))
		time.Sleep(probeEvery)
	}
	slices.Sort(took)
	return took[len(took)*99/100].Round(100 * time.Microsecond)
}

// delayOne schedules an entry in another stream. late waits for it, and returns how long after its time it was added.
func (q *queueRig) delayOne() (late func() time.Duration) {
	var dueMS, addedMS int64
	cluster.Eventually(q.t, "an entry is scheduled", func() bool {
		ticket, _ := q.cl.Do(q.t.Context(), "XADD", "{q}:delayed", "DELAY", 200, "*", "f", "v").Text()
		_, err := fmt.Sscanf(ticket, "@%d-", &dueMS)
		return err == nil
	})
	return func() time.Duration {
		cluster.Eventually(q.t, "the delayed entry is added", func() bool { return q.length("{q}:delayed") > 0 })
		fmt.Sscanf(q.cl.XRange(q.t.Context(), "{q}:delayed", "-", "+").Val()[0].ID, "%d-", &addedMS)
		return time.Duration(addedMS-dueMS) * time.Millisecond
	}
}

// keepHandingOver gives the leadership to the next node every two seconds, until stop is called.
func (q *queueRig) keepHandingOver() (stop func()) {
	ctx, cancel := context.WithCancel(q.t.Context())
	var running sync.WaitGroup
	moves := 0
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if q.cl.Do(ctx, "MILLRACE", "SHARD", "TRANSFER", 1, q.c.Nodes[i%len(q.c.Nodes)].ID()).Err() == nil {
				moves++
			}
			cluster.Sleep(ctx, 2*time.Second)
		}
	})
	return func() {
		cancel()
		running.Wait()
		if q.t.Logf("%d transfers", moves); moves == 0 {
			q.t.Error("the leader never changed")
		}
	}
}
