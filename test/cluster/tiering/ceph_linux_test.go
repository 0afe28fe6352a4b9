package tiering

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

var cephRoot = flag.String("ceph", "", "`directory` with the unpacked packages of Ceph, for TestCeph")

// TestCeph runs backups and tiered storage against a real implementation of S3.
func TestCeph(t *testing.T) {
	if *cephRoot == "" {
		t.Skip("needs -ceph: see make ceph")
	}
	s := startCeph(t, *cephRoot)
	t.Run("backup", func(t *testing.T) { backUpToCeph(t, s.newBucket(t, "backups")) })
	t.Run("tier", func(t *testing.T) { tierToCeph(t, s.newBucket(t, "streams")) })
}

// backUpToCeph takes two backups and restores each, the second one after the first was pruned. Then it loses a piece.
func backUpToCeph(t *testing.T, b *cephBucket) {
	const first, second = 4096, 4352 // entries: 16 MiB, and 1 MiB more
	c := cluster.Start(t, cluster.Options{Shards: 2, Args: []string{"--ballast=0"}})
	n := c.Nodes[0]
	tiertest.AddEntries(t, n, "events", 1, first)
	tiertest.AddEntries(t, n, "early", 1, 512)
	cluster.MustExec(t, 0, "backup", "init", b.url)
	cluster.MustExec(t, 0, "backup", "create", b.url, cluster.AddrFlag(c))
	tiertest.AddEntries(t, n, "events", first+1, second)
	cluster.WantReply(t, n, "DEL early", "1")
	cluster.MustExec(t, 0, "backup", "create", b.url, cluster.AddrFlag(c))
	c.Close()

	backups := listBackups(t, b.url)
	if len(backups) != 2 || backups[1].NewBytes == 0 || backups[1].NewBytes > backups[1].Bytes/2 {
		t.Fatalf("want two backups, of which the second shares most pieces with the first: %+v", backups)
	}
	restore := func(id string, last int, early string) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "data")
		cluster.MustExec(t, 0, "backup", "verify", b.url, "--at", id, "--deep")
		cluster.MustExec(t, 0, "backup", "restore", b.url, dir, "--at", id)
		c := cluster.StartOn(t, dir, "--ballast=0")
		defer c.Close()
		tiertest.WantEntries(t, c.Nodes[0], "events", 1, last)
		cluster.WantReply(t, c.Nodes[0], "XLEN early", early)
	}
	restore(backups[0].ID, first, "512")

	before := b.bytes()
	cluster.MustExec(t, 0, "backup", "prune", b.url, "--keep-last=1", "--keep-daily=0", "--yes")
	if left, freed := listBackups(t, b.url), before-b.bytes(); !slices.Equal(left, backups[1:]) || freed < 512*tiertest.ValueBytes {
		t.Fatalf("the prune has freed %d bytes and left %+v; want the deleted stream freed, and the second backup left", freed, left)
	}
	restore(backups[1].ID, second, "0")

	cluster.MustExec(t, 0, "backup", "verify", b.url)
	wantLossNamed(t, b, largestObject(b.objects()), "backup", "verify", b.url)
}

// tierToCeph moves a stream to the bucket, reads it after a restart, trims and deletes it. Then it loses a segment.
func tierToCeph(t *testing.T, b *cephBucket) {
	const last = 6144 // 24 MiB, so that a segment is sent in parts
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: []string{"--ballast=0", "--tier=" + b.url}})
	n := c.Nodes[0]
	cluster.MustOperate(t, n, "CLUSTER SET tier-grace 10s")
	tiertest.FillCold(t, n, "events", last)
	if o := largestObject(b.segments()); !strings.Contains(o.ETag, "-") { // the tag of such an object ends with the number of parts
		t.Errorf("the largest segment has %d bytes, and was not sent in parts", o.Size)
	}
	tiertest.AddEntries(t, n, "events", last+1, last+1024)
	tiertest.AwaitUploads(t, n, "events")

	c.Close() // the caches are empty after a restart
	cluster.RestartAll(t, c)
	c.WaitHealthy()
	for _, n := range c.Nodes {
		tiertest.WantEntries(t, n, "events", 1, last+1024)
	}
	cluster.MustExec(t, 0, "tier", "verify", "--deep", cluster.AddrFlag(c))

	collected := func(most int) func() bool {
		return func() bool {
			stored := len(b.segments())
			return stored <= most && int64(stored) == max(tiertest.PolicyNumber(n, "events", "cold-segments"), 0)
		}
	}
	before := len(b.segments())
	cluster.WantReply(t, n, "XTRIM events MINID "+tiertest.ID(last+1), fmt.Sprint(last))
	cluster.Eventually(t, "the trimmed segments are deleted", collected(before-1))
	tiertest.WantEntries(t, n, "events", last+1, last+1024)
	cluster.WantReply(t, n, "DEL events", "1")
	cluster.Eventually(t, "all segments are deleted", collected(0))

	tiertest.FillCold(t, n, "doomed", 512)
	cluster.MustExec(t, 0, "tier", "verify", cluster.AddrFlag(c))
	wantLossNamed(t, b, largestObject(b.segments()), "tier", "verify", cluster.AddrFlag(c))
}

// wantLossNamed deletes an object. A command must then name it, and exit with 12.
func wantLossNamed(t *testing.T, b *cephBucket, o minio.ObjectInfo, command ...string) {
	t.Helper()
	b.remove(o)
	if out := cluster.MustExec(t, 12, command...); !strings.Contains(out, path.Base(o.Key)) {
		t.Errorf("%v does not name the lost object %s:\n%s", command, o.Key, out)
	}
}

type listedBackup struct {
	ID       string `json:"id"`
	Bytes    int64  `json:"bytes"`
	NewBytes int64  `json:"new_bytes"`
}

// listBackups returns the backups of a repository, the oldest first.
func listBackups(t *testing.T, repo string) (backups []listedBackup) {
	t.Helper()
	out := cluster.MustExec(t, 0, "backup", "list", repo, "-o", "json")
	if err := json.Unmarshal([]byte(out), &backups); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	slices.SortFunc(backups, func(a, b listedBackup) int { return cmp.Compare(a.ID, b.ID) })
	return backups
}

func largestObject(objects []minio.ObjectInfo) minio.ObjectInfo {
	return slices.MaxFunc(objects, func(a, b minio.ObjectInfo) int { return cmp.Compare(a.Size, b.Size) })
}
