package cluster

import (
	"slices"
	"testing"

	"millrace/admin"
)

// A copy of all disks starts while the original is down, and deletes a stream. Its objects stay until a person prefers the copy.
func TestCopyKeepsOffTheBucket(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, b := startTiered(t, Options{Shards: 1})
	waitReplicas(t, c, 3)
	n := c.Nodes[0]
	fillCold(t, n, "kept", 512)
	kept := b.segments()
	fillCold(t, n, "dropped", 512)
	mustOperate(t, n, "BACKUP HOLD backup-a 4000000000000 repository")
	hold := b.Objects()["holds/backup-a"]
	stopAll(c)

	staging := cloneOf(t, c, c.Nodes...)
	startAll(staging)
	twin := staging.Nodes[0]
	wantReply(t, twin, "DEL kept", "1")
	awaitProblem(t, staging, twin, admin.TierClaimWaits)
	mustOperate(t, twin, "BACKUP HOLD backup-a 50000000000000 repository")
	mustExec(t, 1, "tier", "release", "backup-a", "--yes", addrFlag(staging))
	if now := b.Objects()["holds/backup-a"]; now != hold {
		t.Errorf("the copy has changed the hold from %d to %d bytes", hold, now)
	}

	startAll(c)
	awaitProblem(t, staging, twin, admin.TierClaimedByOther)
	wantReply(t, n, "DEL dropped", "1")
	eventually(t, "the original deletes its garbage, and the copy does not", func() bool { return slices.Equal(b.segments(), kept) })
	wantTierEntries(t, n, "kept", 1, 512)

	mustExec(t, 0, "tier", "claim", "--yes", addrFlag(staging))
	awaitProblem(t, c, n, admin.TierClaimedByOther)
	eventually(t, "the copy deletes its garbage", func() bool { return len(b.segments()) == 0 })
}
