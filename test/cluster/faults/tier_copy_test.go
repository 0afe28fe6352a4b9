package faults

import (
	"slices"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// A copy of all disks starts while the original is down, and deletes a stream. Its objects stay until a person prefers the copy.
func TestCopyKeepsOffTheBucket(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, b := tiertest.Start(t, cluster.Options{Shards: 1})
	cluster.WaitReplicas(t, c, 3)
	n := c.Nodes[0]
	tiertest.FillCold(t, n, "kept", 512)
	kept := b.Segments()
	tiertest.FillCold(t, n, "dropped", 512)
	cluster.MustOperate(t, n, "BACKUP HOLD backup-a 4000000000000 repository")
	hold := b.Objects()["holds/backup-a"]
	stopAll(c)

	staging := cluster.CloneOf(t, c, c.Nodes...)
	startAll(staging)
	twin := staging.Nodes[0]
	cluster.WantReply(t, twin, "DEL kept", "1")
	awaitProblem(t, staging, twin, admin.TierClaimWaits)
	cluster.MustOperate(t, twin, "BACKUP HOLD backup-a 50000000000000 repository")
	cluster.MustExec(t, 1, "tier", "release", "backup-a", "--yes", cluster.AddrFlag(staging))
	if now := b.Objects()["holds/backup-a"]; now != hold {
		t.Errorf("the copy has changed the hold from %d to %d bytes", hold, now)
	}

	startAll(c)
	awaitProblem(t, staging, twin, admin.TierClaimedByOther)
	cluster.WantReply(t, n, "DEL dropped", "1")
	cluster.Eventually(t, "the original deletes its garbage, and the copy does not", func() bool { return slices.Equal(b.Segments(), kept) })
	tiertest.WantEntries(t, n, "kept", 1, 512)

	cluster.MustExec(t, 0, "tier", "claim", "--yes", cluster.AddrFlag(staging))
	awaitProblem(t, c, n, admin.TierClaimedByOther)
	cluster.Eventually(t, "the copy deletes its garbage", func() bool { return len(b.Segments()) == 0 })
}
