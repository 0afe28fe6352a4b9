package placement

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// TestAdviceIsAccepted kills one of three nodes, and later one of four. Each time status has one problem, and the
// command that it names makes the cluster healthy.
func TestAdviceIsAccepted(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Shards: 3})
	cluster.WaitReplicas(t, c, 3)
	first, shown := c.Nodes[0], ""
	status := func() admin.Status {
		st, _ := c.Status(first)
		if why := st.Why(); why != shown {
			shown = why
			t.Log(st.Problems)
		}
		return st
	}
	// advised waits until the only problem has a remedy that matches pattern, and returns the match.
	advised := func(pattern string) (match string) {
		t.Helper()
		cluster.Eventually(t, "status advises "+pattern, func() bool {
			problems := status().Problems
			if len(problems) == 1 {
				match = regexp.MustCompile(pattern).FindString(problems[0].Remedy)
			}
			return match != ""
		})
		return match
	}
	follow := func(command string, lost *cluster.Node) {
		t.Helper()
		if code, out := cluster.Exec(t, append(strings.Fields(command), "--addr", first.Addr.Client)...); code != 0 {
			t.Fatalf("%s: exit code %d, %s", command, code, out)
		}
		cluster.Eventually(t, "the lost node has gone", func() bool {
			st := status()
			return st.Healthy && !slices.ContainsFunc(st.Nodes, func(n admin.NodeStatus) bool { return n.ID == lost.ID() })
		})
	}

	lost := c.Nodes[2]
	c.Kill(lost)
	advised("--join " + first.Addr.Gossip + ", and then run millrace node replace " + lost.ID()[:8] + " NEW$")
	heir := c.Add()
	follow(advised("node replace "+lost.ID()[:8]+" "+heir.ID()[:8]+"$"), lost)

	fourth := c.Add()
	cluster.Eventually(t, "the fourth node has its share", func() bool {
		st := status()
		return st.Healthy && !slices.ContainsFunc(st.Shards, func(s admin.ShardStatus) bool { return s.Unsettled != "" }) &&
			slices.ContainsFunc(st.Nodes, func(n admin.NodeStatus) bool { return n.ID == fourth.ID() && n.Replicas == 2 })
	})
	lost = c.Nodes[1]
	c.Kill(lost)
	follow(advised("node decommission "+lost.ID()[:8]+"$"), lost)
}
