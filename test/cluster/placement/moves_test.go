package placement

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/internal/protocol/call"
	"millrace/node"
	"millrace/test/cluster"
)

// fillRandom adds so many MiB that cannot be compressed to 64 streams, in entries of 64 KiB.
func fillRandom(t *testing.T, n *cluster.Node, mib int) {
	t.Helper()
	cl := cluster.NewClient(n.Addr.Client)
	defer cl.Close()
	value := make([]byte, 64<<10)
	for i := range 16 * mib {
		rand.Read(value)
		if err := cl.Do(t.Context(), "XADD", fmt.Sprint("bulk-", i%64), "*", "v", value).Err(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestMoveIsSteered copies a shard to a new node slowly, watches the progress, pauses the copy, and lets it
// finish at a higher rate.
func TestMoveIsSteered(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1, Args: []string{"--replicas", "2", "--log-records", "100"}})
	first := c.Nodes[0]
	fillRandom(t, first, 40)
	cluster.MustOperate(t, first, "CLUSTER SET snapshot-rate 1MiB")
	second := c.Add()
	var st admin.Status
	progress := func() *call.SnapshotProgress {
		st, _ = c.Status(first)
		for _, s := range st.Shards {
			for _, r := range s.Replicas {
				if s.ID == 1 && r.Node == second.ID() {
					return r.Snapshot
				}
			}
		}
		return nil
	}
	var p *call.SnapshotProgress
	cluster.Eventually(t, "the copy has a rate", func() bool { p = progress(); return p != nil && p.Rate > 0 })
	estimated := p.TotalBytes > 20<<20 && p.TotalBytes < 45<<20 // the memtable does not count
	if !estimated || p.Rate > 3<<20 || !strings.Contains(st.Why(), fmt.Sprintf("of %d MiB sent", p.TotalBytes>>20)) {
		t.Errorf("progress %+v; status says: %s", *p, st.Why())
	}

	cluster.MustOperate(t, first, "CLUSTER SET moves paused")
	cluster.MustOperate(t, first, "CLUSTER SET snapshot-rate 500MiB")
	cluster.Eventually(t, "the copy has stopped, and the cluster says why", func() bool {
		return progress() == nil && strings.Contains(cluster.Operate(first, "CLUSTER SHOW"), "has its copy, but moves are paused")
	})
	if !slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == "moves-paused" }) {
		t.Errorf("status does not name the pause: %s", st.Why())
	}
	if st.Healthy {
		t.Errorf("the cluster is healthy with one copy of two: %s", st.Why())
	}
	if code, out, err := c.Run("cluster", "set", "moves", "on", "--wait", "--addr", first.Addr.Client); code != 0 || err != nil {
		t.Fatalf("exit code %d, %v:\n%s", code, err, out)
	}
	if sent := strings.Count(c.LogTail(first, 1000), "sending a snapshot"); sent < 2 {
		t.Errorf("%d snapshots were sent, so the pause has ended none", sent)
	}
}

// TestCopyToCrampedDisk lets a follower miss so much that it needs a copy. At first its disk is too small for that, and
// then large enough only without the outdated state.
func TestCopyToCrampedDisk(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	disk, resize := cluster.SmallDisk(t)
	resize(1 << 20)
	dirs := []string{t.TempDir(), t.TempDir(), disk}
	args := []string{"--log-records", "64", "--memory", "64MiB"} // with small memtables, the size of the shard is known at once
	c := cluster.Start(t, cluster.Options{Shards: 1, Args: args, Hosts: func(i int) cluster.Host { return cluster.Host{Dir: filepath.Join(dirs[i], "node")} }})
	cluster.WaitReplicas(t, c, 3)
	first, cramped := c.Nodes[0], c.Nodes[2]
	fillRandom(t, first, 50)
	cluster.WantSameCopies(t, c)
	c.Terminate(cramped)
	fillRandom(t, first, 50)
	cl := cluster.NewClient(first.Addr.Client)
	defer cl.Close()
	for range 16 * 70 { // more for the log, but not for the state
		if err := cl.Do(t.Context(), "XADD", "capped", "MAXLEN", "1", "*", "v", make([]byte, 64<<10)).Err(); err != nil {
			t.Fatal(err)
		}
	}

	cluster.FillDisk(t, disk, 85<<20)
	resize(1<<20 - 60<<10)
	c.Restart(cramped)
	cluster.Eventually(t, "status names the room", func() bool {
		st, _ := c.Status(first)
		return slices.ContainsFunc(st.Problems, func(p admin.Problem) bool {
			return p.Code == admin.ReplicaRefused.Code && strings.Contains(p.Text, "it needs")
		})
	})
	if answer := cluster.Operate(first, "NODE CANSTOP "+first.ID()); !strings.Contains(answer, "no majority") {
		t.Errorf("can-stop answers %q", answer)
	}

	resize(1 << 20)
	cluster.Eventually(t, "the copy is there", func() bool { return strings.Contains(c.LogTail(cramped, 1000), "installed a snapshot") })
	if log := c.LogTail(cramped, 1000); !strings.Contains(log, "an outdated replica was dropped") {
		t.Errorf("the replica was not dropped:\n%s", log)
	}
	cluster.FreeDisk(t, disk)
	c.WaitHealthy()
	cluster.WantSameCopies(t, c)
}

// TestCopiedDirectory starts a node on a copy of the directory of one that runs. It ends before any other
// node hears of it.
func TestCopiedDirectory(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	n, dir := c.Nodes[0], filepath.Join(t.TempDir(), "copy")
	c.Terminate(n)
	if out, err := exec.Command("cp", "-Rp", n.Dir, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.Restart(n)
	c.WaitHealthy()
	for range 2 { // a supervisor may start it again
		code, out := cluster.Exec(t, c.ServerArgs(&cluster.Node{Dir: dir, Index: 1})...)
		if code != node.ExitMisfit || !strings.Contains(out, "start it on an empty directory") || strings.Contains(out, "millrace is up") {
			t.Errorf("exit code %d:\n%s", code, out)
		}
	}
}

// TestPlannedRestartIsQuiet restarts each node in turn while clients write. No node warns about its connections.
func TestPlannedRestartIsQuiet(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 4})
	cluster.WaitReplicas(t, c, 3)
	l := cluster.StartLoad("restart", 4, c.Addrs()...)
	c.RollOut("", c.Nodes...)
	l.End(t, c)
	var warnings []string
	for _, n := range c.Nodes {
		log, err := os.ReadFile(n.Dir + ".log")
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, "level=WARN") {
				warnings = append(warnings, line)
			}
		}
	}
	t.Logf("%d warnings:\n%s", len(warnings), strings.Join(warnings, ""))
	if slices.ContainsFunc(warnings, func(w string) bool {
		return strings.Contains(w, "cannot connect to peer") && strings.Contains(w, "connection refused")
	}) {
		t.Error("a node has warned that it cannot connect to one that had announced its stop")
	}
}
