package operation

import (
	"flag"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/test/cluster"
)

var oldBinary = flag.String("old", "", "the server of another version, for TestMixed and TestMixedMirrors")

// TestMixed upgrades a cluster of another version to this one under load and goes back, in each order of the nodes. Logs are
// short, so that the versions send snapshots to each other. Then it upgrades again and finalizes that. `make mixed` runs it.
func TestMixed(t *testing.T) {
	if *oldBinary == "" {
		t.Skip("needs -old: see make mixed")
	}
	c := cluster.Start(t, cluster.Options{Shards: 3, Binary: *oldBinary, Args: []string{"--log-records", "64"}})
	want, flags := level.Served.Max, []string(nil)
	if atLevel(c.Nodes[0], want) { // there would be nothing to finalize
		want, flags = want+1, cluster.NextVersion
	}
	this, err := cluster.BuildTemp(flags...)
	if err != nil {
		t.Fatal(err)
	}
	var slowest time.Duration
	for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		for _, bin := range []string{this, *oldBinary} {
			for _, i := range order {
				slowest = max(slowest, installUnderLoad(t, c, c.Nodes[i], bin))
			}
		}
	}
	t.Logf("%d snapshots were installed; the slowest write took %v", len(cluster.Logged(c, "installed a snapshot")), slowest.Round(time.Millisecond))
	l := cluster.StartLoad("mixed", 6, c.Addrs()...)
	c.RollOut(this, c.Nodes...)
	cluster.MustOperate(t, c.Nodes[0], "UPGRADE FINALIZE")
	if !atLevel(c.Nodes[0], want) {
		t.Errorf("the level is not %d", want)
	}
	l.End(t, c)
	cluster.WantSameCopies(t, c)
}

// TestMixedMirrors lets each version mirror the other. The streams are those that the versions describe differently. `make mixed` runs it.
func TestMixedMirrors(t *testing.T) {
	if *oldBinary == "" {
		t.Skip("needs -old: see make mixed")
	}
	for _, bins := range [][2]string{{*oldBinary, ""}, {"", *oldBinary}} {
		source := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Binary: bins[0]}).Nodes[0]
		target := cluster.Start(t, cluster.Options{Nodes: 1, Shards: 2, Binary: bins[1]}).Nodes[0]
		cluster.MustPlay(t, source, "", "XPART CREATE s:parts 4 BY k\nXGROUP CREATE s:parts g 0\nXGROUP CREATE s:ordered g 0 MKSTREAM ORDERED k\n"+
			"XGROUP CREATE s:fair g 0 MKSTREAM FAIR k\nXGROUP CREATE s:converted g 0 MKSTREAM\nXADD s:converted 1-1 k a\nXPART CONVERT s:converted 2 BY k")
		keys := []string{"s:parts", "s:ordered", "s:fair", "s:converted"}
		for _, key := range keys {
			cluster.MustPlay(t, source, key, "XADD KEY * k a\nXADD KEY * k b\nXADD KEY * k c")
		}
		cluster.MustOperate(t, target, "MIRROR CREATE m "+source.Addr.Client+" s:")
		for _, key := range keys {
			for _, line := range []string{"XRANGE " + key + " - +", "XPENDING " + key + " g"} {
				cluster.Eventually(t, "the mirror has "+line, func() bool { return cluster.Reply(target, line) == cluster.Reply(source, line) })
			}
		}
		cluster.Eventually(t, "the mirror verifies", func() bool {
			code, _ := cluster.Exec(t, "mirror", "verify", "m", "--addr", target.Addr.Client)
			return code == 0
		})
	}
}

// installUnderLoad gives n another binary while clients of the other nodes write, and returns the time of the slowest write. The
// node stays away for 1,000 writes, so that it needs snapshots.
func installUnderLoad(t *testing.T, c *cluster.Cluster, n *cluster.Node, bin string) time.Duration {
	rest := cluster.Others(c, n)
	l := cluster.StartLoad(fmt.Sprint("mixed", n.PID()), 12, rest[0].Addr.Client, rest[1].Addr.Client)
	l.Acked(t, 100)
	if code := c.Terminate(n); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	acked, _, _, _ := l.Ledger.Counts()
	l.Acked(t, acked+1000)
	n.Install(bin)
	c.Restart(n)
	c.WaitHealthy()
	l.End(t, c)
	for _, err := range l.Errors() {
		t.Errorf("a write failed: %v", err)
	}
	cluster.WantSameCopies(t, c)
	return l.TakeSlowest()
}

// atLevel reports whether n knows of an active feature level.
func atLevel(n *cluster.Node, active uint8) bool {
	return strings.HasPrefix(cluster.Operate(n, "UPGRADE STATUS"), fmt.Sprintf(`{"level":%d,`, active))
}

