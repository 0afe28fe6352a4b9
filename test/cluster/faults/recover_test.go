package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/node/offline"
	"millrace/test/cluster"
)

// toFile runs the millrace binary and writes its output to a file.
func toFile(t *testing.T, path string, args ...string) {
	t.Helper()
	code, out := cluster.Exec(t, args...)
	if code != 0 {
		t.Fatalf("%v: exit code %d: %s", args, code, out)
	}
	if i := strings.Index(out, "{"); i > 0 {
		out = out[i:] // cut off the text on standard error
	}
	if err := os.WriteFile(path, []byte(out), 0o600); err != nil {
		t.Fatal(err)
	}
}

// recoverFrom follows docs/how-to/recovery.md for the survivors, which must be stopped. It returns the output of recover apply.
func recoverFrom(t *testing.T, survivors ...*cluster.Node) (said string) {
	t.Helper()
	dir := t.TempDir()
	plan := filepath.Join(dir, "plan.json")
	args := []string{"recover", "plan"}
	for i, n := range survivors {
		path := filepath.Join(dir, fmt.Sprintf("survey-%d.json", i+1))
		toFile(t, path, "recover", "survey", "--data", n.Dir)
		args = append(args, path)
	}
	toFile(t, plan, args...)
	for _, n := range survivors {
		for range 2 { // a repetition does no harm
			said += cluster.MustExec(t, 0, "recover", "apply", "--data", n.Dir, "--plan", plan)
		}
	}
	return said
}

// checkup runs millrace doctor, which must find no problem.
func checkup(t *testing.T, n *cluster.Node) {
	t.Helper()
	code, out := cluster.Exec(t, "doctor", "--data", n.Dir, "-o", "json")
	var up offline.Checkup
	if err := json.Unmarshal([]byte(out), &up); err != nil || code != 0 || !up.Healthy || len(up.Replicas) == 0 {
		t.Errorf("doctor: exit code %d, %v: %s", code, err, out)
	}
}

// TestRecoverFromOne loses two of three nodes for good. The third continues alone with all
// data and takes writes, and the cluster grows back to three nodes. A lost node that comes
// back with its old directory is refused.
func TestRecoverFromOne(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3})
	n := c.Nodes[0]
	lost := cluster.Others(c, n)
	l := cluster.StartLoad("before", 6, c.Addrs()...)
	l.Acked(t, 300)
	l.End(t, c) // every node has all entries
	for _, o := range c.Nodes {
		c.Kill(o)
	}
	for _, o := range c.Nodes {
		checkup(t, o)
	}
	kept := lost[0].Dir + "-kept"
	cluster.CopyDir(t, lost[0].Dir, kept)
	removeDirs(t, lost...)

	c.Restart(n)
	if err := addAfter(n); err == nil || !cluster.NotDone(err) {
		t.Fatalf("a minority took a write, or left its outcome open: %v", err)
	}
	c.Kill(n)
	recoverFrom(t, n)
	checkup(t, n)

	c.Restart(n)
	if c.SettledStatus(n).Healthy {
		t.Error("the only survivor of three nodes is healthy")
	}
	cluster.CheckReplica(t, l.Ledger, "the survivor", n, l.Streams)
	if err := addAfter(n); err != nil {
		t.Errorf("a write: %v", err)
	}
	checkReturnRefused(t, c, lost[0], kept)
	removeDirs(t, lost...)
	for _, o := range lost {
		c.Restart(o)
	}
	cluster.WaitReplicas(t, c, 3)
	after := cluster.StartLoad("grown", 6, c.Addrs()...)
	after.Acked(t, 100)
	after.End(t, c)
	for i, o := range c.Nodes {
		cluster.CheckReplica(t, l.Ledger, fmt.Sprintf("node %d", i+1), o, l.Streams)
	}
	for _, p := range l.Ledger.Problems() {
		t.Error(p)
	}
}

// addAfter adds an entry through node n.
func addAfter(n *cluster.Node) error {
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	return cl.XAdd(context.Background(), &redis.XAddArgs{Stream: "after", Values: []string{"p", "x"}}).Err()
}

// removeDirs removes the data directories of nodes.
func removeDirs(t *testing.T, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := os.RemoveAll(n.Dir); err != nil {
			t.Fatal(err)
		}
	}
}

// checkReturnRefused starts n with the directory that it had when it was lost. It must not
// serve, because the survivors form another cluster now.
func checkReturnRefused(t *testing.T, c *cluster.Cluster, n *cluster.Node, kept string) {
	t.Helper()
	cluster.CopyDir(t, kept, n.Dir)
	c.Restart(n)
	awaitProblem(t, c, n, admin.OutsiderRefused, "another cluster")
	if cluster.AnswersOK(c, n, "/readyz") {
		t.Error("a lost node came back, and is ready")
	}
	c.Kill(n)
}

// TestRecoverFromTwo loses three of five nodes. Each shard continues from the survivor with
// the longest log. A node whose recovery was cut short refuses to start.
func TestRecoverFromTwo(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 5, Shards: 4, Args: []string{"--replicas", "5"}})
	l := cluster.StartLoad("five", 6, c.Addrs()...)
	l.Acked(t, 300)
	l.End(t, c)
	survivors := c.Nodes[:2]
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	recoverFrom(t, survivors...)
	c.Nodes = survivors

	mark := filepath.Join(c.Nodes[1].Dir, "recovery.json")
	if err := os.WriteFile(mark, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Launch(c.Nodes[1]); err == nil || !strings.Contains(err.Error(), "recovery was cut short") {
		t.Errorf("it started: %v", err)
	}
	if err := os.Remove(mark); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		c.Restart(n)
	}
	cluster.Eventually(t, "a voter and a follower of each shard", func() bool {
		st, _ := c.Status(c.Nodes[0])
		for _, s := range st.Shards[min(1, len(st.Shards)):] { // two voters would survive no failure
			if len(s.Replicas) != 2 || s.Replicas[0].Voter == s.Replicas[1].Voter {
				return false
			}
		}
		return cluster.LacksOnlyNodes(st) && len(st.Shards) == 5
	})
	cluster.MustExec(t, 0, "cluster", "set", "replicas", "2", "--allow-fewer-replicas", "--wait", "--addr", c.Nodes[0].Addr.Client)
	more := cluster.StartLoad("two", 6, c.Addrs()...)
	more.Acked(t, 100)
	more.End(t, c)
	for i, n := range c.Nodes {
		cluster.CheckReplica(t, l.Ledger, fmt.Sprintf("survivor %d", i+1), n, l.Streams)
	}
	for _, p := range l.Ledger.Problems() {
		t.Error(p)
	}
}
