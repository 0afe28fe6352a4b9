package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// wantSpared waits until the segments are garbage past its grace, and a node has decided to keep them all for a reason.
func wantSpared(t *testing.T, c *Cluster, b *tierBucket, segments []string, reason string) {
	t.Helper()
	metric := fmt.Sprintf(`tier_kept_objects\{.*reason="%s".*\} %d\n`, reason, len(segments))
	eventually(t, "the garbage is kept with the reason "+reason, func() bool {
		kept := slices.ContainsFunc(c.Nodes, func(n *Node) bool { return hasMetric(c, n, metric) })
		if got := b.segments(); !slices.Equal(got, segments) {
			t.Fatalf("the bucket has %q, want %q", got, segments)
		}
		return kept
	})
}

// TestTierRestore deletes a stream after a backup, and again in the restored cluster. Its segments must stay until the holds
// are released and the old cluster is adopted, and no longer.
func TestTierRestore(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const last = 1024
	tmp := t.TempDir()
	repo, file, dir := filepath.Join(tmp, "repo"), filepath.Join(tmp, "events.jsonl"), filepath.Join(tmp, "restored")
	old, b := startTiered(t, Options{Shards: 1})
	n := old.Nodes[0]
	fillCold(t, n, "events", last)
	mustExec(t, 0, "backup", "init", repo)
	mustExec(t, 0, "backup", "create", repo, addrFlag(old))
	segments := b.segments()
	wantReply(t, n, "DEL events", "1")
	wantSpared(t, old, b, segments, "hold")
	oldID := old.SettledStatus(n).ClusterID
	old.Close()

	mustExec(t, 0, "export", file, "--from-backup", repo, b.flag)
	lines, err := os.ReadFile(file)
	if entries := bytes.Count(lines, []byte(`"fields"`)); err != nil || entries != last {
		t.Fatalf("the export has %d entries, want %d: %v\n%.600s", entries, last, err, lines)
	}

	mustExec(t, 0, "backup", "restore", repo, dir, b.flag)
	c := StartOn(t, dir, "--ballast=0", b.flag)
	n = c.Nodes[0]
	wantTierEntries(t, n, "events", 1, last)
	for object := range b.Objects() {
		if hold, ok := strings.CutPrefix(object, "holds/"); ok {
			mustExec(t, 0, "tier", "release", hold, "--yes", addrFlag(c))
		}
	}
	wantReply(t, n, "DEL events", "1") // after the releases, so that only the missing adoption spares the segments
	wantSpared(t, c, b, segments, "unadopted")
	mustExec(t, 0, "tier", "adopt", oldID, "--yes", addrFlag(c))
	awaitNoGarbage(t, b, n, "events")
}
