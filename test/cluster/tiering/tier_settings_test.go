package tiering

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"filippo.io/age"

	"millrace/admin"
	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// TestTierSettingsNodeByNode turns tiered storage on and off as the manual says. The cluster is healthy between the
// restarts, unless a node could not read entries.
func TestTierSettingsNodeByNode(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 1, Args: []string{"--ballast=0"}})
	bucket, identityFile := "--tier="+t.TempDir(), filepath.Join(t.TempDir(), "identity")
	identity, err := age.GenerateX25519Identity()
	if err == nil {
		err = os.WriteFile(identityFile, []byte(identity.String()), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	encrypt := "--tier-identity-file=" + identityFile
	restart := func(n *cluster.Node, args ...string) {
		c.Kill(n)
		n.SetArgs(args...)
		c.Restart(n)
	}
	want := func(healthy bool, kinds ...admin.Kind) {
		t.Helper()
		cluster.Eventually(t, fmt.Sprint("the problems are ", kinds), func() bool {
			st, _ := c.Status(c.Nodes[0]) // an unhealthy status comes with an error
			return st.ClusterID != "" && st.Healthy == healthy && slices.EqualFunc(st.Problems, kinds, func(p admin.Problem, k admin.Kind) bool { return p.Code == k.Code })
		})
	}

	restart(c.Nodes[0], bucket, encrypt)
	want(true, admin.TierDiffers, admin.TierDiffers)
	restart(c.Nodes[1], bucket, encrypt)
	want(true, admin.TierDiffers)
	restart(c.Nodes[2], bucket, encrypt)
	want(true)

	tiertest.FillCold(t, c.Nodes[0], "events", 512)
	tier, err := cluster.AdminConn(t, c.Nodes[0]).Tier()
	if err != nil {
		t.Fatal(err)
	}
	// The node that has uploaded may no longer lead. It must keep running, because only its count shows that a segment is encrypted.
	writer, leader := tier.Nodes[slices.IndexFunc(tier.Nodes, func(n admin.TierNode) bool { return n.Uploads > 0 })].Node, c.Leader(c.Nodes[0], 1)
	follower := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n != leader && n.ID() != writer })]
	restart(follower, bucket)
	want(false, admin.TierIdentityMissing)
	restart(follower)
	want(false, admin.TierUnreachable)

	cluster.WantReply(t, c.Nodes[0], "DEL events", "1")
	want(true, admin.TierDiffers)
	for _, n := range c.Nodes {
		if n != follower {
			restart(n)
			c.WaitHealthy()
		}
	}
	want(true)
}
