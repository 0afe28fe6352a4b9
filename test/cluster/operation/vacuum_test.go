package operation

import (
	"bytes"
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// filesWith returns the files of the nodes that have a text.
func filesWith(c *cluster.Cluster, text string) (found []string) {
	for _, n := range c.Nodes {
		filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.Name() == "ballast" {
				return nil
			}
			if b, _ := os.ReadFile(path); bytes.Contains(b, []byte(text)) {
				found = append(found, path)
			}
			return nil
		})
	}
	return found
}

// plant stores a secret as an entry, as the name of a key and as that of a user, and deletes them all once the files have it.
// The secret is random, so that compression does not hide it.
func plant(t *testing.T, c *cluster.Cluster, between func()) (secret string) {
	t.Helper()
	secret = rand.Text()
	conn := cluster.AdminConn(t, c.Nodes[0])
	cluster.MustDo(t, conn, "XADD", "orders", "*", "card", "none")
	id := string(cluster.MustValue(t, conn, "XADD", "orders", "*", "card", secret).Str)
	cluster.MustDo(t, conn, "XADD", "customer:"+secret, "*", "address", secret+string(cluster.Noise(2000)))
	cluster.MustDo(t, conn, "ACL", "SETUSER", secret)
	between()
	if filesWith(c, secret) == nil {
		t.Fatal("no file has the secret")
	}
	conn = cluster.AdminConn(t, c.Nodes[0])
	cluster.MustDo(t, conn, "XDEL", "orders", id)
	cluster.MustDo(t, conn, "DEL", "customer:"+secret)
	cluster.MustDo(t, conn, "ACL", "DELUSER", secret)
	return secret
}

func wantErased(t *testing.T, c *cluster.Cluster, secret string) {
	t.Helper()
	if left := filesWith(c, secret); left != nil {
		t.Fatalf("the secret is in %v", left)
	}
}

// The first vacuum brings the secret into tables. The second must get it out of them, also on a node that has missed the deletion.
func TestVacuumErases(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 2})
	vacuum := func() { cluster.MustExec(t, 0, "cluster", "vacuum", cluster.AddrFlag(c)) }
	secret := plant(t, c, func() {
		vacuum()
		c.Terminate(c.Nodes[2])
	})
	c.Restart(c.Nodes[2])
	vacuum()
	wantErased(t, c, secret)
	cluster.WantReply(t, c.Nodes[2], "XLEN orders", "1")
	if copies := cluster.Logged(c, "sending a snapshot"); len(copies) > 0 {
		t.Errorf("the vacuum has cost a copy: %q", copies)
	}
}

func TestBgrewriteaofErases(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2})
	secret, n := plant(t, c, func() {}), c.Nodes[0]
	cluster.WantReply(t, n, "BGREWRITEAOF", "Background append only file rewriting started")
	shows := func(field string) bool { return strings.Contains(cluster.Reply(n, "INFO persistence"), field) }
	if !shows("aof_rewrite_in_progress:1") {
		t.Error("INFO shows no rewrite")
	}
	cluster.Eventually(t, "the rewrite ends", func() bool { return shows("aof_rewrite_in_progress:0") })
	if !shows("aof_last_bgrewrite_status:ok") {
		t.Error("the rewrite has failed")
	}
	wantErased(t, c, secret)
}

// A node whose last scheduled vacuum is older than the interval begins one after its start.
func TestVacuumEvery(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2})
	secret := plant(t, c, func() {})
	cluster.RestartWith(c, "--vacuum-every=24h")
	cluster.Eventually(t, "the vacuum is noted", func() bool {
		_, err := os.Stat(filepath.Join(c.Nodes[0].Dir, "vacuumed"))
		return err == nil
	})
	wantErased(t, c, secret)
}

func TestVacuumNamesAbsentNode(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 2})
	id := c.Nodes[2].ID()
	c.Terminate(c.Nodes[2])
	if out := cluster.MustExec(t, 10, "cluster", "vacuum", cluster.AddrFlag(c)); !strings.Contains(out, "node "+id[:8]) {
		t.Errorf("the verb does not name node %.8s: %s", id, out)
	}
}

// Shards are split and move to a new node while vacuums run, and clients write. Each node then starts again on its files.
func TestVacuumWhileShardsMove(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 4})
	vacuum := func() { cluster.MustExec(t, 0, "cluster", "vacuum", cluster.AddrFlag(c)) }
	load := cluster.StartLoad("load", 8, c.Addrs()...)
	secret := plant(t, c, vacuum)
	cluster.MustOperate(t, c.Nodes[0], "VACUUM START")
	cluster.SplitNext(t, c)
	c.Add()
	vacuum()
	wantErased(t, c, secret)
	load.End(t, c)
	for _, n := range c.Nodes {
		cluster.Crash(c, n)
	}
	c.WaitHealthy()
	cluster.WantSameCopies(t, c)
}
