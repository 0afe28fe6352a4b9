package releases

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"millrace/admin"
	"millrace/test/cluster"
)

const (
	// level4Tier has the directory "bucket" with the cold entries of all fixtures of level 4.
	level4Tier = "testdata/level4/bucket.tar.zst"
	// leaseDatabase has a list with leased elements. The files of replies leave it out, because the elements return.
	leaseDatabase = "2"
)

// level4Flags returns the flags of a node that opens a fixture of level 4.
func level4Flags(t *testing.T) (bucket string, server []string) {
	bucket = tierFlags(unpack(t, level4Tier))[0]
	return bucket, []string{bucket, "--enable-debug"}
}

// setClocks sets the clocks of all nodes some years ahead.
func setClocks(t *testing.T, c *cluster.Cluster, years int) {
	t.Helper()
	for _, n := range c.Nodes {
		do(t, connect(t, n), "DEBUG", "CLOCK-OFFSET", fmt.Sprint((time.Duration(years) * 365 * 24 * time.Hour).Milliseconds()))
	}
}

// awaitLeased sets the clocks beyond the end of the lease that leaveLease has left, and waits for its elements.
func awaitLeased(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	setClocks(t, c, 10)
	conn := connect(t, c.Nodes[0])
	do(t, conn, "SELECT", leaseDatabase)
	await(t, "the leased elements are back", func() bool { return admin.Plain(do(t, conn, "LRANGE", "leased", "0", "-1")) == "a,b,c" })
}

func TestLevel4Directories(t *testing.T) {
	t.Parallel()
	root := unpack(t, "testdata/level4/dirs.tar.zst")
	host := func(index int) cluster.Host { return cluster.Host{Dir: filepath.Join(root, fmt.Sprint(index+1))} }
	for i := range 3 {
		millrace(t, 0, "", "doctor", "--data", host(i).Dir)
	}
	_, flags := level4Flags(t)
	c := cluster.Start(t, cluster.Options{Hosts: host, Args: flags})
	compareOverUpgrade(t, c, 4, "testdata/level4/dirs.json")
	millrace(t, 0, "", "verify", "--addr", c.Nodes[0].Addr.Client)
	awaitLeased(t, c)
}

func TestLevel4Backup(t *testing.T) {
	t.Parallel()
	repository, dir := unpack(t, "testdata/level4/backup.tar.zst"), t.TempDir()
	bucket, flags := level4Flags(t)
	millrace(t, 0, "", "backup", "verify", repository, "--deep", bucket)
	millrace(t, 0, "", "backup", "restore", repository, dir, bucket)
	c := cluster.StartOn(t, dir, flags...)
	compareOverUpgrade(t, c, 4, "testdata/level4/backup.json")
	awaitLeased(t, c)
}

func TestLevel4Exports(t *testing.T) {
	t.Parallel()
	exports := unpack(t, "testdata/level4/export.tar.zst")
	for _, kind := range exportKinds {
		n := startEmpty(t)
		millrace(t, 0, "", "import", "--from", filepath.Join(exports, "export."+kind), "--all-databases", "--addr", n.Addr.Client)
		compare(t, n, "testdata/level4/export-"+kind+".json")
	}
}
