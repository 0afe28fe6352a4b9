package features

import (
	"fmt"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/test/cluster"
)

// heldKeyCount is more than two of the pages in which a partition names its busy keys to its children.
const heldKeyCount = 1200

func playOn(t *testing.T, c *admin.Conn, script string) {
	t.Helper()
	if err := (feature{}).run(t, c, "q", script); err != nil {
		t.Fatalf("%.600v", err)
	}
}

func addForKeys(t *testing.T, c *admin.Conn, prefix string, count int) {
	t.Helper()
	cluster.MustPipeline(t, c, count, func(i int) []string { return []string{"XADD", "q", "*", "k", fmt.Sprint(prefix, i)} })
}

// takeExactly reads count entries of the group g, whose keys must have a prefix, and returns their IDs. No further entry may follow.
func takeExactly(t *testing.T, c *admin.Conn, prefix string, count int) (ids []string) {
	t.Helper()
	for len(ids) < count {
		got := cluster.MustDo(t, c, "XREADGROUP", "GROUP", "g", "ann", "BLOCK", "20000", "STREAMS", "q", ">")
		page := cluster.EntryID.FindAllString(got, -1)
		if ids = append(ids, page...); len(page) == 0 || len(ids) > count || strings.Count(got, ",k,"+prefix) != len(page) {
			t.Fatalf("%d entries have come, want %d of the keys %s…; the last are %.200q", len(ids), count, prefix, got)
		}
	}
	playOn(t, c, "XREADGROUP GROUP g ann STREAMS KEY > => ()")
	return ids
}

func ackAllOf(t *testing.T, c *admin.Conn, ids []string) {
	t.Helper()
	playOn(t, c, fmt.Sprint("XACK KEY g ", strings.Join(ids, " "), " => ", len(ids)))
}

// holdThroughChanges converts and scales q while heldKeyCount keys are busy in its origin, and returns their pending IDs.
// Each of these keys has one more entry, and MAX-PENDING leaves ten places.
func holdThroughChanges(t *testing.T, c *admin.Conn) (pending []string) {
	t.Helper()
	playOn(t, c, fmt.Sprintf("XGROUP CREATE KEY g 0 MKSTREAM ORDERED k MAX-PENDING %d RATE 100000/1h", heldKeyCount+10))
	addForKeys(t, c, "busy", heldKeyCount)
	pending = takeExactly(t, c, "busy", heldKeyCount)
	playOn(t, c, "XPART CONVERT KEY 2 BY k")
	addForKeys(t, c, "busy", heldKeyCount)
	playOn(t, c, `XREADGROUP GROUP g ann STREAMS KEY > => ()
		XPART SCALE KEY 4`)
	return pending
}

// workOffHeldKeys checks that the stream of holdThroughChanges still has its limit and its busy keys, and frees them.
func workOffHeldKeys(t *testing.T, c *admin.Conn, pending []string) {
	t.Helper()
	addForKeys(t, c, "free", 15)
	first := takeExactly(t, c, "free", 10)
	playOn(t, c, "XINFO GROUPS KEY POLICY => .*,rate,100000/[^,]+,.*held-by,max-pending.*")
	ackAllOf(t, c, first)
	ackAllOf(t, c, takeExactly(t, c, "free", 5))
	for _, ids := range [][]string{pending[:700], pending[700:]} {
		ackAllOf(t, c, ids)
		ackAllOf(t, c, takeExactly(t, c, "busy", len(ids)))
	}
	playOn(t, c, "XINFO GROUPS KEY => .*,pending,0,.*,lag,0")
}

// The new partitions still wait for their ancestors when the stream is moved.
func TestMovesKeepLimitsAndManyHeldKeys(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	source := cluster.StartSingle(t)
	pending := holdThroughChanges(t, cluster.AdminConn(t, source.Nodes[0]))
	for name, move := range map[string]func(*testing.T, *cluster.Cluster) (*cluster.Node, string){"backup": cluster.ByBackup, "lines": byLines} {
		t.Run(name, func(t *testing.T) {
			n, _ := move(t, source)
			workOffHeldKeys(t, cluster.AdminConn(t, n), pending)
		})
	}
}

// The messages between the root and the partitions use other names than that of the stream, and must not need the user's rights.
func TestLimitsAndHeldKeysNeedOnlyTheStreamsName(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c := cluster.AdminConn(t, cluster.Start(t, cluster.Options{Nodes: 1, Shards: 3, Args: []string{"--ballast=0"}}).Nodes[0])
	playOn(t, c, `ACL SETUSER worker on >pw ~q +@stream
		until AUTH worker pw => OK`)
	pending := holdThroughChanges(t, c)
	playOn(t, c, `XPART INFO KEY => .*,name,\{p0\.\d+\}q,.*
		XLEN other => NOPERM .*
		XGROUP CFGSET KEY g PAUSED NO => OK
		XGROUP CREATECONSUMER KEY g bob => 1`)
	workOffHeldKeys(t, c, pending)
}
