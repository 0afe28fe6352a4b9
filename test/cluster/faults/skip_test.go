package faults

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"millrace/test/cluster"
)

var (
	haltedAt     = regexp.MustCompile(`halted_shard_1:\S* ?.*record at index (\d+)`)
	listed       = regexp.MustCompile(`(?m)^index (\d+), .*"fault:exit"`)
	acknowledged = regexp.MustCompile(`(?m)^shard 1 \D*(\d+).*"acknowledged"`)
	codeOf       = regexp.MustCompile(`--confirm ([0-9a-f]+)`)
)

// TestSkipRecord has two records in the log that no replica can apply. The first halts the
// shard on its nodes, and the second ends the nodes. After the procedure in docs/how-to/recovery.md
// the cluster goes on, without the commands in those records and with everything else, and
// all replicas have the same state.
func TestSkipRecord(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 1, Faults: true})
	l := cluster.StartLoad("skip", 4, c.Addrs()...)
	l.Acked(t, 100)
	l.End(t, c)

	poison(t, c, "fault:panic")
	index := ""
	cluster.Eventually(t, "a majority has halted the shard, and its processes live", func() bool {
		halted := 0
		for _, n := range c.Nodes {
			if m := haltedAt.FindStringSubmatch(info(t, n)); m != nil {
				halted, index = halted+1, m[1]
				if why := cluster.Operate(n, "READY"); !strings.Contains(why, "a shard has halted: shard 1") {
					t.Errorf("READY on a node with a halted shard: %s", why)
				}
				if st, _ := c.Status(n); !strings.Contains(st.Why(), "shard 1 has halted") {
					t.Errorf("the status says %q", st.Problems)
				}
			}
		}
		return halted >= 2 // the third halts too if it learns that the record is committed
	})
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	skipRecord(t, c, index)
	checkSkipped(t, c, l)

	acknowledge(t, c)
	poison(t, c, "fault:exit")
	cluster.Eventually(t, "a majority has ended", func() bool {
		ended := 0
		for _, n := range c.Nodes {
			if !n.Alive() {
				ended++
			}
		}
		return ended >= 2
	})
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	code, out := ownTool(t, c, "recover", "skip", "--data", c.Nodes[0].Dir, "--shard", "1")
	m := listed.FindStringSubmatch(out)
	if code != 0 || m == nil {
		t.Fatalf("exit code %d: %s", code, out)
	}
	refuseAcknowledged(t, c, c.Nodes[0])
	skipRecord(t, c, m[1])
	checkSkipped(t, c, l)
}

// ownTool runs a subcommand of the nodes' own binary. Another one could apply the records that they cannot.
func ownTool(t *testing.T, c *cluster.Cluster, args ...string) (code int, output string) {
	t.Helper()
	code, output, err := c.Run(args...)
	if err != nil {
		t.Fatal(err)
	}
	return code, output
}

// acknowledge makes a write that a kill soon afterwards leaves only in the logs.
func acknowledge(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	if err := cl.Set(context.Background(), "acknowledged", "x", 0).Err(); err != nil {
		t.Fatal(err)
	}
}

// refuseAcknowledged shows that the record of acknowledge cannot be skipped on a stopped node.
func refuseAcknowledged(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	_, out := ownTool(t, c, "dump", "--data", n.Dir)
	m := acknowledged.FindStringSubmatch(out)
	if m == nil {
		t.Fatalf("the record is not in the log: %s", out)
	}
	code, out := ownTool(t, c, "recover", "skip", "--data", n.Dir, "--shard", "1", "--index", m[1])
	if code != 1 || !strings.Contains(out, "applied") || codeOf.MatchString(out) {
		t.Errorf("an acknowledged record: exit code %d: %s", code, out)
	}
}

// poison writes to a key that no replica can write to. Its client gets an error.
func poison(t *testing.T, c *cluster.Cluster, key string) {
	t.Helper()
	cl := cluster.NewClient(c.Nodes[0].Addr.Client)
	defer cl.Close()
	if err := cl.Set(context.Background(), key, "x", 0).Err(); err == nil {
		t.Errorf("SET %s was acknowledged", key)
	}
}

// info returns a node's own section of INFO.
func info(t *testing.T, n *cluster.Node) string {
	t.Helper()
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	text, err := cl.Info(context.Background(), "millrace").Result()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// skipRecord follows docs/how-to/recovery.md on the stopped nodes: the record is shown on all of
// them first, and then skipped.
func skipRecord(t *testing.T, c *cluster.Cluster, index string) {
	t.Helper()
	args := func(n *cluster.Node, more ...string) []string {
		return append([]string{"recover", "skip", "--data", n.Dir, "--shard", "1", "--index", index}, more...)
	}
	confirm := ""
	for _, n := range c.Nodes {
		code, out := ownTool(t, c, args(n)...)
		m := codeOf.FindStringSubmatch(out)
		if code != 0 || m == nil || confirm != "" && m[1] != confirm {
			t.Fatalf("exit code %d: %s", code, out)
		}
		confirm = m[1]
	}
	if code, out := ownTool(t, c, args(c.Nodes[0], "--confirm", "0123")...); code != 1 || !strings.Contains(out, "another record") {
		t.Errorf("a wrong code: exit code %d: %s", code, out)
	}
	for _, n := range c.Nodes {
		for _, want := range []string{"the record is skipped\n", "skipped already"} {
			if code, out := ownTool(t, c, args(n, "--confirm", confirm)...); code != 0 || !strings.Contains(out, want) {
				t.Fatalf("exit code %d, %q is missing: %s", code, want, out)
			}
		}
	}
}

// checkSkipped starts the nodes. They have all data of l and take writes, and their states
// have the same digest.
func checkSkipped(t *testing.T, c *cluster.Cluster, l *cluster.Load) {
	t.Helper()
	for _, n := range c.Nodes {
		if err := c.Launch(n); err != nil {
			t.Fatal(err)
		}
	}
	c.WaitHealthy()
	if err := addAfter(c.Nodes[0]); err != nil {
		t.Errorf("a write: %v", err)
	}
	for i, n := range c.Nodes {
		cluster.CheckReplica(t, l.Ledger, fmt.Sprintf("node %d", i+1), n, l.Streams)
	}
	cluster.Eventually(t, "the replicas have the same digest", func() bool {
		seen := make(map[string]bool)
		for _, n := range c.Nodes {
			seen[digest(t, n)] = true
		}
		return len(seen) == 1
	})
	for _, p := range l.Ledger.Problems() {
		t.Error(p)
	}
}

// digest returns applied index and digest of shard 1 on a node.
func digest(t *testing.T, n *cluster.Node) string {
	t.Helper()
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	v, err := cl.Do(context.Background(), "DEBUG", "SHARDHASH", "NOW").Slice()
	if err != nil || len(v) != 2 {
		t.Fatalf("%v, %v", v, err)
	}
	m := v[1].(map[any]any)
	return fmt.Sprint(m["index"], m["hash"])
}
