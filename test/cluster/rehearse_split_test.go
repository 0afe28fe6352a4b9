package cluster

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
)

// splitNext splits the widest shard, and waits until its heirs have leaders.
func splitNext(t *testing.T, c *Cluster) {
	t.Helper()
	var id uint32
	eventually(t, "a split begins", func() (ok bool) { id, ok = splitOne(c.Nodes[0]); return ok })
	eventually(t, "the shard is split", func() bool { return splitDone(c, c.Nodes[0], id) })
}

// TestRehearseSplits splits shards under load without any fault, and prints the slowest write of each split.
func TestRehearseSplits(t *testing.T) {
	c := rehearsal(t, Options{Shards: 1})
	l := busyLoad("splits", c.Nodes...)
	var stalls []time.Duration
	for range 30 {
		splitNext(t, c)
		stalls = append(stalls, l.takeSlowest().Round(time.Millisecond))
	}
	slices.Sort(stalls)
	t.Logf("the slowest write of each split: %v", stalls)
	for _, err := range l.errors() {
		t.Errorf("a write failed: %v", err)
	}
	l.end(t, c)
}

// TestRehearseLargeSplit splits a large shard with a million deadlines, and prints what the nodes have written for it.
func TestRehearseLargeSplit(t *testing.T) {
	c := rehearsal(t, Options{Shards: 1})
	fillRandom(t, c.Nodes[0], *rehearseMiB)
	cl := client(c.Nodes[0].Addr.Client)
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
	eventually(t, "the compactions have ended", func() bool {
		before = written(t, c)
		time.Sleep(2 * time.Second)
		return written(t, c)-before < 64<<10
	})
	began := time.Now()
	splitNext(t, c)
	t.Logf("the heirs were led %v after the command; each node wrote %d KiB", time.Since(began).Round(time.Millisecond), (written(t, c)-before)/3>>10)
	if n, err := cl.DBSize(t.Context()).Result(); n != names+64 || err != nil {
		t.Errorf("%d names, %v", n, err)
	}
}

// written returns the bytes that the nodes have written to disk.
func written(t *testing.T, c *Cluster) (bytes int64) {
	for _, n := range c.Nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID()))
		if err != nil {
			t.Fatal(err)
		}
		words := strings.Fields(string(text))
		count, _ := strconv.ParseInt(words[slices.Index(words, "write_bytes:")+1], 10, 64)
		bytes += count
	}
	return bytes
}

// TestWaitersOverSplit splits a shard below blocked calls and WATCHes. Each call gets its entry, or ends in time.
// An EXEC is done if its key was left alone, and not otherwise. `make rehearse` has 10,000 calls and 1,000 WATCHes.
func TestWaitersOverSplit(t *testing.T) {
	skipIfShort(t)
	calls := 300
	if *rehearseMiB == 0 {
		t.Parallel()
	} else {
		calls = 10_000
	}
	c := Start(t, Options{Shards: 1, Args: []string{"--memory", "2GiB"}})
	waitReplicas(t, c, 3)
	cl := client(c.Nodes[0].Addr.Client)
	defer cl.Close()
	const block = 15 * time.Second
	verdicts := make(chan error, calls)
	for i := range calls {
		conn := adminConn(t, c.Nodes[i%3])
		defer conn.Close()
		go func() { verdicts <- waitForEntry(conn, i, block) }()
	}
	watchers := make([]*admin.Conn, calls/10)
	for i := range watchers {
		watchers[i] = adminConn(t, c.Nodes[i%3])
		defer watchers[i].Close()
		key := fmt.Sprint("w", i)
		do(t, cl, "SET", key, 0)
		if _, err := watchers[i].Do("WATCH", key); err != nil {
			t.Fatal(err)
		}
		if i%4 == 1 {
			do(t, cl, "INCR", key) // changed before the split
		}
	}
	eventually(t, "the calls are blocked", func() bool { return blockedClients(t, c) >= calls-calls/10 })
	began := time.Now()
	splitNext(t, c)
	t.Logf("the split took %v", time.Since(began).Round(time.Millisecond))
	for i := range calls {
		if i%10 != 0 {
			do(t, cl, "XADD", fmt.Sprint("s", i), "*", "for", i)
		}
	}
	for i, w := range watchers {
		key := fmt.Sprint("w", i)
		if i%4 == 2 {
			do(t, cl, "INCR", key) // changed after it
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
func blockedClients(t *testing.T, c *Cluster) (sum int) {
	for _, n := range c.Nodes {
		cl := client(n.Addr.Client)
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
		block = HealthyTimeout
	}
	began := time.Now()
	v, err := conn.Do("XREAD", "BLOCK", fmt.Sprint(block.Milliseconds()), "STREAMS", fmt.Sprint("s", i), "0")
	took := time.Since(began)
	empty := err == nil && v.IsNull() || err != nil && notDone(err) // its time may be over while no shard has its key
	if i%10 == 0 && empty && took >= block && (took < block+2*time.Second || *rehearseMiB == 0) || strings.HasSuffix(admin.Plain(v), fmt.Sprint(",for,", i)) {
		return nil
	}
	return fmt.Errorf("call %d after %v: %s, %w", i, took, admin.Plain(v), err)
}
