package cluster

import (
	"fmt"
	"path/filepath"
	"testing"
)

// TestTierMovesNoSegments checks that a split, a new replica and a second backup each move under 5 % of the cold bytes.
func TestTierMovesNoSegments(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const last = 64 << 20 / tierValueBytes
	c, b := startTiered(t, Options{Nodes: 1, Shards: 1, Args: []string{"--replicas=1"}})
	n := c.Nodes[0]
	fillCold(t, n, "events", last)
	coldBytes := policyNumber(n, "events", "cold-bytes")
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
	mustExec(t, 0, "backup", "init", repo)
	mustExec(t, 0, "backup", "create", repo, addrFlag(c))
	measure("a second backup", func() int64 {
		before := bytesIn(repo)
		mustExec(t, 0, "backup", "create", repo, addrFlag(c))
		return bytesIn(repo) - before
	})
	measure("a split", func() int64 {
		before := written(t, c)
		bySplit(t, c)
		c.WaitHealthy()
		return written(t, c) - before
	})
	var to *Node
	measure("a new replica", func() int64 {
		to = c.Add()
		c.WaitHealthy()
		for _, shard := range []uint32{2, 3} {
			eventually(t, "the new node leads", func() bool {
				Exec(t, "shard", "move", fmt.Sprint(shard), n.ID(), to.ID(), "--wait", addrFlag(c))
				return c.Leader(to, shard) == to
			})
		}
		return bytesIn(to.Dir)
	})
	wantTierEntries(t, to, "events", 1, last)
}
