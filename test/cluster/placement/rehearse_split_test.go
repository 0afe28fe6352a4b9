package placement

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestRehearseSplits splits shards under load without any fault, and prints the slowest write of each split.
func TestRehearseSplits(t *testing.T) {
	c := rehearsal(t, cluster.Options{Shards: 1})
	l := busyLoad("splits", c.Nodes...)
	var stalls []time.Duration
	for range 30 {
		cluster.SplitNext(t, c)
		stalls = append(stalls, l.TakeSlowest().Round(time.Millisecond))
	}
	slices.Sort(stalls)
	t.Logf("the slowest write of each split: %v", stalls)
	for _, err := range l.Errors() {
		t.Errorf("a write failed: %v", err)
	}
	l.End(t, c)
}

// TestRehearseLargeSplit splits a large shard with a million deadlines, and prints what the nodes have written for it.
func TestRehearseLargeSplit(t *testing.T) {
	c := rehearsal(t, cluster.Options{Shards: 1})
	fillRandom(t, c.Nodes[0], *rehearseMiB)
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	const names = 1_000_000
	for from := 0; from < names; from += 2000 {
		if _, err := cl.Pipelined(t.Context(), func(p redis.Pipeliner) error {
			for i := from; i < from+2000; i++ {
				p.Set(t.Context(), fmt.Sprint("k", i), "v", time.Hour)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	before := int64(0)
	cluster.Eventually(t, "the compactions have ended", func() bool {
		before = cluster.BytesWritten(t, c)
		time.Sleep(2 * time.Second)
		return cluster.BytesWritten(t, c)-before < 64<<10
	})
	began := time.Now()
	cluster.SplitNext(t, c)
	t.Logf("the heirs were led %v after the command; each node wrote %d KiB", time.Since(began).Round(time.Millisecond), (cluster.BytesWritten(t, c)-before)/3>>10)
	if n, err := cl.DBSize(t.Context()).Result(); n != names+64 || err != nil {
		t.Errorf("%d names, %v", n, err)
	}
}

// TestWaitersOverSplit splits a shard below blocked calls and WATCHes. Each call gets its entry, or ends in time.
// An EXEC is done if its key was left alone, and not otherwise. `make rehearse` has 10,000 calls and 1,000 WATCHes.
func TestWaitersOverSplit(t *testing.T) {
	cluster.SkipIfShort(t)
	calls := 300
	if *rehearseMiB == 0 {
		t.Parallel()
	} else {
		calls = 10_000
	}
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--memory", "2GiB"}})
	cluster.WaitReplicas(t, c, 3)
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	const block = 15 * time.Second
	verdicts := make(chan error, calls)
	for i := range calls {
		conn := cluster.AdminConn(t, c.Nodes[i%3])
		defer conn.Close()
		go func() { verdicts <- waitForEntry(conn, i, block) }()
	}
	watchers := make([]*admin.Conn, calls/10)
	for i := range watchers {
		watchers[i] = cluster.AdminConn(t, c.Nodes[i%3])
		defer watchers[i].Close()
		key := fmt.Sprint("w", i)
		cluster.MustSend(t, cl, "SET", key, 0)
		if _, err := watchers[i].Do("WATCH", key); err != nil {
			t.Fatal(err)
		}
		if i%4 == 1 {
			cluster.MustSend(t, cl, "INCR", key) // changed before the split
		}
	}
	cluster.Eventually(t, "the calls are blocked", func() bool { return blockedClients(t, c) >= calls-calls/10 })
	began := time.Now()
	cluster.SplitNext(t, c)
	t.Logf("the split took %v", time.Since(began).Round(time.Millisecond))
	for i := range calls {
		if i%10 != 0 {
			cluster.MustSend(t, cl, "XADD", fmt.Sprint("s", i), "*", "for", i)
		}
	}
	for i, w := range watchers {
		key := fmt.Sprint("w", i)
		if i%4 == 2 {
			cluster.MustSend(t, cl, "INCR", key) // changed after it
		}
		replies, err := w.Pipeline([]string{"MULTI"}, []string{"INCR", key}, []string{"EXEC"})
		if changed := i%4 == 1 || i%4 == 2; err != nil || replies[2].IsErr() || replies[2].IsNull() != changed {
			t.Errorf("EXEC %d, changed=%v: %v, %v", i, changed, replies, err)
		}
	}
	for range calls {
		if err := <-verdicts; err != nil {
			t.Error(err)
		}
	}
}

// blockedClients returns the number of blocked clients of all nodes.
func blockedClients(t *testing.T, c *cluster.Cluster) (sum int) {
	for _, n := range c.Nodes {
		cl := cluster.NewClient(n.Addr.Client)
		blocked, _ := strconv.Atoi(cl.InfoMap(t.Context(), "clients").Item("Clients", "blocked_clients"))
		cl.Close()
		sum += blocked
	}
	return sum
}

// waitForEntry blocks on the stream with the number i. Each tenth one gets no entry, and must end after its time.
// A rehearsal has the machine to itself, and there it must not be more than 2 s late.
func waitForEntry(conn *admin.Conn, i int, block time.Duration) error {
	if i%10 != 0 {
		block = cluster.HealthyTimeout
	}
	began := time.Now()
	v, err := conn.Do("XREAD", "BLOCK", fmt.Sprint(block.Milliseconds()), "STREAMS", fmt.Sprint("s", i), "0")
	took := time.Since(began)
	empty := err == nil && v.IsNull() || err != nil && cluster.NotDone(err) // its time may be over while no shard has its key
	if i%10 == 0 && empty && took >= block && (took < block+2*time.Second || *rehearseMiB == 0) || strings.HasSuffix(admin.Plain(v), fmt.Sprint(",for,", i)) {
		return nil
	}
	return fmt.Errorf("call %d after %v: %s, %w", i, took, admin.Plain(v), err)
}
