package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"millrace/admin"
	"millrace/node/datadir"
	"millrace/node/offline"
	"millrace/shard/witness"
	"millrace/test/cluster"
)

// forgotten is the number of acknowledged entries that a disk forgets in these tests.
const forgotten = 50

// addEach has n entries acknowledged by a node, one after the other.
func addEach(t *testing.T, node *cluster.Node, value string, n int) {
	t.Helper()
	cl := cluster.NewClient(node.Addr.Client)
	defer cl.Close()
	for range n {
		cluster.Eventually(t, "an XADD", func() bool {
			return cl.XAdd(context.Background(), &redis.XAddArgs{Stream: "s", Values: []string{"v", value}}).Err() == nil
		})
	}
}

// countOf returns how many entries with a value a node serves.
func countOf(t *testing.T, node *cluster.Node, value string) int {
	t.Helper()
	cl := cluster.NewClient(node.Addr.Client)
	defer cl.Close()
	var entries []redis.XMessage
	cluster.Eventually(t, "an XRANGE", func() bool {
		var err error
		entries, err = cl.XRange(context.Background(), "s", "-", "+").Result()
		return err == nil
	})
	return len(slices.DeleteFunc(entries, func(e redis.XMessage) bool { return e.Values["v"] != value }))
}

// keepCopy stops a node and copies its directory. It returns a function that puts the copy back.
func keepCopy(t *testing.T, c *cluster.Cluster, n *cluster.Node) (rollBack func()) {
	t.Helper()
	c.Terminate(n)
	kept := filepath.Join(t.TempDir(), "copy")
	cluster.CopyDir(t, n.Dir, kept)
	return func() {
		removeDirs(t, n)
		cluster.CopyDir(t, kept, n.Dir)
	}
}

// awaitProblem waits until a node reports a problem of a kind whose text has all the words.
func awaitProblem(t *testing.T, c *cluster.Cluster, n *cluster.Node, k admin.Kind, words ...string) {
	t.Helper()
	cluster.Eventually(t, "the problem "+k.Code, func() bool {
		st, _ := c.Status(n)
		return slices.ContainsFunc(st.Problems, func(p admin.Problem) bool {
			return p.Code == k.Code && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(p.Text, w) })
		})
	})
}

// Node b forgets writes that only a has too, and knows it. It then elects nobody until a is back.
func TestForgetfulNodeWaits(t *testing.T) {
	cluster.SkipIfShort(t)
	for _, how := range []string{"a peer remembers a later start", "the log is cut"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			cl := cluster.Start(t, cluster.Options{Shards: 1})
			a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
			forget := keepCopy(t, cl, b)
			cl.Restart(b)
			cl.WaitHealthy()
			cl.Terminate(c)
			addEach(t, a, "acked", forgotten)
			cl.Kill(b)
			cl.Kill(a)
			if how == "the log is cut" {
				forget = func() { cutNewestSegment(t, b, "acked") }
			}
			forget()
			cl.Restart(b)
			cl.Restart(c)
			awaitProblem(t, cl, c, admin.LogLost, b.ID()[:8])
			if err := addAfter(c); err == nil || !cluster.NotDone(err) {
				t.Fatalf("a write without the intact node: %v", err)
			}
			cl.Restart(a)
			cl.WaitHealthy()
			if n := countOf(t, b, "acked"); n < forgotten {
				t.Errorf("%d of %d entries are left", n, forgotten)
			}
			awaitProblem(t, cl, c, admin.LogMended, b.ID()[:8])
			cluster.MustExec(t, 0, "verify", "--addr", a.Addr.Client)
			cl.Kill(a) // b votes as usual again
			addEach(t, c, "new", 1)
		})
	}
}

