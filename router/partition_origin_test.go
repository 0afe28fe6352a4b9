package router

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"millrace/internal/base/level"
)

// newOrdinaryRig is newPartRig, but orders is an ordinary stream with the group g.
func newOrdinaryRig(t *testing.T, change func(*Config)) *partRig {
	g := newPartRig(t, change)
	g.wantAll(g.admin, "DEL orders", ":1", "XGROUP CREATE orders g 0 MKSTREAM", "+OK")
	return g
}

// Writers that never pause keep the order of their keys, and their repeats add nothing.
func TestWritersAcrossConvert(t *testing.T) { onFakeClock(t, testWritersAcrossConvert) }

func testWritersAcrossConvert(t *testing.T) {
	for _, idempotent := range []bool{false, true} {
		g := newOrdinaryRig(t, nil)
		g.admin.want("XCFGSET orders IDMP-MAXSIZE 10000", "+OK")
		c, lines := g.dial(), adds(0, 1000, idempotent)
		converted := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() {
			for batch := range slices.Chunk(lines[:900], 50) {
				c.send(batch...)
			}
			<-converted
			c.send(lines[900:]...)
		})
		var ids []string
		for n := range lines {
			if ids = append(ids, strings.Trim(c.recv(), `"`)); n == 10 {
				g.admin.want("XPART CONVERT orders 4 BY k", "+OK")
				close(converted)
			}
		}
		wg.Wait()
		if idempotent && !slices.Equal(c.ids(lines), ids) {
			t.Error("the repeats have got other IDs")
		}
		c.wantInOrder(0, len(lines))
	}
}

func TestBlockedReadersAcrossConvert(t *testing.T) { onFakeClock(t, testBlockedReadersAcrossConvert) }

func testBlockedReadersAcrossConvert(t *testing.T) {
	g := newOrdinaryRig(t, nil)
	g.wantAll(g.admin, "XGROUP CREATE other g 0 MKSTREAM", "+OK", "XGROUP CREATE orders h 0", "+OK")
	var readers []*client
	for _, line := range []string{
		"XREAD BLOCK 0 STREAMS orders 0", "XREAD BLOCK 0 STREAMS other orders 0 0",
		"XREADGROUP GROUP h c BLOCK 0 STREAMS orders >", "XREADGROUP GROUP g c BLOCK 0 STREAMS other orders > >",
	} {
		c := g.dial()
		c.send(line)
		readers = append(readers, c)
	}
	c := g.dial()
	eventually(t, "all readers are blocked", func() bool { return strings.Contains(c.do("INFO clients"), "blocked_clients:4") })
	g.admin.want("XPART CONVERT orders 4 BY k", "+OK")
	id := g.admin.ids(adds(0, 1, false))[0]
	for i, c := range readers {
		if got := c.recv(); !strings.HasPrefix(got, `[["orders", [["`+id) {
			t.Errorf("reader %d gets %s", i, got)
		}
	}
}

func TestCommandsReachTheOrigin(t *testing.T) { onFakeClock(t, testCommandsReachTheOrigin) }

func testCommandsReachTheOrigin(t *testing.T) {
	g := newOrdinaryRig(t, nil)
	c := g.dial()
	g.wantAll(c, "XADD orders 1-1 k a", `"`, "XADD orders 1-2 k b", `"`, "XADD orders 1-3 k c", `"`,
		"XREADGROUP GROUP g ann STREAMS orders >", "[")
	ticket := strings.Trim(c.do("XADD orders DELAY 1h * k a"), `"`)
	g.admin.want("XPART CONVERT orders 4 BY k", "+OK")
	id := c.ids(adds(0, 1, false))[0]
	g.wantAll(c,
		"XLEN orders", ":4",
		"DBSIZE", ":1",
		"XREADGROUP GROUP g ann STREAMS orders >", `[["orders", [["`+id,
		"XPART SCALE orders 8", "+OK",
		"XPENDING orders g", `[:4, "1-1", "`+id,
		"XINFO GROUPS orders", `[["name", "g", "consumers", :1, "pending", :4, "last-delivered-id", "`+id+`", "entries-read", :4, "lag", :0`,
		"XREVRANGE orders 1-2 - COUNT 1", `[["1-2"`,
		"XCLAIM orders g bob 0 1-2 "+id+" JUSTID", `["1-2", "`+id,
		"XAUTOCLAIM orders g eve 0 0 COUNT 1 JUSTID", `["1-2", ["1-1"]`,
		"XREADGROUP GROUP g bob STREAMS orders 0", `[["orders", [["1-2"`,
		"XACK orders g 1-1 1-2 "+id, ":3",
		"XDEL orders 1-1", ":1",
		"XSCHED LIST orders", `[["`+ticket,
		"XSCHED CANCEL orders "+ticket, ":1",
		"XTRIM orders MAXLEN 0", ":3",
	)
	if got := c.do("XPART INFO orders"); !strings.Contains(got, `"origin", ["number", :256, "name", "{p256.`) || !strings.HasSuffix(got, `"cut", "1-3"]]`) {
		t.Errorf("XPART INFO: %s", got)
	}
	g.wantAll(c, "DEL orders", ":1", "XPART CONVERT orders 4 BY k", "-ERR no such key", "SELECT 1", "+OK", "XPART CONVERT orders 4 BY k", "-"+textNoPartitions)
	old := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return level.Three } }).dial()
	old.want("XPART CONVERT orders 4 BY k", "-ERR 'xpart|convert' needs feature level 4, and the cluster is at 3: see millrace cluster upgrade")
}

// The stream is converted between two steps of one XDEL.
func TestStepsAcrossConvert(t *testing.T) { onFakeClock(t, testStepsAcrossConvert) }

func testStepsAcrossConvert(t *testing.T) {
	g := newOrdinaryRig(t, func(c *Config) { c.Limits.StepIDs = 2 })
	for n := range 6 {
		g.admin.ids([]string{fmt.Sprintf("XADD orders 1-%d k a", n+1)})
	}
	c, steps := g.dial(), 0
	g.tap.guard.Lock()
	g.tap.answer = func(line string) []byte {
		if strings.HasPrefix(line, "XDEL") {
			if steps++; steps == 2 {
				g.admin.want("XPART CONVERT orders 4 BY k", "+OK")
			}
		}
		return nil
	}
	g.tap.guard.Unlock()
	g.wantAll(c, "XDEL orders 1-1 1-2 1-3 1-4 1-5", ":5", "XLEN orders", ":1")
	if g.tap.count("_XLAYOUT") == 0 {
		t.Error("the stream was not converted")
	}
}
