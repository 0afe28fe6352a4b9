package releases

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"millrace/test/cluster"
)

// TestMakeLevel6 plays level5/tail.txt too, whose reads have other results at level 6.
func TestMakeLevel6(t *testing.T) {
	scenario{
		dir:    "testdata/level6",
		before: []string{"level4/before.txt", "level5/before.txt", "level6/before.txt"},
		tails:  []string{"level3/tail.txt", "level5/tail.txt", "level6/tail.txt", "tail.txt"},
		reads: slices.Concat(level4Reads, level5KeyReads, []string{"ACL GETUSER prober", "XINFO GROUPS shared POLICY", "XINFO GROUPS relayed POLICY",
			"XPART INFO keyless-parts", "XINFO GROUPS keyless POLICY", "XINFO GROUPS filtered POLICY"}),
		exportReads: slices.Concat(longMemberReads, level5KeyReads),
	}.write(t)
	makeTimeReset(t)
}

// makeTimeReset leaves the directory of a node whose time was set back by a year, and that has moved to another address.
func makeTimeReset(t *testing.T) {
	c := startRelease(t, cluster.Options{Nodes: 1})
	n := c.Nodes[0]
	setClocks(t, c, 1)
	conn := connect(t, n)
	do(t, conn, "SET", "text", "hello") // as compareOverUpgrade does
	do(t, conn, "XGROUP", "CREATE", "jobs", "g", "0", "MKSTREAM")
	await(t, "the shard's time is ahead", func() bool {
		do(t, conn, "SET", "{jobs}probe", "v", "EXAT", fmt.Sprint(time.Now().Add(time.Hour).Unix()))
		return do(t, conn, "EXISTS", "{jobs}probe").Int == 0
	})
	do(t, conn, "XADD", "jobs", "1-0", "n", "1")
	do(t, conn, "XREADGROUP", "GROUP", "g", "ann", "STREAMS", "jobs", ">")
	setClocks(t, c, 0)
	run(t, c, []int{0}, "cluster", "reset-time", "--yes", "--addr", n.Addr.Client)
	c.Terminate(n)
	c.Move(n)
	c.WaitHealthy()
	record(t, n, "testdata/level6/reset.json")
	killAndPack(t, c, "testdata/level6/reset.tar.zst")
}
