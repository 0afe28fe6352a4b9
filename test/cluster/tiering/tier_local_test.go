package tiering

import (
	"strings"
	"testing"
	"time"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// TestTierLocalWork removes all segments, and checks that only the commands which need them fail. The tags b and a are in
// the shards 1 and 2.
func TestTierLocalWork(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, b := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 2})
	n := c.Nodes[0]
	cluster.MustPlay(t, n, "parts", `XPART CREATE KEY 6 BY k
		XGROUP CREATE KEY g 0
		XGROUP CFGSET KEY g ACK-TIMEOUT 1h
		XADD {a}old 1-0 f v
		XADD {a}old 2-0 f v
		XCFGSET {a}old LOCAL-MAXAGE 1s`)
	addSpread(t, n, "parts", 30)
	cluster.MustPlay(t, n, "parts", "XREADGROUP GROUP g ann STREAMS KEY >\nXREADGROUP GROUP g ann STREAMS KEY >\nXPENDING KEY g => 30,.*")
	tiertest.MakeCold(t, n, "parts")
	tiertest.MakeCold(t, n, "{a}old")
	for _, object := range b.Segments() {
		b.Remove(object)
	}

	t.Run("transaction", func(t *testing.T) {
		cl := cluster.NewClient(n.Addr.Client)
		defer cl.Close()
		got := pipelined(t, cl, "KEY", "MULTI\nXADD {b}new * f v\nXDEL {a}old 1-0\nEXEC\nXLEN {b}new")
		if !strings.HasPrefix(got[3], "TIERLOST") || got[4] != "0" {
			t.Errorf("%q, want a refusal of the whole", got)
		}
		wantPipelined(t, cl, "KEY", "MULTI\nXADD {b}new 1-0 f v\nXADD {a}old 3-0 f v\nXDEL {a}old 3-0\nEXEC",
			"OK", "QUEUED", "QUEUED", "QUEUED", "[1-0 3-0 1]")
	})
	t.Run("reads", func(t *testing.T) {
		cluster.MustPlay(t, n, "parts", `XADD KEY * k a n 1
			XADD KEY * k a n 2
			XADD KEY * k a n 3
			XREVRANGE KEY + - COUNT 1 => [^,]*,k,a,n,3
			XREVRANGE KEY + - COUNT 3 => .*,n,3,.*,n,2,.*,n,1
			XREVRANGE KEY + - COUNT 4 => TIERLOST .*
			XREAD STREAMS KEY + => .*,n,3
			XLEN KEY => 33
			XPENDING KEY g => .*,ann,.*
			XPENDING KEY g - + 100
			XINFO GROUPS KEY
			XINFO CONSUMERS KEY g
			XREADGROUP GROUP g ann STREAMS KEY > => .*,n,3`)
	})
	t.Run("retries", func(t *testing.T) {
		cluster.MustPlay(t, n, "parts", `XGROUP CFGSET KEY g ACK-TIMEOUT 100ms
			until XREADGROUP GROUP g ann STREAMS KEY > => .*,n,3`)
		cl := cluster.NewClient(n.Addr.Client)
		defer cl.Close()
		cl.XAck(t.Context(), "parts", "g", messageIDs(cl.XRevRangeN(t.Context(), "parts", "+", "-", 3).Val())...)
		got := make(chan string)
		go func() { got <- cluster.Reply(n, "XREADGROUP GROUP g bob BLOCK 0 STREAMS parts >") }()
		time.Sleep(300 * time.Millisecond)
		cluster.MustPlay(t, n, "parts", "XADD KEY * k b n live")
		if text := <-got; !strings.Contains(text, "live") {
			t.Errorf("the blocked reader got %q", text)
		}
	})
}

// The IDs lie in more blocks than one write may need.
func TestTierScatteredIDs(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	c, _ := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	tiertest.FillCold(t, c.Nodes[0], "events", 150*64)
	line := "XDEL events"
	for block := range 150 {
		line += " " + tiertest.ID(1+64*block)
	}
	cluster.WantReply(t, c.Nodes[0], line, "150")
}
