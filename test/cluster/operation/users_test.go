package operation

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestUsersOnAllNodes shows that a user of ACL SETUSER works on every node,
// that a changed password does too, and that both survive the end of the leader and a restart. The user
// has the same rights on every node, whichever node leads the shard of a key.
func TestUsersOnAllNodes(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("a secret of a test"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 3, Args: []string{"--requirepass", "first", "--cluster-secret-file", secret}})
	want := func(n *cluster.Node, user, password, line, reply string) {
		t.Helper()
		if got := cluster.ReplyAs(n, user, password, line); !strings.HasPrefix(got, reply) {
			t.Errorf("%q as %s with %q: %s, want %s", line, user, password, got, reply)
		}
	}
	// A log-in waits 100 ms for news of the users, and a busy node may hear of them later.
	heard := func(n *cluster.Node, user, password string) {
		t.Helper()
		cluster.Eventually(t, "the node knows the password of "+user, func() bool { return !strings.HasPrefix(cluster.ReplyAs(n, user, password, "PING"), "WRONGPASS") })
	}
	want(c.Nodes[0], "default", "first", "ACL SETUSER joe on >pw ~app:* +set", "OK")
	for _, n := range c.Nodes {
		heard(n, "joe", "pw")
		want(n, "joe", "pw", "SET app:1 a", "OK")
		want(n, "joe", "pw", "SET other a", "NOPERM")
		for key := range 12 { // on all shards
			want(n, "joe", "pw", fmt.Sprint("SET app:", key, " a"), "OK")
			want(n, "joe", "pw", fmt.Sprint("SET other:", key, " a"), "NOPERM")
			want(n, "joe", "pw", fmt.Sprint("GET app:", key), "NOPERM")
		}
	}
	want(c.Nodes[1], "default", "first", "CONFIG SET requirepass second", "OK")
	for _, n := range c.Nodes {
		heard(n, "default", "second")
		want(n, "default", "second", "PING", "PONG")
		want(n, "default", "first", "PING", "WRONGPASS")
	}
	killed := c.Leader(c.Nodes[0], 0)
	c.Kill(killed)
	c.Restart(killed)
	c.WaitHealthy()
	for _, n := range c.Nodes {
		want(n, "joe", "pw", "SET app:1 a", "OK")
		want(n, "default", "first", "PING", "WRONGPASS")
		want(n, "default", "second", "PING", "PONG")
	}
}

// TestPasswordFiles gives one node a wrong password and takes it back, before and after the cluster stores one. It then changes all files.
func TestPasswordFiles(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("a secret of a test"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 1, Args: []string{"--requirepass", "first", "--cluster-secret-file", secret}})
	accepts := func(n *cluster.Node, password string) bool {
		return cluster.ReplyAs(n, "default", password, "PING") == "PONG"
	}
	restart := func(n *cluster.Node, password string) {
		c.Terminate(n)
		n.SetArgs("--requirepass", password)
		c.Restart(n)
		cluster.Eventually(t, "the node accepts its own password", func() bool { return accepts(n, password) })
		c.WaitHealthy()
	}
	awaitNamed := func(want ...admin.Subject) {
		cluster.Eventually(t, fmt.Sprint("the status names ", want), func() bool {
			st, err := c.Status(c.Nodes[0])
			var named []admin.Subject
			for _, p := range st.Problems {
				if p.Code == admin.PasswordDiffers.Code {
					named = append(named, p.Subject)
				}
			}
			return err == nil && slices.Equal(named, want)
		})
	}
	slip := func(right string) {
		restart(c.Nodes[2], "wrong-"+right)
		awaitNamed(admin.OfNode(c.Nodes[2].ID()))
		if !accepts(c.Nodes[0], right) || !accepts(c.Nodes[1], right) || accepts(c.Nodes[0], "wrong-"+right) {
			t.Fatalf("a wrong file has replaced the password %q on other nodes", right)
		}
		restart(c.Nodes[2], right)
		awaitNamed()
	}
	slip("first")
	if got := cluster.ReplyAs(c.Nodes[0], "default", "first", "CONFIG SET requirepass second"); got != "OK" {
		t.Fatal(got)
	}
	slip("second")
	for _, n := range c.Nodes {
		if !accepts(c.Nodes[0], "second") {
			t.Fatal("the password has ended before the last node got the new one")
		}
		restart(n, "third")
	}
	awaitNamed()
	for _, n := range c.Nodes {
		cluster.Eventually(t, "only the new password is valid", func() bool { return accepts(n, "third") && !accepts(n, "second") })
	}
}
