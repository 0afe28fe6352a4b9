package faults

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestFailingFlush takes the room for a leader's state away, and gives it back. The log is on another disk, so that the process goes on.
func TestFailingFlush(t *testing.T) {
	for name, valueBytes := range map[string]int{"a trickle": 64 << 10, "a burst that fills all memtables": 4 << 20} {
		t.Run(name, func(t *testing.T) {
			cluster.SkipIfShort(t)
			small, resize := cluster.SmallDisk(t)
			resize(1 << 20)
			c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--memory", "128MiB"}})
			cluster.WaitReplicas(t, c, 3)
			n := c.Nodes[0]
			rest := cluster.Others(c, n)
			moveState(t, c, n, small)
			cluster.MustOperate(t, n, "SHARD TRANSFER 1 "+n.ID())
			cluster.MustOperate(t, n, "SHARD PIN 1")
			cluster.Eventually(t, "the node leads", func() bool { return c.Leader(rest[0], 1) == n })
			l := cluster.StartLoad("flush", 4, rest[0].Addr.Client, rest[1].Addr.Client)

			resize(int(cluster.BytesIn(small+"/")>>10) + 1<<10)
			stop := fillMemTables(rest[0], valueBytes)
			defer stop()
			cluster.Eventually(t, "a flush fails", func() bool { return strings.Contains(c.LogTail(n, 100), "Pebble will retry") })
			failed := time.Now()
			if valueBytes < 1<<20 {
				stop() // the memtables stay far from full, so only the flush can make the node unready
			}
			cluster.Eventually(t, "the node is not ready", func() bool { return strings.Contains(cluster.Operate(n, "READY"), "cannot write to its disk") })
			cluster.Eventually(t, "another node leads", func() bool {
				st, _ := c.Status(rest[0])
				unfit := slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return strings.Contains(p.Text, "failing-flush") })
				return unfit && !slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool { return s.Leader == "" || s.Leader == n.ID() })
			})
			t.Logf("others lead %v after the flush has failed; writes were held up: %v", time.Since(failed).Round(time.Millisecond),
				strings.Contains(c.LogTail(n, 100), "writes are held up"))

			resize(1 << 20)
			stop()
			cluster.Eventually(t, "the node is ready again", func() bool { return cluster.Operate(n, "READY") == "true" })
			l.End(t, c)
			cluster.WantSameCopies(t, c)
		})
	}
}

// moveState restarts n with its state below dir.
func moveState(t *testing.T, c *cluster.Cluster, n *cluster.Node, dir string) {
	c.Terminate(n)
	from, to := filepath.Join(n.Dir, "state"), filepath.Join(dir, "state")
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(from); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(to, from); err != nil {
		t.Fatal(err)
	}
	c.Restart(n)
	c.WaitHealthy()
}

// fillMemTables writes values that do not compress through n, until stop is called.
func fillMemTables(n *cluster.Node, valueBytes int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var writing sync.WaitGroup
	writing.Go(func() {
		cl, value := cluster.NewClient(n.Addr.Client), make([]byte, valueBytes)
		defer cl.Close()
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			_, _ = rand.Read(value)
			cl.Do(ctx, "XADD", "filler", "*", "v", value)
		}
	})
	return func() { cancel(); writing.Wait() }
}