// Node b has lost a part of the writes that only a has too, and a is lost for good. The recovery keeps the rest.
func TestRecoverWithForgetfulNode(t *testing.T) {
	cluster.SkipIfShort(t)
	for _, flushed := range []bool{false, true} {
		t.Run(fmt.Sprint("state flushed: ", flushed), func(t *testing.T) {
			t.Parallel()
			cl := cluster.Start(t, cluster.Options{Shards: 1})
			a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
			cl.Terminate(c)
			addEach(t, a, "kept", forgotten)
			addEach(t, a, "acked", forgotten)
			if cl.Kill(a); flushed {
				cl.Terminate(b)
			}
			cl.Kill(b)
			cutNewestSegment(t, b, "acked")
			recoverFrom(t, b, c)
			checkup(t, b)
			cl.Restart(b)
			cl.Restart(c)
			if n := countOf(t, c, "kept"); n < forgotten || flushed && countOf(t, c, "acked") < forgotten/2 {
				t.Errorf("%d of %d entries are left, and %d that only the state had", n, forgotten, countOf(t, c, "acked"))
			}
			cluster.Eventually(t, "b is confirmed", func() bool { return !cluster.HasProblem(cl, b, admin.LogLost.Code) })
			addEach(t, b, "new", 1)
		})
	}
}

// A recovery keeps the cluster map of one survivor, and the data of another one, which starts without a map.
func TestRecoverMapAndDataApart(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	cl := cluster.Start(t, cluster.Options{Shards: 1})
	b, c := cl.Nodes[1], cl.Nodes[2]
	addEach(t, b, "kept", forgotten)
	for _, n := range cl.Nodes {
		cl.Terminate(n)
	}
	var surveys []offline.Survey
	for shard, n := range []*cluster.Node{c, b} {
		s, err := offline.MakeSurvey(n.Dir)
		if err != nil {
			t.Fatal(err)
		}
		s.Replicas = s.Replicas[shard : shard+1]
		s.Replicas[0].NoVote = true
		surveys = append(surveys, s)
	}
	plan, err := offline.PlanRecovery(surveys, false)
	for _, n := range []*cluster.Node{b, c} {
		if err := errors.Join(err, offline.ApplyRecovery(n.Dir, plan, slog.New(slog.DiscardHandler))); err != nil {
			t.Fatal(err)
		}
		checkup(t, n)
		cl.Restart(n)
	}
	if n := countOf(t, c, "kept"); n < forgotten {
		t.Errorf("%d of %d entries are left", n, forgotten)
	}
}

// cutNewestSegment cuts the log of a node at the first record with a text.
func cutNewestSegment(t *testing.T, n *cluster.Node, text string) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(n.Dir, "raftlog", "*.seg"))
	b, err := os.ReadFile(slices.Max(paths))
	if err == nil {
		err = os.Truncate(slices.Max(paths), int64(strings.Index(string(b), text)))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// startsOf reads the file in which a node keeps its starts and the marks of its peers.
func startsOf(t *testing.T, n *cluster.Node) (file struct {
	Starts []witness.Mark
	Peers  map[string]witness.Mark
}) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(n.Dir, datadir.WitnessFile))
	if err := errors.Join(err, json.Unmarshal(b, &file)); err != nil {
		t.Fatal(err)
	}
	return file
}

