package faults

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// setFault sends DEBUG FAULT to change the rules by which a node's disk fails.
func setFault(n *cluster.Node, rule string) error {
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	words := []any{"DEBUG", "FAULT"}
	for w := range strings.FieldsSeq(rule) {
		words = append(words, w)
	}
	if err := cl.Do(context.Background(), words...).Err(); err != nil {
		return fmt.Errorf("fault %s: %w", rule, err)
	}
	return nil
}

// fault sets a rule that the node survives.
func fault(t *testing.T, n *cluster.Node, rule string) {
	t.Helper()
	if err := setFault(n, rule); err != nil {
		t.Fatal(err)
	}
}

// fatalFault sets a rule that ends the node, possibly before it answers. The caller waits
// for the end and checks it.
func fatalFault(t *testing.T, n *cluster.Node, rule string) {
	t.Helper()
	if err := setFault(n, rule); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		t.Fatal(err)
	}
}

// keepsJobsWithoutRoom checks that the list {q}jobs, which holds a and b, neither takes nor gives a job on full disks, and can be deleted.
func keepsJobsWithoutRoom(t *testing.T, cl *redis.Client) {
	t.Helper()
	ctx := context.Background()
	cluster.Eventually(t, "a push is refused with NOSPACE", func() bool { return redis.HasErrorPrefix(cl.RPush(ctx, "{q}jobs", "c").Err(), "NOSPACE ") })
	if got, err := cl.BLPop(ctx, time.Second, "{q}jobs").Result(); !redis.HasErrorPrefix(err, "NOSPACE ") {
		t.Errorf("BLPOP: %q, %v", got, err)
	}
	if first, deleted := cl.LIndex(ctx, "{q}jobs", 0).Val(), cl.Del(ctx, "{q}jobs").Val(); first != "a" || deleted != 1 {
		t.Errorf("the first job is %q, and DEL answers %d", first, deleted)
	}
}

// TestDiskFull has disks run full. A node with a nearly full disk gives up its leaderships.
// When the disks of all nodes are nearly full, commands that need room are refused with
// NOSPACE, while reads and commands that free room are served. A node whose log meets a full
// disk ends with exit code 10 and does not start until there is room; its message names the
// ballast. Nothing is lost.
func TestDiskFull(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3, Faults: true})
	n := c.Nodes[1]
	rest := cluster.Others(c, n)
	l := cluster.StartLoad("full", 6, rest[0].Addr.Client, rest[1].Addr.Client)
	l.Resumed(t)

	fault(t, n, "space 1000")
	cluster.Eventually(t, "the node with the full disk leads no shard", func() bool { return cluster.Leads(t, c, rest[0], n) == 0 })
	l.Resumed(t)
	for _, err := range l.Errors() {
		t.Errorf("a client of another node got an error: %v", err)
	}

	ctx := context.Background()
	cl := cluster.NewClient(rest[0].Addr.Client)
	defer cl.Close()
	if err := cl.RPush(ctx, "{q}jobs", "a", "b").Err(); err != nil {
		t.Fatal(err)
	}
	for _, o := range rest {
		fault(t, o, "space 1000")
	}
	add := func() error {
		return cl.XAdd(ctx, &redis.XAddArgs{Stream: "own", ID: "*", Values: []string{"p", "x"}}).Err()
	}
	cluster.Eventually(t, "a write is refused with NOSPACE", func() bool {
		err := add()
		return err != nil && strings.HasPrefix(err.Error(), "NOSPACE ")
	})
	if err := cl.XTrimMaxLen(ctx, "own", 0).Err(); err != nil {
		t.Errorf("a command that makes room: %v", err)
	}
	if err := cl.XLen(ctx, "own").Err(); err != nil {
		t.Errorf("a read: %v", err)
	}
	keepsJobsWithoutRoom(t, cl)
	for _, o := range c.Nodes {
		fault(t, o, "clear")
	}
	l.Resumed(t)
	c.WaitHealthy()

	fatalFault(t, n, "full under=raftlog files=log ops=write")
	if code := c.Ended(n); code != 10 {
		t.Errorf("exit code %d\n%s", code, c.LogTail(n, 10))
	}
	l.Resumed(t)
	rules := filepath.Join(n.Dir, "faults")
	if err := os.WriteFile(rules, []byte("full\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Launch(n); err == nil || !strings.Contains(err.Error(), "exit status 10") || !strings.Contains(err.Error(), "ballast") {
		t.Errorf("started on a full disk: %v", err)
	}
	if err := os.Remove(rules); err != nil {
		t.Fatal(err)
	}
	c.Restart(n)
	l.End(t, c)
}

// lag returns the number of records that the replicas of node n lack in the view of node by.
func lag(t *testing.T, c *cluster.Cluster, by, n *cluster.Node) (records uint64) {
	t.Helper()
	st, _ := c.Status(by)
	for _, s := range st.Shards {
		for _, r := range s.Replicas {
			if r.Node == n.Addr.NodeID {
				records += r.Lag
			}
		}
	}
	return records
}

