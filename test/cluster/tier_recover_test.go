package cluster

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestTierRecover loses two of three nodes of a cluster with cold entries. The tools need no bucket, the survivor reads all
// entries, and it deletes the old segments only after it has adopted them.
func TestTierRecover(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, b := startTiered(t, Options{Shards: 2})
	n := c.Leader(c.Nodes[0], 1)
	fillCold(t, n, "events", 1024)
	fillCold(t, n, "deleted", 512)
	mustPlay(t, n, "events", `XGROUP CREATE KEY workers 0
		XREADGROUP GROUP workers ann COUNT 2 STREAMS KEY >`) // the log and the state have loaded blocks
	sameCopies(t, c)
	for _, o := range c.Nodes {
		c.Kill(o)
	}
	removeDirs(t, others(c, n)...)
	c.Nodes = []*Node{n}

	old := b.segments()
	checkup(t, n)
	for _, shard := range []string{"1", "2"} {
		if said := mustExec(t, 0, "recover", "skip", "--data", n.Dir, "--shard", shard); !strings.Contains(said, "can apply all records") {
			t.Errorf("recover skip says %s", said)
		}
	}
	said := recoverFrom(t, n)
	adopt := regexp.MustCompile(`tier adopt [0-9a-f]+`).FindString(said)
	if adopt == "" {
		t.Fatalf("recover apply says %s", said)
	}
	checkup(t, n)
	dump := mustExec(t, 0, "dump", "--data", n.Dir)
	for _, object := range old {
		if !strings.Contains(dump, object) {
			t.Errorf("the dump does not name %s", object)
		}
	}

	c.Restart(n)
	mustExec(t, 0, "cluster", "set", "replicas", "1", "--allow-fewer-replicas", "--wait", addrFlag(c))
	addTierEntries(t, n, "events", 1025, 1536)
	awaitUploads(t, n, "events")
	wantTierEntries(t, n, "events", 1, 1536)
	mustPlay(t, n, "events", `XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY > => (?s)KEY,3-0,v,.*
		XPENDING KEY workers => 3,1-0,3-0,ann,3
		DEL deleted => 1`)
	mustExec(t, 0, "tier", "verify", "--deep", addrFlag(c))
	eventually(t, "the garbage waits for the adoption", func() bool {
		return hasMetric(c, n, `millrace_tier_kept_objects\{reason="unadopted"\} [1-9]`)
	})
	if now := b.segments(); slices.ContainsFunc(old, func(object string) bool { return !slices.Contains(now, object) }) {
		t.Errorf("the bucket had %v, and has %v", old, now)
	}
	mustExec(t, 0, append(strings.Fields(adopt), "--yes", addrFlag(c))...)
	awaitNoGarbage(t, b, n, "events")
	wantTierEntries(t, n, "events", 1, 1536)
}
