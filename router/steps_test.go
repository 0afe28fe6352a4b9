package router

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/protocol/call"
)

// A command with many IDs is done in steps, and its reply is that of the whole. One that is
// malformed changes nothing, and an EXEC stays whole.
func TestManyIDs(t *testing.T) { onFakeClock(t, testManyIDs) }

func testManyIDs(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.Limits.StepIDs = 2 })
	c := g.dial()
	c.want("XGROUP CREATE s g 0 MKSTREAM", "+OK")
	for _, id := range []string{"1-1", "2-1", "3-1", "4-1", "5-1"} {
		c.want("XADD s "+id+" f v", `"`+id+`"`)
	}
	c.do("XREADGROUP GROUP g c STREAMS s >")
	for _, tc := range []struct {
		line, want string
		steps      int
	}{
		{"XCLAIM s g d 0 1-1 2-1 3-1 4-1 5-1 JUSTID", `["1-1", "2-1", "3-1", "4-1", "5-1"]`, 3},
		{"XACK s g 1-1 2-1 3-1 x", "-ERR Invalid stream ID specified as stream command argument", 1},
		{"XACK s g 1-1 1-1 2-1", ":2", 2},
		{"XNACK s g FAIL IDS 3 3-1 4-1 5-1", ":3", 2},
		{"XDELEX s DELREF IDS 4 1-1 2-1 3-1 9-1", "[:1, :1, :1, :-1]", 2},
		{"XDELEX s DELREF IDS 3 4-1 5-1", "-ERR The `numids` parameter must match the number of arguments", 1},
		{"XACKDEL s g IDS 3 3-1 4-1 9-1", "[:-1, :1, :-1]", 2},
		{"XDEL s 4-1 5-1 6-1", ":1", 2},
	} {
		before := len(g.cl.applied(0))
		c.want(tc.line, tc.want)
		if got := len(g.cl.applied(0)) - before; got != tc.steps {
			t.Errorf("%s: %d steps, want %d", tc.line, got, tc.steps)
		}
	}
	c.want("MULTI", "+OK")
	c.want("XACK s g 1-1 2-1 3-1", "+QUEUED")
	c.want("EXEC", "[:0]")
	if all := g.cl.applied(0); !strings.HasSuffix(all[len(all)-1], "1-1 2-1 3-1") {
		t.Errorf("the EXEC was split: %s", all[len(all)-1])
	}
}

// An XTRIM that stops at the bound of one step goes on, and answers the sum.
func TestTrimToItsEnd(t *testing.T) { onFakeClock(t, testTrimToItsEnd) }

func testTrimToItsEnd(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("XGROUP CREATE s g 0 MKSTREAM", "+OK")
	const entries = 12_000
	lines := make([]string, entries)
	for i := range lines {
		lines[i] = "XADD s * f v"
	}
	c.send(lines...)
	for range lines {
		c.recv()
	}
	for range 3 {
		c.do("XREADGROUP GROUP g c COUNT 4000 STREAMS s >")
	}
	before := len(g.cl.applied(0))
	c.want("XTRIM s MAXLEN 10 DELREF", ":11990")
	if got := len(g.cl.applied(0)) - before; got < 2 {
		t.Errorf("%d steps, so that the test shows nothing", got)
	}
	c.want("XLEN s", ":10")
}

// If a step fails after others were done, the reply must not say that nothing was done.
func TestStepFails(t *testing.T) { onFakeClock(t, testStepFails) }

func testStepFails(t *testing.T) {
	for _, tc := range []struct {
		failing int32
		want    string
	}{{1, "-" + textCallTooLarge}, {2, "-" + textInDoubt}} {
		g := newRig(t, 1, func(c *Config) { c.Limits.StepIDs = 2 })
		c := g.dial()
		c.want("XADD s 1-1 f v", `"1-1"`)
		var steps atomic.Int32
		g.cl.setFault(func(_ string, c *call.Call) fault {
			if c.Kind == call.Write && steps.Add(1) == tc.failing {
				return fault{err: call.ErrTooLarge}
			}
			return fault{}
		})
		c.want("XDEL s 1-1 2-1 3-1", tc.want)
	}
}

// fillSorted gives the sorted set z the members 0 to n-1, each with itself as its score.
func fillSorted(c *client, n int) {
	c.do("DEL z")
	for from := 0; from < n; from += 1000 {
		var line strings.Builder
		for i := from; i < from+1000; i++ {
			fmt.Fprintf(&line, " %d %[1]d", i)
		}
		c.want("ZADD z"+line.String(), ":1000")
	}
}

func TestRemoveRangeInSteps(t *testing.T) { onFakeClock(t, testRemoveRangeInSteps) }

func testRemoveRangeInSteps(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	for _, tc := range []struct {
		members      int
		line         string
		steps        int
		want, remain string
	}{
		{51_000, "ZREMRANGEBYSCORE z (0 50000", 5, ":50000", `["0", "50001"]`},
		{11_000, "ZREMRANGEBYRANK z 1 10000", 1, ":10000", `["0", "10001"]`},
		{21_000, "ZREMRANGEBYRANK z 1 20500", 3, ":20500", `["0", "20501"]`},
		{11_000, "ZREMRANGEBYRANK z -99999 -3", 2, ":10998", `["10998", "10999"]`},
		{11_000, "ZREMRANGEBYRANK z -10999 -2", 2, ":10998", `["0", "10999"]`},
		{11_000, "ZREMRANGEBYRANK z 2 99999", 2, ":10998", `["0", "1"]`},
		{11_000, "ZREMRANGEBYSCORE z -inf +inf", 1, ":11000", "[]"},
	} {
		fillSorted(c, tc.members)
		before := len(g.cl.applied(0))
		c.send(tc.line, "ZRANGE z 0 1")
		if got, remain, steps := c.recv(), c.recv(), len(g.cl.applied(0))-before; got != tc.want || remain != tc.remain || steps != tc.steps {
			t.Errorf("%s: %s in %d steps, and %s remain", tc.line, got, steps, remain)
		}
	}
	fillSorted(c, 11_000)
	c.want("MULTI", "+OK")
	c.want("ZREMRANGEBYSCORE z 1 +inf", "+QUEUED")
	c.want("EXEC", "[:10999]") // at once, within its budget
	c.want("ZCARD z", ":1")
}

// A replica of release 0.1 would halt at a step.
func TestRemoveRangeBelowItsLevel(t *testing.T) { onFakeClock(t, testRemoveRangeBelowItsLevel) }

func testRemoveRangeBelowItsLevel(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return 2 } })
	c := g.dial()
	c.want("ZADD z 1 a 2 b", ":2")
	c.want("ZREMRANGEBYSCORE z 1 1", ":1")
	if all := g.cl.applied(0); !strings.Contains(all[len(all)-1], "ZREMRANGEBYSCORE") {
		t.Errorf("the shard got %s", all[len(all)-1])
	}
}