// TestLastRoom starts a node that has much to catch up with, on a disk with hardly any room.
// The node lives and leaves the room alone; once there is more, it catches up.
func TestLastRoom(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3, Faults: true})
	n := c.Nodes[1]
	rest := cluster.Others(c, n)
	c.Kill(n)
	l := cluster.StartLoad("room", 6, rest[0].Addr.Client, rest[1].Addr.Client)
	l.Resumed(t)
	cl := cluster.NewClient(rest[0].Addr.Client)
	defer cl.Close()
	value := strings.Repeat("x", 20_000)
	for i := range 60 {
		if err := cl.XAdd(context.Background(), &redis.XAddArgs{Stream: fmt.Sprint("big", i%9), Values: []string{"p", value}}).Err(); err != nil {
			t.Fatal(err)
		}
	}
	rules := filepath.Join(n.Dir, "faults")
	if err := os.WriteFile(rules, []byte("space 1000\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Launch(n); err != nil {
		t.Fatal(err)
	}
	cluster.Eventually(t, "the node refuses to catch up", func() bool { return strings.Contains(c.LogTail(n, 1000), "do not catch up") })
	l.Resumed(t)
	if !n.Alive() {
		t.Fatalf("the node has ended\n%s", c.LogTail(n, 10))
	}
	if lag(t, c, rest[0], n) == 0 {
		t.Error("the node has caught up")
	}
	fault(t, n, "clear")
	if err := os.Remove(rules); err != nil {
		t.Fatal(err)
	}
	l.End(t, c)
	cluster.Eventually(t, "the node has caught up", func() bool { return lag(t, c, rest[0], n) == 0 })
}

// TestDiskHangs has disks hang and fail. A node with a hanging disk loses its leaderships and
// ends with exit code 15; a node with a failing disk ends at once, with 11. Nothing is lost.
func TestDiskHangs(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3, Faults: true})
	for _, tc := range []struct {
		rule string
		code int
	}{
		{"stall under=raftlog ops=sync", 15},
		{"stall under=state ops=sync,write", 15},
		{"eio times=1 under=raftlog files=log ops=sync", 11},
	} {
		t.Run(tc.rule, func(t *testing.T) {
			n := c.Nodes[2]
			rest := cluster.Others(c, n)
			l := cluster.StartLoad(strings.ReplaceAll(tc.rule, " ", "-"), 6, rest[0].Addr.Client, rest[1].Addr.Client)
			l.Resumed(t)
			cluster.Eventually(t, "the node leads a shard", func() bool { return cluster.Leads(t, c, rest[0], n) > 0 })
			fatalFault(t, n, tc.rule)
			if strings.HasPrefix(tc.rule, "stall under=state") { // only flushes write there, and a new map causes one
				cl := cluster.NewClient(rest[0].Addr.Client)
				defer cl.Close()
				if err := cl.Do(context.Background(), "ACL", "SETUSER", "somebody").Err(); err != nil {
					t.Fatal(err)
				}
			}
			if strings.HasPrefix(tc.rule, "stall under=raftlog") {
				cluster.Eventually(t, "other nodes lead all shards", func() bool { return cluster.Leads(t, c, rest[0], n) == 0 })
				if !n.Alive() {
					t.Error("the node ended before others took over")
				}
			}
			if code := c.Ended(n); code != tc.code {
				t.Errorf("exit code %d\n%s", code, c.LogTail(n, 10))
			}
			l.Resumed(t)
			c.Restart(n)
			l.End(t, c)
		})
	}
}

// TestFlippedBit damages a log. The node refuses to start with exit code 12, each time. With
// an empty directory it joins as a new node and receives all data from the others.
func TestFlippedBit(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3, Faults: true})
	n := c.Nodes[1]
	rest := cluster.Others(c, n)
	l := cluster.StartLoad("flip", 6, rest[0].Addr.Client, rest[1].Addr.Client)
	l.Resumed(t)
	// Write enough that the damage is in the middle of the log.
	value := strings.Repeat("x", 1000)
	cl := cluster.NewClient(rest[0].Addr.Client)
	defer cl.Close()
	for i := range 600 {
		if err := cl.XAdd(context.Background(), &redis.XAddArgs{Stream: fmt.Sprint("big", i%9), Values: []string{"p", value}}).Err(); err != nil {
			t.Fatal(err)
		}
	}
	c.Kill(n)
	flipBit(t, cluster.LargestFile(t, filepath.Join(n.Dir, "raftlog", "*.seg")))
	for range 2 {
		if err := c.Launch(n); err == nil || !strings.Contains(err.Error(), "exit status 12") {
			t.Fatalf("started on a damaged log: %v", err)
		}
	}
	l.Resumed(t)

	old := n.Addr.NodeID
	if err := os.RemoveAll(n.Dir); err != nil {
		t.Fatal(err)
	}
	c.Restart(n)
	if n.Addr.NodeID == old {
		t.Error("an empty directory has the ID of the old one")
	}
	// The old node is needed until the new one has joined.
	cluster.Eventually(t, "the old node is forgotten", func() bool {
		return cl.Do(context.Background(), "CLUSTER", "FORGET", old).Err() == nil
	})
	l.End(t, c)
	if st := c.HealthyStatus(rest[0]); len(st.Nodes) != 3 {
		t.Errorf("%d nodes", len(st.Nodes))
	}
}

// flipBit flips a bit after a third of the used part of a file. Logs are preallocated, so
// their end is unused.
func flipBit(t *testing.T, path string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	used := len(strings.TrimRight(string(b), "\x00"))
	b[used/3] ^= 4
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}
