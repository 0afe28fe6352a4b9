package streams

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/format/timereset"
	"millrace/test/cluster"
)

// setClocks sets the offset of the clocks of some nodes.
func setClocks(t *testing.T, by time.Duration, nodes ...*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		offset := fmt.Sprint(by.Milliseconds())
		cluster.WantReply(t, n, "DEBUG CLOCK-OFFSET "+offset, offset)
	}
}

// awaitStandstill waits until a node reports that time stands still, or no longer does.
func awaitStandstill(t *testing.T, c *cluster.Cluster, n *cluster.Node, want bool) {
	t.Helper()
	cluster.Eventually(t, fmt.Sprint("time stands still: ", want), func() bool {
		st, _ := c.Status(n)
		return len(st.Shards) > 0 && want == slices.ContainsFunc(st.Problems, func(p admin.Problem) bool { return p.Code == admin.TimeStandsStill.Code })
	})
}

// restoredAhead returns a node that has begun from a backup of a cluster whose time is ahead.
func restoredAhead(t *testing.T, source *cluster.Cluster) *cluster.Node {
	repo, dir := filepath.Join(t.TempDir(), "repo"), filepath.Join(t.TempDir(), "data")
	cluster.MustExec(t, 0, "backup", "init", repo)
	cluster.MustExec(t, 0, "backup", "create", repo, cluster.AddrFlag(source))
	cluster.MustExec(t, 0, "backup", "restore", repo, dir, "--yes")
	return cluster.StartAheadOn(t, dir).Nodes[0]
}

// timersRun checks that new timers work, and that the entry which was delivered at the wrong time can be claimed.
func timersRun(t *testing.T, n *cluster.Node, key string) {
	t.Helper()
	cluster.MustPlay(t, n, key, fmt.Sprintf(`SET KEY v PX 200
		until EXISTS KEY => 0
		XADD KEY DELAY 200 * job delayed
		until XLEN KEY => 1
		SET session v EXAT %d
		GET session => v
		until XAUTOCLAIM jobs g KEY 200 0 => .*taken.*`, time.Now().Add(time.Hour).Unix()))
}

// All clocks are eight hours ahead for a moment, while clients follow a partitioned stream and an archive is written.
func TestResetTimeOfACluster(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3, Args: []string{"--enable-debug"}})
	n, repo := c.Nodes[0], filepath.Join(t.TempDir(), "repo")
	cluster.MustExec(t, 0, "backup", "init", repo)
	stop := cluster.Background(t, c.Binary(), "backup", "archive", repo, cluster.AddrFlag(c), "--every=200ms")
	exported := func(args ...string) (code int, text string) {
		file := filepath.Join(t.TempDir(), "out.jsonl")
		code, _ = cluster.Exec(t, append([]string{"export", file, "--from-backup", repo}, args...)...)
		lines, _ := os.ReadFile(file)
		return code, string(lines)
	}
	archived := func(key string) {
		cluster.MustPlay(t, n, key, "SET KEY v")
		cluster.Eventually(t, "the archive has "+key, func() bool { _, text := exported(); return strings.Contains(text, key) })
	}
	archived("at-first")
	cluster.WantReply(t, n, "XPART CREATE orders 6 BY k", "OK")
	l := startKeyedLoad(t, c, "orders")
	l.goesOn()

	setClocks(t, 8*time.Hour, c.Nodes...)
	cluster.Eventually(t, "the shards are ahead", func() bool {
		return cluster.Reply(n, fmt.Sprint("SET {jobs}probe v EXAT ", time.Now().Add(time.Hour).Unix())) == "OK" && cluster.Reply(n, "EXISTS {jobs}probe") == "0"
	})
	cluster.MustPlay(t, n, "", "XGROUP CREATE jobs g 0 MKSTREAM\nXADD jobs * job taken\nXREADGROUP GROUP g dead STREAMS jobs >\nSET {jobs}lock v EX 600")
	archived("while-ahead")
	whileAhead := time.Now()
	archived("still-ahead")
	setClocks(t, 0, c.Nodes[:2]...)
	awaitStandstill(t, c, n, true)
	if out := cluster.MustExec(t, 3, "cluster", "reset-time", "--yes", cluster.AddrFlag(c)); !strings.Contains(out, "set all clocks right") {
		t.Errorf("with one wrong clock, the verb says:\n%s", out)
	}
	setClocks(t, 0, c.Nodes[2])
	if out := cluster.MustExec(t, 0, "cluster", "reset-time", "--dry-run", cluster.AddrFlag(c)); !strings.Contains(out, "{jobs}lock") {
		t.Errorf("the preview lacks the lock:\n%s", out)
	}
	cluster.MustExec(t, 2, "cluster", "reset-time", cluster.AddrFlag(c))
	cluster.MustExec(t, 10, "status", cluster.AddrFlag(c))
	restored := restoredAhead(t, c)

	cluster.MustExec(t, 0, "cluster", "reset-time", "--yes", cluster.AddrFlag(c))
	var again timereset.Report
	if err := json.Unmarshal([]byte(cluster.MustExec(t, 0, "cluster", "reset-time", "-o", "json", cluster.AddrFlag(c))), &again); err != nil || len(again.Shards) > 0 {
		t.Errorf("a repetition finds %+v, %v", again, err)
	}
	c.WaitHealthy()
	timersRun(t, n, "after-reset")
	l.goesOn()
	wantPartitions(t, l.end(), 6)
	archived("before-moment")
	time.Sleep(300 * time.Millisecond) // the archive learns the time from a reply of the node, so it may be a little behind
	moment := time.Now()
	time.Sleep(300 * time.Millisecond)
	archived("behind-moment")
	stop()
	if _, text := exported("--at", fmt.Sprint(moment.UnixMilli())); !strings.Contains(text, "before-moment") || strings.Contains(text, "behind-moment") {
		t.Errorf("at a time after the reset, the archive has:\n%.2000s", text)
	}
	if code, _ := exported("--at", fmt.Sprint(whileAhead.UnixMilli())); code == 0 {
		t.Error("a time at which the clocks were wrong is restored")
	}

	cluster.MustExec(t, 0, "shard", "split", "1", cluster.AddrFlag(c))
	for _, node := range c.Nodes {
		c.Kill(node)
	}
	for _, node := range c.Nodes {
		c.Restart(node)
	}
	c.WaitHealthy()
	timersRun(t, n, "after-restart")
	cluster.MustExec(t, 0, "verify", cluster.AddrFlag(c))

	awaitStandstill(t, c, restored, true)
	cluster.MustExec(t, 0, "cluster", "reset-time", "--yes", "--addr="+restored.Addr.Client)
	awaitStandstill(t, c, restored, false)
	timersRun(t, restored, "restored")
}

// A shard that has only served a read is reported too, and the problem ends when the clocks catch up.
func TestStandstillEndsByItself(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 1, Args: []string{"--enable-debug", "--ballast=0"}})
	n := c.Nodes[0]
	setClocks(t, time.Hour, n)
	cluster.MustPlay(t, n, "", "GET k")
	setClocks(t, 0, n)
	awaitStandstill(t, c, n, true)
	setClocks(t, time.Hour, n)
	c.WaitHealthy()
}
