package router

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// newLimitsRig is a partRig whose stream has the group g. overShards are two XADDs to ordinary streams on different shards.
func newLimitsRig(t *testing.T, change func(*Config)) (g *partRig, overShards []string) {
	g = newPartRig(t, change)
	g.admin.want("XGROUP CREATE orders g 0", "+OK")
	return g, []string{"XADD " + g.cl.key(0, 0) + " * f v", "XADD " + g.cl.key(1, 0) + " * f v"}
}

// queue sends MULTI and commands, but no EXEC.
func (c *client) queue(lines ...string) {
	c.t.Helper()
	c.want("MULTI", "+OK")
	for _, line := range lines {
		c.want(line, "+QUEUED")
	}
}

// CLIENT PAUSE holds commands on a partitioned stream and transactions over shards, whether or not the node knows the layout.
func TestPauseOfPartitions(t *testing.T) { onFakeClock(t, testPauseOfPartitions) }

func testPauseOfPartitions(t *testing.T) {
	writes := []string{
		"XADD orders * k a", "XADD orders IDMP me 1 * k a", "XREADGROUP GROUP g me STREAMS orders >", "XACK orders g 1-0 1-1",
		"XAUTOCLAIM orders g me 0 0", "XTRIM orders MAXLEN 9", "XGROUP CREATE orders h 0", "XCFGSET orders IDMP-DURATION 50",
		"XPART SCALE orders 8", "XPART CREATE other 2 BY k", "DEL doomed",
	}
	reads := []string{"XLEN orders", "XRANGE orders - +", "XREAD STREAMS orders 0", "XPENDING orders g", "XPART INFO orders"}
	for _, test := range []struct {
		mode       string
		known      bool
		held, free []string
	}{
		{"WRITE", false, writes, reads}, {"WRITE", true, writes, reads},
		{"ALL", false, slices.Concat(writes, reads), nil}, {"ALL", true, slices.Concat(writes, reads), nil},
	} {
		g, overShards := newLimitsRig(t, nil)
		g.admin.want("XPART CREATE doomed 2 BY k", "+OK")
		c, ordinary, partitioned := g.dial(), g.dial(), g.dial()
		if test.known {
			g.wantAll(c, "XLEN orders", ":0", "XLEN doomed", ":0")
		}
		ordinary.queue(overShards...)
		partitioned.queue(adds(0, 16, false)...)
		c.want("CLIENT PAUSE 100000 "+test.mode, "+OK")
		ordinary.send("EXEC")
		partitioned.send("EXEC")
		held := map[string]*client{"EXEC over shards": ordinary, "EXEC over partitions": partitioned}
		for _, line := range test.held {
			held[line] = g.dial()
			held[line].send(line)
		}
		for line, c := range held {
			c.unanswered(line, time.Second)
		}
		for _, line := range test.free {
			if got := c.do(line); got[0] == '-' {
				t.Errorf("%s during the pause: %s", line, got)
			}
		}
		g.wantAll(g.admin, "XLEN orders", ":0", "DBSIZE", ":2")
		c.want("CLIENT UNPAUSE", "+OK")
		for line, c := range held {
			if got := c.recv(); got[0] == '-' {
				t.Errorf("%s after PAUSE %s: %s", line, test.mode, got)
			}
		}
		g.wantAll(g.admin, "XLEN orders", ":18", "DBSIZE", ":4")
	}
}

// A paused write does not hold up the read before it, although that read is redirected.
func TestRedirectBeforePausedWrite(t *testing.T) { onFakeClock(t, testRedirectBeforePausedWrite) }

func testRedirectBeforePausedWrite(t *testing.T) {
	g := newPartRig(t, nil)
	admin, c := g.dial(), g.dial()
	admin.want("CLIENT PAUSE 100000 WRITE", "+OK")
	g.cl.hold(0, true)
	c.send("XLEN orders", "XADD orders * k a", "XLEN orders")
	synctest.Wait() // the pause holds the write
	g.cl.hold(0, false)
	if got := c.recv(); got != ":0" {
		t.Fatal(got)
	}
	g.admin.want("XLEN orders", ":0")
	admin.want("CLIENT UNPAUSE", "+OK")
	if id, n := c.recv(), c.recv(); id[0] != '"' || n != ":1" {
		t.Errorf("got %s and %s", id, n)
	}
}

