package faults

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// TestTierRecover loses two of three nodes of a cluster with cold entries. The tools need no bucket, the survivor reads all
// entries, and it deletes the old segments only after it has adopted them.
func TestTierRecover(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, b := tiertest.Start(t, cluster.Options{Shards: 2})
	n := c.Leader(c.Nodes[0], 1)
	tiertest.FillCold(t, n, "events", 1024)
	tiertest.FillCold(t, n, "deleted", 512)
	cluster.MustPlay(t, n, "events", `XGROUP CREATE KEY workers 0
		XREADGROUP GROUP workers ann COUNT 2 STREAMS KEY >`) // the log and the state have loaded blocks
	cluster.WantSameCopies(t, c)
	for _, o := range c.Nodes {
		c.Kill(o)
	}
	removeDirs(t, cluster.Others(c, n)...)
	c.Nodes = []*cluster.Node{n}

	old := b.Segments()
	checkup(t, n)
	for _, shard := range []string{"1", "2"} {
		if said := cluster.MustExec(t, 0, "recover", "skip", "--data", n.Dir, "--shard", shard); !strings.Contains(said, "can apply all records") {
			t.Errorf("recover skip says %s", said)
		}
	}
	said := recoverFrom(t, n)
	adopt := regexp.MustCompile(`tier adopt [0-9a-f]+`).FindString(said)
	if adopt == "" {
		t.Fatalf("recover apply says %s", said)
	}
	checkup(t, n)
	dump := cluster.MustExec(t, 0, "dump", "--data", n.Dir)
	for _, object := range old {
		if !strings.Contains(dump, object) {
			t.Errorf("the dump does not name %s", object)
		}
	}

	c.Restart(n)
	cluster.MustExec(t, 0, "cluster", "set", "replicas", "1", "--allow-fewer-replicas", "--wait", cluster.AddrFlag(c))
	tiertest.AddEntries(t, n, "events", 1025, 1536)
	tiertest.AwaitUploads(t, n, "events")
	tiertest.WantEntries(t, n, "events", 1, 1536)
	cluster.MustPlay(t, n, "events", `XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY > => (?s)KEY,3-0,v,.*
		XPENDING KEY workers => 3,1-0,3-0,ann,3
		DEL deleted => 1`)
	cluster.MustExec(t, 0, "tier", "verify", "--deep", cluster.AddrFlag(c))
	cluster.Eventually(t, "the garbage waits for the adoption", func() bool {
		return cluster.HasMetric(c, n, `millrace_tier_kept_objects\{reason="unadopted"\} [1-9]`)
	})
	if now := b.Segments(); slices.ContainsFunc(old, func(object string) bool { return !slices.Contains(now, object) }) {
		t.Errorf("the bucket had %v, and has %v", old, now)
	}
	cluster.MustExec(t, 0, append(strings.Fields(adopt), "--yes", "--force", cluster.AddrFlag(c))...)
	tiertest.AwaitNoGarbage(t, b, n, "events")
	tiertest.WantEntries(t, n, "events", 1, 1536)
}
