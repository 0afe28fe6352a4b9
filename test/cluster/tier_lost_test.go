package cluster

import (
	"fmt"
	"strings"
	"testing"
)

// TestTierLostPartition loses the segment of one partition in a cluster of three nodes. A write that needs it must change no
// other partition, and a drop must take only its entries, on all replicas.
func TestTierLostPartition(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, b := startTiered(t, Options{Shards: 2})
	n := c.Nodes[0]
	mustPlay(t, n, "parts", `XPART CREATE KEY 2 BY k
		XGROUP CREATE KEY g 0
		XADD KEY * k a n 1
		XADD KEY * k a n 2
		XADD KEY * k a n 3
		XREADGROUP GROUP g ann STREAMS KEY > => .*,n,3`)
	lostID := entryID.FindString(reply(n, "XRANGE parts - + COUNT 1"))
	makeCold(t, n, "parts")
	lost := b.segments()[0]
	mustPlay(t, n, "parts", `XADD KEY * k d n 4
		XADD KEY * k d n 5`)
	makeCold(t, n, "parts")
	localID := reply(n, "XADD parts * k d n 6")
	mustPlay(t, n, "parts", "XREADGROUP GROUP g ann STREAMS KEY >\nXREADGROUP GROUP g ann STREAMS KEY >\nXPENDING KEY g => 6,.*")
	b.Remove(lost)

	for _, through := range c.Nodes {
		mustPlay(t, through, "parts", strings.NewReplacer("BOTH", localID+" "+lostID).Replace(`XDEL KEY BOTH => TIERLOST .*
			XDELEX KEY IDS 2 BOTH => TIERLOST .*
			XACKDEL KEY g IDS 2 BOTH => TIERLOST .*
			XCLAIM KEY g bob 0 BOTH => TIERLOST .*
			XTRIM KEY MAXLEN 1 => TIERLOST .*
			XLEN KEY => 6
			XPENDING KEY g => 6,[^,]*,[^,]*,ann,6`))
	}

	mustExec(t, 0, "tier", "drop", "parts", "--yes", "--addr="+c.Nodes[2].Addr.Client)
	for _, through := range c.Nodes {
		mustPlay(t, through, "parts", `XRANGE KEY - + => [-\d]+,k,d,n,4,[-\d]+,k,d,n,5,[-\d]+,k,d,n,6`)
		if hasProblem(c, through, "tier-lost") {
			t.Error("the status still names tier-lost")
		}
	}
	wantReply(t, n, "XACKDEL parts g IDS 2 "+localID+" "+lostID, "[1 1]")
	sameCopies(t, c)
}

// The IDs take two steps, and only the second needs the lost segment.
func TestTierLostInLaterStep(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, b := startTiered(t, Options{Nodes: 1, Shards: 1})
	fillCold(t, c.Nodes[0], "events", 512)
	b.Remove(b.segments()[0])
	mustPlay(t, c.Nodes[0], "events", "XDEL KEY"+strings.Repeat(" 512-0", 500)+" 1-0 => TIERLOST .*\nXLEN KEY => 512")
}

// TestTierDropOnMirrorSource drops lost entries that a mirror has copied already, and others at which it is stuck.
func TestTierDropOnMirrorSource(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	source, bucket := startTiered(t, Options{Nodes: 1, Shards: 1})
	target := featureCluster(t)
	a, b := source.Nodes[0], target.Nodes[0]
	addTierEntries(t, a, "copied", 1, 10)
	mustExec(t, 0, "mirror", "create", "dc", "--from", a.Addr.Client, "--yes", addrFlag(target))
	mirrored(t, b)
	mustExec(t, 0, "mirror", "pause", "dc", addrFlag(target))
	addTierEntries(t, a, "stuck", 1, 10)
	fillColdPartitions(t, a, "partitioned")
	keys := []string{"copied", "stuck", "partitioned"}
	for _, key := range keys[:2] {
		makeCold(t, a, key)
		addTierEntries(t, a, key, 11, 12)
	}
	for _, object := range bucket.segments() {
		bucket.Remove(object)
	}
	restartWith(source)
	mustExec(t, 0, "mirror", "resume", "dc", addrFlag(target))
	c := adminConn(t, b)
	eventually(t, "the mirror names its problem", func() bool {
		m, _ := c.Mirror("dc")
		return strings.Contains(m.Problem, "TIERLOST")
	})
	mustPlay(t, b, "copied", "until XLEN KEY => 12")

	for _, key := range keys {
		mustExec(t, 0, "tier", "drop", key, "--yes", addrFlag(source))
	}
	for _, key := range keys {
		mustPlay(t, b, key, fmt.Sprint("until XLEN KEY => ", reply(a, "XLEN "+key)))
	}
	mirrored(t, b)
	wantSameEntries(t, a, b, keys...)
	mustExec(t, 0, "mirror", "verify", "dc", addrFlag(target))
}