// asUser returns a client of a user with a limit.
func (g *partRig) asUser(limit string) *client {
	g.t.Helper()
	c := g.dial()
	g.wantAll(c, "ACL SETUSER joe on nopass ~* +@all limit:"+limit, "+OK", "AUTH joe x", "+OK")
	return c
}

// A command counts once, although it is redirected and goes to all partitions.
func TestUserLimitOfCommandsOnPartitions(t *testing.T) {
	onFakeClock(t, testUserLimitOfCommandsOnPartitions)
}

func testUserLimitOfCommandsOnPartitions(t *testing.T) {
	g, _ := newLimitsRig(t, nil)
	joe := g.asUser("commands=2")
	joe.want("XTRIM orders MAXLEN 9", ":0")
	joe.ids(adds(0, 1, false))
	g.wantAll(joe, "PING", "", "PING", "", "XADD orders * k b", "-OVERLOADED") // the PINGs take any allowance that has come back
	g.admin.want("XLEN orders", ":1")
}

// A transaction over shards does nothing if its EXEC is beyond the limit.
func TestUserLimitOfCommandsOverShards(t *testing.T) {
	onFakeClock(t, testUserLimitOfCommandsOverShards)
}

func testUserLimitOfCommandsOverShards(t *testing.T) {
	g, overShards := newLimitsRig(t, nil)
	g.wantAll(g.asUser("commands=4"), "MULTI", "+OK", overShards[0], "+QUEUED", overShards[1], "+QUEUED", "XADD orders * k a", "+QUEUED",
		"EXEC", "-EXECABORT Transaction discarded because of: OVERLOADED")
	g.wantAll(g.admin, "XLEN orders", ":0", "DBSIZE", ":1")
}

// The bytes of commands and of merged replies count, also after a redirect.
func TestUserLimitOfBytesOnPartitions(t *testing.T) {
	onFakeClock(t, testUserLimitOfBytesOnPartitions)
}

func testUserLimitOfBytesOnPartitions(t *testing.T) {
	large := "XADD orders * k a pad " + strings.Repeat("x", 100_000) // 100 seconds' worth
	for _, line := range []string{large, "XRANGE orders - +", "XREAD BLOCK 0 STREAMS orders 0", "XREADGROUP GROUP g me BLOCK 0 STREAMS orders >"} {
		g, _ := newLimitsRig(t, nil)
		g.admin.ids([]string{large})
		joe := g.asUser("bytes=1000")
		if got := joe.do(line); got[0] == '-' || len(line)+len(got) < 100_000 {
			t.Errorf("%.50s: %s", line, got)
		}
		if got := joe.do("XLEN orders"); !strings.HasPrefix(got, "-OVERLOADED") {
			t.Errorf("after %.50s: %s", line, got)
		}
	}
}

func TestUserLimitOfDiskOnPartitions(t *testing.T) { onFakeClock(t, testUserLimitOfDiskOnPartitions) }

func testUserLimitOfDiskOnPartitions(t *testing.T) {
	var used atomic.Int64
	g, overShards := newLimitsRig(t, func(c *Config) { c.DiskUsed = used.Load })
	joe, full := g.asUser("disk=70"), "-"+textUserSpace
	used.Store(71)
	g.wantAll(joe, "XADD orders * k a", full, "XLEN orders", ":0", "XADD orders * k a", full, "XPART SCALE orders 8", full,
		"XPART CREATE orders 4 BY k", "+OK", "XPART CONVERT orders 4 BY k", "+OK", "XGROUP CREATE orders h 0", "+OK", "XREADGROUP GROUP g me STREAMS orders >", "nilarray")
	for _, lines := range [][]string{overShards, adds(0, 16, false)} {
		joe.wantExec("-EXECABORT Transaction discarded because of previous errors.", lines...)
	}
	g.wantAll(g.admin, "XLEN orders", ":0", "DBSIZE", ":1")
	used.Store(86)
	g.wantAll(joe, "XPART CREATE other 4 BY k", full, "XGROUP CREATE orders i 0", full, "XREADGROUP GROUP g me STREAMS orders >", full)
	joe.wantExec("[:0, :0]", "XACK orders g 1-0 1-1", "XTRIM orders MAXLEN 0")
	joe.want("DEL orders", ":1")
}
