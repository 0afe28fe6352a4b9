package faults

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

// writerEnv has the address of a node for the process of TestFencedWriter.
const writerEnv = "MILLRACE_FENCED_WRITER"

// TestFencedWriter is the process of the first writer in TestFence. It adds entries with fence 1 until it is
// refused.
func TestFencedWriter(t *testing.T) {
	addr := os.Getenv(writerEnv)
	if addr == "" {
		t.Skip("TestFence starts it as a process of its own")
	}
	cl := cluster.NewClient(addr)
	defer cl.Close()
	for n := 0; ; n++ {
		err := cl.Do(t.Context(), "XADD", "fenced", "FENCE", 1, "*", "first", n).Err()
		if err != nil {
			if !strings.HasPrefix(err.Error(), "FENCED The fence is 2.") {
				t.Error(err)
			}
			return
		}
	}
}

// TestFence pauses the process of a writer, and a second writer takes over. When the first one goes on, it adds nothing
// more. The fence is still there after a change of leader, a split of the shard and a start of all nodes, and in copies of
// the stream.
func TestFence(t *testing.T) {
	t.Parallel()
	cluster.SkipIfShort(t)
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	ctx := context.Background()
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	if n, err := cl.Do(ctx, "XFENCE", "fenced").Int(); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	first := exec.Command(os.Args[0], "-test.run=^TestFencedWriter$")
	first.Env = append(os.Environ(), writerEnv+"="+c.Nodes[1].Addr.Client)
	var output strings.Builder
	first.Stdout, first.Stderr = &output, &output
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- first.Wait() }()
	defer first.Process.Kill()
	cluster.Eventually(t, "the first writer is at work", func() bool { return cl.XLen(ctx, "fenced").Val() > 100 })

	if err := first.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if n, err := cl.Do(ctx, "XFENCE", "fenced").Int(); n != 2 || err != nil {
		t.Fatal(n, err)
	}
	before := cl.XLen(ctx, "fenced").Val()
	const entries = 10
	for n := range entries {
		if err := cl.Do(ctx, "XADD", "fenced", "FENCE", 2, "*", "second", n).Err(); err != nil {
			t.Fatal(err)
		}
	}
	if err := first.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Errorf("the first writer: %v\n%s", err, &output)
	}
	after, err := cl.XRange(ctx, "fenced", "-", "+").Result()
	if err != nil || int64(len(after)) != before+entries {
		t.Fatalf("%d entries became %d: %v", before, len(after), err)
	}
	for _, m := range after[before:] {
		if m.Values["second"] == nil {
			t.Errorf("%v is behind the fence", m)
		}
	}

	refuses := func(cl *redis.Client, where, name string) {
		t.Helper()
		var err error
		cluster.Eventually(t, where+": an answer", func() bool {
			err = cl.Do(ctx, "XADD", name, "FENCE", 1, "*", "first", "x").Err()
			return err == nil || strings.HasPrefix(err.Error(), "FENCED ")
		})
		if err == nil {
			t.Errorf("%s: %s has no fence", where, name)
		}
	}
	leader := c.Leader(c.Nodes[0], 1)
	c.Kill(leader)
	other := cluster.NewClient(c.Nodes[(leader.Index+1)%3].Addr.Client)
	defer other.Close()
	refuses(other, "another leader", "fenced")
	c.Restart(leader)
	c.WaitHealthy()

	dump, err := other.Dump(ctx, "fenced").Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{
		other.Copy(ctx, "fenced", "{fenced}copy", 0, false).Err(),
		other.Restore(ctx, "restored", 0, dump).Err(),
		other.Rename(ctx, "fenced", "{fenced}renamed").Err(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	names := []string{"{fenced}copy", "restored", "{fenced}renamed"}
	var id uint32
	cluster.Eventually(t, "a split begins", func() (ok bool) { id, ok = cluster.SplitOne(c.Nodes[0]); return ok })
	cluster.Eventually(t, fmt.Sprintf("shard %d is split", id), func() bool { return cluster.SplitDone(c, c.Nodes[0], id) })
	for _, name := range names {
		refuses(other, "after the split", name)
	}
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	for _, n := range c.Nodes {
		if err := c.Launch(n); err != nil {
			t.Fatal(err)
		}
	}
	c.WaitHealthy()
	for _, name := range names {
		refuses(other, "after a start", name)
	}
}
