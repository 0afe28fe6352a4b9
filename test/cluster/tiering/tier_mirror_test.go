package tiering

import (
	"strings"
	"testing"

	"millrace/internal/objstore/s3test"
	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// TestTierMirror mirrors streams with cold entries. The mirror begins while the source's bucket is away, and has a bucket of its own.
func TestTierMirror(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, sourceBucket := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 2})
	target, targetBucket := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	a, b := source.Nodes[0], target.Nodes[0]
	tiertest.FillCold(t, a, "plain", 1024)
	fillColdPartitions(t, a, "partitioned")
	cluster.MustPlay(t, a, "plain", "XGROUP CREATE KEY workers 100-0")
	cluster.RestartWith(source)
	source.WaitHealthy()
	cluster.MustPlay(t, a, "hot", "XADD KEY 1-0 v 1")

	sourceBucket.SetFaults(s3test.Faults{Down: true})
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--from", a.Addr.Client, "--yes", cluster.AddrFlag(target))
	c := cluster.AdminConn(t, b)
	cluster.Eventually(t, "the mirror names its problem", func() bool {
		m, _ := c.Mirror("dc")
		return strings.Contains(m.Problem, "TRYAGAIN")
	})
	cluster.MustPlay(t, b, "hot", `until XLEN KEY => 1
		XLEN plain => 0
		XLEN partitioned => 0`) // the hot entries wait for the cold ones
	sourceBucket.SetFaults(s3test.Faults{})
	same := func() {
		t.Helper()
		cluster.AwaitMirrored(t, b)
		wantSameEntries(t, a, b, "plain", "partitioned")
		cluster.MustExec(t, 0, "mirror", "verify", "dc", cluster.AddrFlag(target))
	}
	same()
	for _, key := range []string{"plain", "partitioned"} {
		cluster.MustPlay(t, b, key, "XINFO STREAM KEY POLICY => .*,local-maxbytes,,local-maxage,,.*,cold-entries,0,.*")
	}

	cluster.MustExec(t, 0, "retention", "rule", "set", "*", "--local-age=1s", "--yes", cluster.AddrFlag(target))
	cluster.MustPlay(t, b, "plain", `until XINFO STREAM KEY POLICY => .*,cold-entries,1024,.*
		until XINFO STREAM partitioned POLICY => .*,cold-entries,420,.*`)
	for _, key := range []string{"plain", "partitioned"} { // these entries are cold on both sides
		cluster.MustPlay(t, a, key, `XRANGE KEY - + COUNT 1
			XDEL KEY ID => 1`)
	}
	cluster.MustPlay(t, a, "plain", `XDEL KEY 500-0 => 1
		XTRIM KEY MINID 70-0 => 68`)
	same()

	cluster.MustExec(t, 0, "mirror", "promote", "dc", "--yes", cluster.AddrFlag(target))
	cluster.MustPlay(t, b, "plain", `XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY > => (?s)KEY,101-0,v,.*
		DEL plain partitioned hot => 3`)
	tiertest.AwaitNoGarbage(t, targetBucket, b, "plain")
}

// TestTierFailback moves the writes back to a cluster whose last entries were never copied, and are cold by now.
// The other cluster has got entries with IDs before and after these.
func TestTierFailback(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source, _ := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	target := cluster.StartSingle(t)
	a, b := source.Nodes[0], target.Nodes[0]
	tiertest.AddEntries(t, a, "plain", 1, 200)
	cluster.MustPlay(t, a, "plain", `XGROUP CREATE KEY workers 100-0
		XREADGROUP GROUP workers ann COUNT 1 STREAMS KEY >
		XPART CREATE partitioned 4 BY k`)
	addSpread(t, a, "partitioned", 20)
	cluster.MustExec(t, 0, "mirror", "create", "dc", "--from", a.Addr.Client, "--yes", cluster.AddrFlag(target))
	cluster.AwaitMirrored(t, b)
	cluster.MustExec(t, 0, "mirror", "promote", "dc", "--yes", cluster.AddrFlag(target))
	cluster.MustPlay(t, b, "plain", `XADD KEY 250-0 v new
		XADD KEY 400-0 v new`)
	cluster.MustPlay(t, a, "plain", "XADD KEY 300-0 v lost")
	for _, n := range []*cluster.Node{b, a, b} {
		addSpread(t, n, "partitioned", 8)
	}
	tiertest.MakeCold(t, a, "plain")
	tiertest.MakeCold(t, a, "partitioned")

	cluster.MustExec(t, 0, "mirror", "failback", "dc", "--from", b.Addr.Client, "--yes", cluster.AddrFlag(source))
	cluster.AwaitMirrored(t, b)
	wantSameEntries(t, a, b, "plain", "partitioned")
	aside, _ := cluster.AdminConn(t, a).Strings("KEYS", "unmirrored:*")
	if lost := cluster.IDsOf(t, a, aside); len(lost) != 9 {
		t.Errorf("%v are set aside", lost)
	}
	cluster.MustPlay(t, a, "plain", `XLEN KEY => 202
		XLEN partitioned => 36
		XINFO STREAM KEY POLICY => .*,local-maxage,86400000,.*
		XPENDING KEY workers => 0,,,
		XREADGROUP GROUP workers bob COUNT 1 STREAMS KEY > => (?s)KEY,101-0,v,.*`)
}
