package tiering

import (
	"fmt"
	"path/filepath"
	"testing"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// TestTierMovesNoSegments checks that a split, a new replica and a second backup each move under 5 % of the cold bytes.
func TestTierMovesNoSegments(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	const last = 64 << 20 / tiertest.ValueBytes
	c, b := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1, Args: []string{"--replicas=1"}})
	n := c.Nodes[0]
	tiertest.FillCold(t, n, "events", last)
	coldBytes := tiertest.PolicyNumber(n, "events", "cold-bytes")
	// move returns the bytes that it has put on a disk. Those from and to the bucket count too.
	measure := func(name string, move func() int64) {
		before := b.Counts()
		moved := move()
		moved += b.Counts().BytesIn - before.BytesIn + b.Counts().BytesOut - before.BytesOut
		if t.Logf("%s: %d bytes for %d cold ones", name, moved, coldBytes); moved > coldBytes/20 {
			t.Errorf("%s has moved over 5 %% of the cold bytes", name)
		}
	}
	repo := filepath.Join(t.TempDir(), "repo")
	cluster.MustExec(t, 0, "backup", "init", repo)
	cluster.MustExec(t, 0, "backup", "create", repo, cluster.AddrFlag(c))
	measure("a second backup", func() int64 {
		before := cluster.BytesIn(repo)
		cluster.MustExec(t, 0, "backup", "create", repo, cluster.AddrFlag(c))
		return cluster.BytesIn(repo) - before
	})
	measure("a split", func() int64 {
		before := cluster.BytesWritten(t, c)
		cluster.BySplit(t, c)
		c.WaitHealthy()
		return cluster.BytesWritten(t, c) - before
	})
	var to *cluster.Node
	measure("a new replica", func() int64 {
		to = c.Add()
		c.WaitHealthy()
		for _, shard := range []uint32{2, 3} {
			cluster.Eventually(t, "the new node leads", func() bool {
				cluster.Exec(t, "shard", "move", fmt.Sprint(shard), n.ID(), to.ID(), "--wait", cluster.AddrFlag(c))
				return c.Leader(to, shard) == to
			})
		}
		return cluster.BytesIn(to.Dir)
	})
	tiertest.WantEntries(t, to, "events", 1, last)
}
