package cluster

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
	c := Start(t, Options{Shards: 2, Args: []string{"--ballast=0"}})
	n := c.Nodes[0]
	addTierEntries(t, n, "events", 1, first)
	addTierEntries(t, n, "early", 1, 512)
	mustExec(t, 0, "backup", "init", b.url)
	mustExec(t, 0, "backup", "create", b.url, addrFlag(c))
	addTierEntries(t, n, "events", first+1, second)
	wantReply(t, n, "DEL early", "1")
	mustExec(t, 0, "backup", "create", b.url, addrFlag(c))
	c.Close()

	backups := listBackups(t, b.url)
	if len(backups) != 2 || backups[1].NewBytes == 0 || backups[1].NewBytes > backups[1].Bytes/2 {
		t.Fatalf("want two backups, of which the second shares most pieces with the first: %+v", backups)
	}
	restore := func(id string, last int, early string) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "data")
		mustExec(t, 0, "backup", "verify", b.url, "--at", id, "--deep")
		mustExec(t, 0, "backup", "restore", b.url, dir, "--at", id)
		c := StartOn(t, dir, "--ballast=0")
		defer c.Close()
		wantTierEntries(t, c.Nodes[0], "events", 1, last)
		wantReply(t, c.Nodes[0], "XLEN early", early)
	}
	restore(backups[0].ID, first, "512")

	before := b.bytes()
	mustExec(t, 0, "backup", "prune", b.url, "--keep-last=1", "--keep-daily=0", "--yes")
	if left, freed := listBackups(t, b.url), before-b.bytes(); !slices.Equal(left, backups[1:]) || freed < 512*tierValueBytes {
		t.Fatalf("the prune has freed %d bytes and left %+v; want the deleted stream freed, and the second backup left", freed, left)
	}
	restore(backups[1].ID, second, "0")

	mustExec(t, 0, "backup", "verify", b.url)
	wantLossNamed(t, b, largestObject(b.objects()), "backup", "verify", b.url)
}

// tierToCeph moves a stream to the bucket, reads it after a restart, trims and deletes it. Then it loses a segment.
func tierToCeph(t *testing.T, b *cephBucket) {
	const last = 6144 // 24 MiB, so that a segment is sent in parts
	c := Start(t, Options{Shards: 1, Args: []string{"--ballast=0", "--tier=" + b.url}})
	n := c.Nodes[0]
	mustOperate(t, n, "CLUSTER SET tier-grace 10s")
	fillCold(t, n, "events", last)
	if o := largestObject(b.segments()); !strings.Contains(o.ETag, "-") { // the tag of such an object ends with the number of parts
		t.Errorf("the largest segment has %d bytes, and was not sent in parts", o.Size)
	}
	addTierEntries(t, n, "events", last+1, last+1024)
	awaitUploads(t, n, "events")

	c.Close() // the caches are empty after a restart
	restartAll(t, c)
	c.WaitHealthy()
	for _, n := range c.Nodes {
		wantTierEntries(t, n, "events", 1, last+1024)
	}
	mustExec(t, 0, "tier", "verify", "--deep", addrFlag(c))

	collected := func(most int) func() bool {
		return func() bool {
			stored := len(b.segments())
			return stored <= most && int64(stored) == max(policyNumber(n, "events", "cold-segments"), 0)
		}
	}
	before := len(b.segments())
	wantReply(t, n, "XTRIM events MINID "+tierID(last+1), fmt.Sprint(last))
	eventually(t, "the trimmed segments are deleted", collected(before-1))
	wantTierEntries(t, n, "events", last+1, last+1024)
	wantReply(t, n, "DEL events", "1")
	eventually(t, "all segments are deleted", collected(0))

	fillCold(t, n, "doomed", 512)
	mustExec(t, 0, "tier", "verify", addrFlag(c))
	wantLossNamed(t, b, largestObject(b.segments()), "tier", "verify", addrFlag(c))
}

// wantLossNamed deletes an object. A command must then name it, and exit with 12.
func wantLossNamed(t *testing.T, b *cephBucket, o minio.ObjectInfo, command ...string) {
	t.Helper()
	b.remove(o)
	if out := mustExec(t, 12, command...); !strings.Contains(out, path.Base(o.Key)) {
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
	out := mustExec(t, 0, "backup", "list", repo, "-o", "json")
	if err := json.Unmarshal([]byte(out), &backups); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	slices.SortFunc(backups, func(a, b listedBackup) int { return cmp.Compare(a.ID, b.ID) })
	return backups
}

func largestObject(objects []minio.ObjectInfo) minio.ObjectInfo {
	return slices.MaxFunc(objects, func(a, b minio.ObjectInfo) int { return cmp.Compare(a.Size, b.Size) })
}
