package faults

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"millrace/test/cluster"
)

var replayMiB = flag.Int64("replay-mib", 4, "MiB that TestReplayAfterKill writes before each kill; 500 is the full size")

// bulk writes entries of 1 KiB that do not compress, to one stream for each writer.
type bulk struct {
	acked [8]atomic.Int64 // the n-th entry of a stream has the ID n-0
	total atomic.Int64
	done  sync.WaitGroup
}

func (*bulk) stream(i int) string { return fmt.Sprint("bulk-", i) }

// write adds entries to stream i until ctx ends or a command fails.
func (b *bulk) write(ctx context.Context, addr string, i int) {
	cl := cluster.NewClient(addr)
	defer cl.Close()
	for ctx.Err() == nil {
		p := cl.Pipeline()
		for n := range int64(32) {
			value := make([]byte, 1<<10)
			rand.Read(value)
			p.XAdd(ctx, &redis.XAddArgs{Stream: b.stream(i), ID: fmt.Sprint(b.acked[i].Load()+n+1, "-0"), Values: []any{"p", value}})
		}
		cmds, _ := p.Exec(context.Background())
		for _, cmd := range cmds {
			if cmd.Err() != nil {
				return
			}
			b.acked[i].Add(1)
			b.total.Add(1)
		}
	}
}

// lengths returns the lengths of the streams on node n. A READONLY connection reads them if stale is set.
func (b *bulk) lengths(n *cluster.Node, stale bool) (out []int64, err error) {
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	conn := cl.Conn()
	defer conn.Close()
	if stale {
		err = conn.ReadOnly(context.Background()).Err()
	}
	for i := 0; err == nil && i < len(b.acked); i++ {
		var length int64
		length, err = conn.XLen(context.Background(), b.stream(i)).Result()
		out = append(out, length)
	}
	return out, err
}

// await reads the lengths until node n answers, and checks that none is below least.
func (b *bulk) await(t *testing.T, n *cluster.Node, stale bool, least []int64) []int64 {
	t.Helper()
	var got []int64
	cluster.Eventually(t, "the node answers", func() bool {
		var err error
		got, err = b.lengths(n, stale)
		for i := 0; i < len(got) && (err == nil || i < len(got)-1); i++ {
			if got[i] < least[i] {
				t.Fatalf("READONLY %v: %s has %d entries, and had %d", stale, b.stream(i), got[i], least[i])
			}
		}
		return err == nil
	})
	return got
}

// TestReplayAfterKill kills nodes under load, so that they lose the state that was not flushed: first one
// node, then all. No acknowledged entry is lost, and READONLY does not go back. It prints the time until a
// node serves again.
func TestReplayAfterKill(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{})
	n, b := c.Nodes[0], new(bulk)
	for _, victims := range [][]*cluster.Node{c.Nodes[:1], c.Nodes} {
		ctx, stop := context.WithCancel(t.Context())
		for i := range b.acked {
			b.done.Go(func() { b.write(ctx, c.Nodes[1+i%2].Addr.Client, i) })
		}
		for enough, at := b.total.Load()+*replayMiB<<10, b.total.Load(); at < enough; at = b.total.Load() {
			cluster.Eventually(t, "more entries", func() bool { return b.total.Load() > at })
		}
		acked := make([]int64, len(b.acked))
		seen := b.await(t, n, true, acked)
		for _, v := range victims {
			c.Kill(v)
		}
		stop()
		began := time.Now()
		for _, v := range victims {
			c.Restart(v)
		}
		b.await(t, n, true, seen)
		b.await(t, n, false, seen)
		t.Logf("%d of 3 nodes killed after %d MiB: one of them serves after %v", len(victims), b.total.Load()>>10, time.Since(began).Round(time.Millisecond))
		b.done.Wait()
		c.WaitHealthy()
		for i := range acked {
			acked[i] = b.acked[i].Load()
		}
		for i, length := range b.await(t, n, false, acked) {
			b.acked[i].Store(length) // entries with an unknown outcome count from now on
		}
	}
}
