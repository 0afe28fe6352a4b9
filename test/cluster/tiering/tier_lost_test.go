package tiering

import (
	"fmt"
	"strings"
	"testing"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// TestTierLostPartition loses the segment of one partition in a cluster of three nodes. A write that needs it must change no
// other partition, and a drop must take only its entries, on all replicas.
func TestTierLostPartition(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, b := tiertest.Start(t, cluster.Options{Shards: 2})
	n := c.Nodes[0]
	cluster.MustPlay(t, n, "parts", `XPART CREATE KEY 2 BY k
		XGROUP CREATE KEY g 0
		XADD KEY * k a n 1
		XADD KEY * k a n 2
		XADD KEY * k a n 3
		XREADGROUP GROUP g ann STREAMS KEY > => .*,n,3`)
	lostID := cluster.EntryID.FindString(cluster.Reply(n, "XRANGE parts - + COUNT 1"))
	tiertest.MakeCold(t, n, "parts")
	lost := b.Segments()[0]
	cluster.MustPlay(t, n, "parts", `XADD KEY * k d n 4
		XADD KEY * k d n 5`)
	tiertest.MakeCold(t, n, "parts")
	localID := cluster.Reply(n, "XADD parts * k d n 6")
	cluster.MustPlay(t, n, "parts", "XREADGROUP GROUP g ann STREAMS KEY >\nXREADGROUP GROUP g ann STREAMS KEY >\nXPENDING KEY g => 6,.*")
	b.Remove(lost)

	for _, through := range c.Nodes {
		cluster.MustPlay(t, through, "parts", strings.NewReplacer("BOTH", localID+" "+lostID).Replace(`XDEL KEY BOTH => TIERLOST .*
			XDELEX KEY IDS 2 BOTH => TIERLOST .*
			XACKDEL KEY g IDS 2 BOTH => TIERLOST .*
			XCLAIM KEY g bob 0 BOTH => TIERLOST .*
			XTRIM KEY MAXLEN 1 => TIERLOST .*
			XLEN KEY => 6
			XPENDING KEY g => 6,[^,]*,[^,]*,ann,6`))
	}

	cluster.MustExec(t, 0, "tier", "drop", "parts", "--yes", "--addr="+c.Nodes[2].Addr.Client)
	for _, through := range c.Nodes {
		cluster.MustPlay(t, through, "parts", `XRANGE KEY - + => [-\d]+,k,d,n,4,[-\d]+,k,d,n,5,[-\d]+,k,d,n,6`)
		if cluster.HasProblem(c, through, "tier-lost") {
			t.Error("the status still names tier-lost")
		}
	}
	cluster.WantReply(t, n, "XACKDEL parts g IDS 2 "+localID+" "+lostID, "[1 1]")
	cluster.WantSameCopies(t, c)
}

// The IDs take two steps, and only the second needs the lost segment.
func TestTierLostInLaterStep(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, b := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	tiertest.FillCold(t, c.Nodes[0], "events", 512)
	b.Remove(b.Segments()[0])
	cluster.MustPlay(t, c.Nodes[0], "events", "XDEL KEY"+strings.Repeat(" 512-0", 500)+" 1-0 => TIERLOST .*\nXLEN KEY => 512")
}

// TestTierDropOnMirrorSource drops lost entries that a mirror has copied already, and others at which it is stuck.
func TestTierDropOnMirrorSource(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, bucket := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	target := cluster.StartSingle(t)
	a, b := source.Nodes[0], target.Nodes[0]
	tiertest.AddEntries(t, a, "copied", 1, 10)
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--from", a.Addr.Client, "--yes", cluster.AddrFlag(target))
	cluster.AwaitMirrored(t, b)
	cluster.MustExec(t, 0, "mirror", "pause", "dc", cluster.AddrFlag(target))
	tiertest.AddEntries(t, a, "stuck", 1, 10)
	fillColdPartitions(t, a, "partitioned")
	keys := []string{"copied", "stuck", "partitioned"}
	for _, key := range keys[:2] {
		tiertest.MakeCold(t, a, key)
		tiertest.AddEntries(t, a, key, 11, 12)
	}
	for _, object := range bucket.Segments() {
		bucket.Remove(object)
	}
	cluster.RestartWith(source)
	cluster.MustExec(t, 0, "mirror", "resume", "dc", cluster.AddrFlag(target))
	c := cluster.AdminConn(t, b)
	cluster.Eventually(t, "the mirror names its problem", func() bool {
		m, _ := c.Mirror("dc")
		return strings.Contains(m.Problem, "TIERLOST")
	})
	cluster.MustPlay(t, b, "copied", "until XLEN KEY => 12")

	for _, key := range keys {
		cluster.MustExec(t, 0, "tier", "drop", key, "--yes", cluster.AddrFlag(source))
	}
	for _, key := range keys {
		cluster.MustPlay(t, b, key, fmt.Sprint("until XLEN KEY => ", cluster.Reply(a, "XLEN "+key)))
	}
	cluster.AwaitMirrored(t, b)
	wantSameEntries(t, a, b, keys...)
	cluster.MustExec(t, 0, "mirror", "verify", "dc", cluster.AddrFlag(target))
}