// Node b is rolled back while a, the only witness and the only intact copy, is away. The test follows docs/how-to/recovery.md.
func TestConflictIsKeptAndReported(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	cl := cluster.Start(t, cluster.Options{Shards: 1})
	a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
	cl.Terminate(c)
	rollBack := keepCopy(t, cl, b)
	cl.Restart(b)
	addEach(t, a, "acked", forgotten)
	cluster.MustExec(t, 0, "cluster", "set", "moves", "off", "--addr", a.Addr.Client) // the cluster map forks too
	cluster.MustExec(t, 0, "cluster", "set", "moves", "on", "--addr", a.Addr.Client)
	cluster.Eventually(t, "a has saved the start of b", func() bool {
		own := startsOf(t, b).Starts
		return startsOf(t, a).Peers[b.ID()].Run == own[len(own)-1].Run
	})
	cl.Kill(b)
	cl.Kill(a) // it has flushed little or nothing of the entries
	rollBack()
	cl.Restart(b)
	cl.Restart(c)
	addEach(t, c, "new", 2*forgotten)
	cluster.MustExec(t, 0, "cluster", "set", "moves", "on", "--addr", c.Addr.Client)

	cl.Restart(a)
	for _, n := range cl.Nodes {
		awaitProblem(t, cl, n, admin.ReplicaConflict, "shard 1", a.ID()[:8], "records ")
		awaitProblem(t, cl, n, admin.ReplicaConflict, "the cluster map", a.ID()[:8])
		awaitProblem(t, cl, n, admin.WritesMaybeLost, b.ID()[:8])
	}
	if n := countOf(t, a, "new"); n < 2*forgotten || countOf(t, a, "acked") > 0 {
		t.Errorf("the halted node serves its own history: %d new entries", n)
	}

	// The cluster goes on from the majority.
	cluster.Eventually(t, "b is confirmed", func() bool { return !cluster.HasProblem(cl, b, admin.LogLost.Code) })
	cl.Terminate(a)
	old, kept := a.ID(), &cluster.Node{Dir: filepath.Join(t.TempDir(), "kept")}
	cluster.CopyDir(t, a.Dir, kept.Dir)
	if err := cl.Empty(a); err != nil {
		t.Fatal(err)
	}
	cl.Move(a)
	cluster.Eventually(t, "the replacement", func() bool {
		code, _ := cluster.Exec(t, "node", "replace", old, a.ID(), "--wait", "--addr", c.Addr.Client)
		return code == 0
	})
	cl.Terminate(b)
	cl.Restart(b)
	cl.WaitHealthy()

	// The kept directory has the missing entries.
	cluster.MustExec(t, 10, "doctor", "--data", kept.Dir)
	recoverFrom(t, kept)
	if n := countOf(t, cluster.StartOn(t, kept.Dir).Nodes[0], "acked"); n < forgotten {
		t.Errorf("the kept directory has %d of %d entries", n, forgotten)
	}
	cl.WaitHealthy()
}

// Node a is rolled back to the time when it was the whole cluster. Only --join tells it of the others.
func TestRollBackToSingleNode(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	cl := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	a := cl.Nodes[0]
	cl.Kill(a) // such a copy would elect itself at once
	rollBack := keepCopy(t, cl, a)
	cl.Restart(a)
	b, _ := cl.Add(), cl.Add()
	cluster.Eventually(t, "three voters", func() bool {
		st, err := cl.Status(b)
		return err == nil && len(st.Shards) > 0 && !slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool {
			return len(s.Replicas) < 3 || slices.ContainsFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return !r.Voter })
		})
	})
	addEach(t, b, "acked", forgotten)
	cl.Kill(a)
	rollBack()
	cl.AddArgs("--join", b.Addr.Gossip)
	cl.Restart(a)
	addEach(t, a, "new", 1)
	cl.WaitHealthy()
	if old, added := countOf(t, a, "acked"), countOf(t, b, "new"); old < forgotten || added < 1 {
		t.Errorf("%d of %d entries are left, and %d new ones", old, forgotten, added)
	}
}

// Node a is rolled back in the same way, and serves alone while the others are down. Its map then knows only itself.
func TestOutdatedMapGivesNoAdvice(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	cl := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	a := cl.Nodes[0]
	rollBack := keepCopy(t, cl, a)
	cl.Restart(a)
	b, c := cl.Add(), cl.Add()
	cluster.WaitReplicas(t, cl, 3)
	for _, n := range []*cluster.Node{a, b, c} {
		cl.Terminate(n)
	}
	rollBack()
	cl.Restart(a)
	addEach(t, a, "alone", 1)
	cluster.MustOperate(t, a, "CLUSTER SET moves off")
	cl.Restart(b)
	cl.Restart(c)
	awaitProblem(t, cl, a, admin.ReplicaConflict, "shard 1", a.ID()[:8])
	awaitProblem(t, cl, a, admin.ReplicaConflict, "the cluster map", a.ID()[:8])
	for _, k := range []admin.Kind{admin.NoLeader, admin.MovesPaused, admin.LogMended} {
		if cluster.HasProblem(cl, a, k.Code) {
			t.Errorf("the halted node reports %s", k.Code)
		}
	}
	addEach(t, b, "new", 1)
}
