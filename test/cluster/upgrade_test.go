package cluster

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/level"
)

var oldBinary = flag.String("old", "", "the server of another version, for TestMixed")

// install restarts nodes one after the other, each with the server binary bin.
func (c *Cluster) install(bin string, nodes ...*Node) {
	c.tb.Helper()
	for _, n := range nodes {
		if code := c.Terminate(n); code != 0 {
			c.tb.Fatalf("node %d: exit code %d\n%s", n.Index+1, code, c.LogTail(n, 20))
		}
		n.bin = bin
		c.Restart(n)
		c.WaitHealthy()
	}
}

// operate runs MILLRACE with the words of line on n, and returns its reply or refusal.
func operate(n *Node, line string) string {
	cl := client(n.Addr.Client)
	defer cl.Close()
	argv := []any{"MILLRACE"}
	for word := range strings.FieldsSeq(line) {
		argv = append(argv, word)
	}
	ctx, cancel := context.WithTimeout(context.Background(), ListenTimeout)
	defer cancel()
	text, err := cl.Do(ctx, argv...).Text()
	if err != nil {
		return err.Error()
	}
	return text
}

// TestMixed upgrades a cluster of another version to this one under load, goes back in the middle and
// at the end, upgrades again and finalizes that. Nothing that was acknowledged is lost. `make mixed` runs it.
func TestMixed(t *testing.T) {
	if *oldBinary == "" {
		t.Skip("needs -old: see make mixed")
	}
	this, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	c := Start(t, Options{Shards: 3, Binary: *oldBinary})
	l := startLoad("mixed", 6, c.Nodes[0].Addr.Client, c.Nodes[1].Addr.Client, c.Nodes[2].Addr.Client)
	c.install(this, c.Nodes[2], c.Nodes[0])
	c.install(*oldBinary, c.Nodes[0])
	c.install(this, c.Nodes[1], c.Nodes[0])
	c.install(*oldBinary, c.Nodes...)
	c.install(this, c.Nodes...)
	want := fmt.Sprintf(`{"level":%d,`, level.Served.Max)
	eventually(t, "the upgrade is finalized", func() bool {
		return strings.HasPrefix(operate(c.Nodes[0], "UPGRADE FINALIZE"), want) || strings.HasPrefix(operate(c.Nodes[0], "UPGRADE STATUS"), want)
	})
	l.end(t, c)
}

// TestUpgrade upgrades three nodes to a build that claims to be the next release, with a feature level
// of its own. There is a way back until the upgrade is finalized, and then only the new build starts.
func TestUpgrade(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	next, err := build(NextVersion...)
	if err != nil {
		t.Fatal(err)
	}
	c := Start(t, Options{Shards: 2})
	a, b, old := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	// finalize waits for an answer with want in it, because the map learns the version of a node a moment
	// after its start.
	finalize := func(want string) {
		t.Helper()
		got := operate(a, "UPGRADE FINALIZE")
		for deadline := time.Now().Add(HealthyTimeout); !strings.Contains(got, want); time.Sleep(poll) {
			if time.Now().After(deadline) || strings.Contains(got, `"level":3`) {
				t.Fatalf("finalize: %s; want %s", got, want)
			}
			got = operate(a, "UPGRADE FINALIZE")
		}
	}
	l := startLoad("upgrade", 4, a.Addr.Client, b.Addr.Client)
	c.install(next, a, b)
	finalize("ERR node " + old.ID()[:8] + " runs ")
	c.install(next, old)
	c.install("", b) // the way back
	finalize("ERR node " + b.ID()[:8] + " runs ")
	c.install(next, b)
	c.Kill(old)
	finalize("ERR node " + old.ID()[:8] + " does not answer")
	c.Restart(old)
	c.WaitHealthy()
	finalize(`{"level":3,`)
	time.Sleep(200 * time.Millisecond) // for some writes at the new level
	l.end(t, c)

	// The version before fits neither the directory nor, with an empty one, the cluster.
	const why = "is at level 3, and "
	for _, empty := range []bool{false, true} {
		c.Terminate(old)
		old.bin = ""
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
