package tiering

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// wantSpared waits until the segments are garbage past its grace, and a node has decided to keep them all for a reason.
func wantSpared(t *testing.T, c *cluster.Cluster, b *tiertest.Bucket, segments []string, reason string) {
	t.Helper()
	metric := fmt.Sprintf(`tier_kept_objects\{.*reason="%s".*\} %d\n`, reason, len(segments))
	cluster.Eventually(t, "the garbage is kept with the reason "+reason, func() bool {
		kept := slices.ContainsFunc(c.Nodes, func(n *cluster.Node) bool { return cluster.HasMetric(c, n, metric) })
		if got := b.Segments(); !slices.Equal(got, segments) {
			t.Fatalf("the bucket has %q, want %q", got, segments)
		}
		return kept
	})
}

// TestTierRestore deletes a stream after a backup, and again in the restored cluster. Its segments must stay until the holds
// are released and the old cluster is adopted, and no longer.
func TestTierRestore(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	const last = 1024
	tmp := t.TempDir()
	repo, file, dir := filepath.Join(tmp, "repo"), filepath.Join(tmp, "events.jsonl"), filepath.Join(tmp, "restored")
	old, b := tiertest.Start(t, cluster.Options{Shards: 1})
	n := old.Nodes[0]
	tiertest.FillCold(t, n, "events", last)
	cluster.MustExec(t, 0, "backup", "init", repo)
	cluster.MustExec(t, 0, "backup", "create", repo, cluster.AddrFlag(old))
	segments := b.Segments()
	cluster.WantReply(t, n, "DEL events", "1")
	wantSpared(t, old, b, segments, "hold")
	oldID := old.SettledStatus(n).ClusterID
	old.Close()

	cluster.MustExec(t, 0, "export", file, "--from-backup", repo, b.Flag)
	lines, err := os.ReadFile(file)
	if entries := bytes.Count(lines, []byte(`"fields"`)); err != nil || entries != last {
		t.Fatalf("the export has %d entries, want %d: %v\n%.600s", entries, last, err, lines)
	}

	cluster.MustExec(t, 0, "backup", "restore", repo, dir, b.Flag)
	c := cluster.StartOn(t, dir, "--ballast=0", b.Flag)
	n = c.Nodes[0]
	tiertest.WantEntries(t, n, "events", 1, last)
	for object := range b.Objects() {
		if hold, ok := strings.CutPrefix(object, "holds/"); ok {
			cluster.MustExec(t, 0, "tier", "release", hold, "--yes", cluster.AddrFlag(c))
		}
	}
	cluster.WantReply(t, n, "DEL events", "1") // after the releases, so that only the missing adoption spares the segments
	wantSpared(t, c, b, segments, "unadopted")
	cluster.MustExec(t, 0, "tier", "adopt", oldID, "--yes", "--force", cluster.AddrFlag(c))
	tiertest.AwaitNoGarbage(t, b, n, "events")
}
