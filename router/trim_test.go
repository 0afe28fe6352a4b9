package router

import (
	"fmt"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
)

// fillForTrims gives s 200 entries with a chunk each, and lets a step of a trim take ten.
func fillForTrims(g *rig, c *client) {
	g.cl.put(0, "_SETTING stream-node-max-entries 1")
	g.cl.shards[0].state.LowerTrimBound(10)
	for id := 1; id <= 200; id++ {
		c.do(fmt.Sprintf("XADD s %d f v", id))
	}
}

// A large trim answers its whole count, and later commands of its pipeline see it done.
func TestLargeTrimInPipeline(t *testing.T) { onFakeClock(t, testLargeTrimInPipeline) }

func testLargeTrimInPipeline(t *testing.T) {
	for _, db := range []string{"0", "3"} {
		g := newRig(t, 1, nil)
		c := g.dial()
		c.want("SELECT "+db, "+OK")
		fillForTrims(g, c)
		c.send("XTRIM s MINID 51", "XTRIM s MINID 76", "XADD s 201 f v", "XLEN s", "XTRIM s MINID ~ 152 LIMIT 0", "XADD s 202 f v", "MULTI", "XLEN s", "EXEC")
		c.recvAll(":50", ":25", `"201-0"`, ":126", ":76", `"202-0"`, "+OK", "+QUEUED", "[:51]")
		c.want("XTRIM s MINID 1 _STEP", "-ERR syntax error")
	}
}

func TestLargeTrimBehindASparedEntry(t *testing.T) { onFakeClock(t, testLargeTrimBehindASparedEntry) }

func testLargeTrimBehindASparedEntry(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	fillForTrims(g, c)
	c.want("XGROUP CREATE s g 0", "+OK")
	c.want("XGROUP CFGSET s g BACKOFF 1h", "+OK")
	c.do("XREADGROUP GROUP g c COUNT 1 STREAMS s >")
	c.send("XTRIM s MAXLEN 2", "XLEN s")
	c.recvAll(":197", ":3")
}

// Small trims do not end the pipelining of the writes around them.
func TestSmallTrimsArePipelined(t *testing.T) { onFakeClock(t, testSmallTrimsArePipelined) }

func testSmallTrimsArePipelined(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("XADD s 1 f v", `"1-0"`)
	g.cl.hold(0, true)
	c.send("XADD s 2 f v", "XTRIM s MINID 2", "XADD s 3 f v", "XTRIM s MINID 3", "XTRIM t MINID 3")
	g.underWay(5)
	g.cl.hold(0, false)
	c.recvAll(`"2-0"`, ":1", `"3-0"`, ":1", ":0")
}

func TestLeaderChangesBetweenTrimSteps(t *testing.T) {
	onFakeClock(t, testLeaderChangesBetweenTrimSteps)
}

func testLeaderChangesBetweenTrimSteps(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	fillForTrims(g, c)
	steps := 0
	g.cl.setFault(func(string, *call.Call) (none fault) {
		if steps++; steps == 3 {
			g.cl.move(0, 1)
		}
		return none
	})
	c.want("XTRIM s MINID 101", ":100")
	c.want("XLEN s", ":100")
}

// Replicas of release 1.2 know no marks, so a large count has the trim repeated, with the rest of its LIMIT.
func TestLargeTrimAtLevelSix(t *testing.T) { onFakeClock(t, testLargeTrimAtLevelSix) }

func testLargeTrimAtLevelSix(t *testing.T) {
	g := newPartRig(t, func(c *Config) { c.Level = func() uint8 { return level.Six } })
	c := g.dial()
	for id := 1; id <= 5; id++ {
		c.do(fmt.Sprintf("XADD s %d f v", id))
	}
	g.tap.answerFor("XTRIM s", 2, []byte(":32768\r\n"))
	c.want("XTRIM s MINID 2", ":65537")
	g.tap.answerFor("XTRIM s", 1, []byte(":32768\r\n"))
	c.want("XTRIM s MAXLEN ~ 0 LIMIT 32770", ":32768") // the only chunk has more than the two entries that are left of it
	if n := g.tap.count("XTRIM"); n != 5 {
		t.Errorf("both trims have taken %d steps, want 5", n)
	}
}

// Without marks, an XADD waits for a trim only if a repetition could delete its entry.
func TestAddBehindTrimAtLevelSix(t *testing.T) { onFakeClock(t, testAddBehindTrimAtLevelSix) }

func testAddBehindTrimAtLevelSix(t *testing.T) {
	for _, test := range []struct {
		minID, id string
		underWay  int
	}{{"9999999999999", "*", 1}, {"9", "5", 1}, {"9", "*", 2}, {"9", "9", 2}} {
		g := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return level.Six } })
		c := g.dial()
		c.want("XADD s 1 f v", `"1-0"`)
		g.cl.hold(0, true)
		c.send("XTRIM s MINID "+test.minID, "XADD s "+test.id+" f v")
		c.unanswered("the trim", time.Second)
		g.underWay(test.underWay)
		g.cl.hold(0, false)
		c.recvAll(":1")
		c.reply()
		c.want("XLEN s", ":1")
	}
}
