package operation

import (
	"archive/zip"
	"bytes"
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

var keepDirectory = flag.String("keep-directory", "", "name of a release, for which TestReleasedDirectories adds a directory to testdata")

// releasedWrites fill the directory of a release: the first before a split and a restart, the others after that.
var releasedWrites = [2]string{
	"XGROUP CREATE orders g 0 MKSTREAM; XADD orders 1-1 item tea; XADD orders 2-1 item rice; XADD orders 3-1 item salt; " +
		"XREADGROUP GROUP g ann COUNT 2 STREAMS orders >; XCFGSET orders TRIM-MAXLEN 1000; HSET stock tea 4; ACL SETUSER ann on +xadd",
	"XACK orders g 1-1; XDEL orders 3-1; ZADD due 1.5 tea; SET lock ann PXAT 99999999999999; XADD later DELAY 1h * item tea",
}

// releasedReads are commands and their replies on such a directory.
var releasedReads = [][2]string{
	{"XRANGE orders - +", "1-1,item,tea,2-1,item,rice"},
	{"XPENDING orders g", "1,2-1,2-1,ann,1"},
	{"HGETALL stock", "tea,4"},
	{"ZRANGE due 0 -1 WITHSCORES", "tea,1.5"},
	{"PEXPIRETIME lock", "99999999999999"},
	{"ACL USERS", "ann,default"},
	{"XADD orders 3-* item oil", "3-2"},
	{"XREADGROUP GROUP g bob STREAMS orders >", "orders,3-2,item,oil"},
}

// TestReleasedDirectories starts this version on the directory of each release in testdata. The node was killed,
// so its last writes are in logs only.
func TestReleasedDirectories(t *testing.T) {
	t.Parallel()
	if *keepDirectory != "" {
		keepReleasedDirectory(t, filepath.Join("testdata", *keepDirectory+".zip"))
	}
	files, _ := filepath.Glob("testdata/v*.zip")
	if len(files) == 0 {
		t.Fatal("there is no directory of a release")
	}
	for _, file := range files {
		dir := filepath.Join(t.TempDir(), "node")
		z, err := zip.OpenReader(file)
		if err == nil {
			err = cmp.Or(os.CopyFS(dir, z), z.Close(), os.Chmod(dir, 0o700))
		}
		if err != nil {
			t.Fatal(err)
		}
		c := cluster.StartOn(t, dir)
		conn := cluster.AdminConn(t, c.Nodes[0])
		for _, read := range releasedReads {
			if v, err := conn.Do(strings.Fields(read[0])...); admin.Plain(v) != read[1] {
				t.Errorf("%s: %s: %s, %v; want %s", file, read[0], admin.Plain(v), err, read[1])
			}
		}
		conn.Close()
		cluster.MustExec(t, 0, "verify", "--addr", cluster.AddrList(c))
	}
}

func keepReleasedDirectory(t *testing.T, file string) {
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1, Args: []string{"--ballast", "0"}})
	n := c.Nodes[0]
	for i, writes := range releasedWrites {
		cl := cluster.NewClient(n.Addr.Client)
		if err := cmp.Or(cluster.RunLines(cl, "%s", writes), cl.Close()); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			cluster.SplitNext(t, c)
			c.RollOut("", n)
		}
	}
	c.Kill(n)
	var packed bytes.Buffer
	z := zip.NewWriter(&packed)
	if err := cmp.Or(z.AddFS(os.DirFS(n.Dir)), z.Close(), os.WriteFile(file, packed.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}