// nextBinary builds a server that claims to be the next release, with a feature level of its own.
var nextBinary = sync.OnceValues(func() (string, error) { return cluster.BuildTemp(cluster.NextVersion...) })

// upgraded starts three nodes and gives them the next release. The upgrade is not finalized.
func upgraded(t *testing.T, before ...string) *cluster.Cluster {
	cluster.SkipIfShort(t)
	t.Parallel()
	next, err := nextBinary()
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	for _, line := range before {
		cluster.MustOperate(t, c.Nodes[0], line)
	}
	c.RollOut(next, c.Nodes...)
	return c
}

func TestFinalizeByItself(t *testing.T) {
	c := upgraded(t, "UPGRADE AUTO ON")
	cluster.Eventually(t, "the upgrade is finalized", func() bool { return atLevel(c.Nodes[0], level.Served.Max+1) })
}

// TestFinalizeDisturbed finalizes beside a node that is frozen, which is refused. Then all nodes finalize at once, and are
// killed as soon as one has answered. After their start they all know of one step.
func TestFinalizeDisturbed(t *testing.T) {
	c := upgraded(t)
	cluster.Eventually(t, "the cluster map has all new versions", func() bool {
		return strings.Contains(cluster.Operate(c.Nodes[0], "UPGRADE STATUS"), `"blocked":""`)
	})
	frozen := c.Nodes[2]
	c.Pause(frozen)
	cluster.Eventually(t, "the frozen node is named", func() bool {
		return strings.HasPrefix(cluster.Operate(c.Nodes[0], "UPGRADE FINALIZE"), "ERR node "+frozen.ID()[:8]+" does not answer")
	})
	c.Resume(frozen)
	c.WaitHealthy()
	var done atomic.Bool
	var asking sync.WaitGroup
	for _, n := range c.Nodes {
		asking.Go(func() {
			for ; !done.Load() && t.Context().Err() == nil; time.Sleep(cluster.Poll) {
				if strings.HasPrefix(cluster.Operate(n, "UPGRADE FINALIZE"), "{") {
					done.Store(true)
				}
			}
		})
	}
	cluster.Eventually(t, "one node has finalized", done.Load)
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	asking.Wait()
	for _, n := range c.Nodes {
		c.Restart(n)
	}
	for _, n := range c.Nodes {
		cluster.Eventually(t, "the node has the next level", func() bool { return atLevel(n, level.Served.Max+1) })
	}
}

// TestUpgrade upgrades three nodes to a build that claims to be the next release, with a feature level
// of its own. There is a way back until the upgrade is finalized, and then only the new build starts.
func TestUpgrade(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	next, err := nextBinary()
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{Shards: 2})
	a, b, old := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	raised := fmt.Sprintf(`{"level":%d,`, level.Served.Max+1)
	// finalize waits for an answer with want in it, because the map learns the version of a node a moment
	// after its start.
	finalize := func(want string) {
		t.Helper()
		got := cluster.Operate(a, "UPGRADE FINALIZE")
		for deadline := time.Now().Add(cluster.HealthyTimeout); !strings.Contains(got, want); time.Sleep(cluster.Poll) {
			if time.Now().After(deadline) || strings.HasPrefix(got, raised) {
				t.Fatalf("finalize: %s; want %s", got, want)
			}
			got = cluster.Operate(a, "UPGRADE FINALIZE")
		}
	}
	l := cluster.StartLoad("upgrade", 4, a.Addr.Client, b.Addr.Client)
	c.RollOut(next, a, b)
	finalize("ERR node " + old.ID()[:8] + " runs ")
	c.RollOut(next, old)
	c.RollOut("", b) // the way back
	finalize("ERR node " + b.ID()[:8] + " runs ")
	c.RollOut(next, b)
	c.Kill(old)
	finalize("ERR node " + old.ID()[:8] + " does not answer")
	c.Restart(old)
	c.WaitHealthy()
	finalize(raised)
	time.Sleep(200 * time.Millisecond) // for some writes at the new level
	l.End(t, c)

	// The version before fits neither the directory nor, with an empty one, the cluster.
	why := fmt.Sprintf("is at level %d, and ", level.Served.Max+1)
	for _, empty := range []bool{false, true} {
		c.Terminate(old)
		old.Install("")
		if empty {
			if err := c.Empty(old); err != nil {
				t.Fatal(err)
			}
		}
		_ = c.Launch(old) // with its old directory, it ends before it listens
		if code := c.Ended(old); code != 13 || !strings.Contains(c.LogTail(old, 3), why) {
			t.Errorf("empty=%v: exit code %d, want 13\n%s", empty, code, c.LogTail(old, 3))
		}
	}
}
