package router

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/base/account"
)

// throttled returns a router whose large-rate is used up for days.
func throttled(t *testing.T) (*rig, *client) {
	g := newRig(t, 1, nil)
	c := g.dial()
	c.want("SET large "+strings.Repeat("x", 100<<10), "+OK")
	c.want("CONFIG SET large-rate 256kb", "+OK")
	g.r.budget.large.Add(1 << 40)
	return g, c
}

// wantThrottled checks that connections have waited for the throttle for at least d. A wait counts once it has ended.
func (g *rig) wantThrottled(d time.Duration) {
	g.t.Helper()
	synctest.Wait()
	if waited := g.r.budget.large.Waited(); waited < d {
		g.t.Errorf("connections have waited for the throttle for %v, want at least %v", waited, d)
	}
}

// Each kind of large work waits for the rate, while small commands go on. No reply is lost, although the
// commands wait for longer than their patience and the timeout of idle clients.
func TestLargeRate(t *testing.T) {
	const wait = time.Minute
	value := strings.Repeat("x", 100<<10)
	for _, tc := range []struct {
		name           string
		lines, replies []string
	}{
		{"a large command", []string{"SET k " + value}, []string{"+OK"}},
		{
			"a large transaction", []string{"MULTI", "SET k " + value[:40<<10], "SET k " + value[:40<<10], "EXEC"},
			[]string{"+OK", "+QUEUED", "+QUEUED", "[+OK, +OK]"},
		},
		{
			"a large reply", []string{"GET large", "SET k 1", "GET k", "SET k 2", "GET k"},
			[]string{fmt.Sprintf("%q", value), "+OK", `"1"`, "+OK", `"2"`},
		},
	} {
		runInBubble(t, tc.name, func(t *testing.T) {
			g, other := throttled(t)
			c := g.dial()
			c.send(tc.lines...)
			synctest.Wait()
			other.want("SET small 1", "+OK")
			time.Sleep(wait)
			g.r.settings.idle.Store(int64(wait / 2))
			for _, waiting := range g.r.clients() {
				if waiting.sock.Addr == c.nc.LocalAddr().String() {
					waiting.sweep()
				}
			}
			g.r.settings.idle.Store(0)
			other = g.dial() // the sweeper may have closed the idle one
			other.want("CONFIG SET large-rate 0", "+OK")
			for _, want := range tc.replies {
				if got := c.recv(); got != want {
					t.Errorf("got %.80s, want %.80s", got, want)
				}
			}
			g.wantThrottled(wait)
		})
	}
}

func TestDrainEndsTheWaitForTheRate(t *testing.T) { onFakeClock(t, testDrainEndsTheWaitForTheRate) }

func testDrainEndsTheWaitForTheRate(t *testing.T) {
	g, c := throttled(t)
	c.send("GET large")
	time.Sleep(time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := g.r.Drain(ctx); err != nil {
		t.Error(err)
	}
	g.wantThrottled(time.Second)
}

// A large command that waits for long is closed only while memory is scarce.
func TestTricklingCommand(t *testing.T) { onFakeClock(t, testTricklingCommand) }

func testTricklingCommand(t *testing.T) {
	g, c := throttled(t)
	c.raw([]byte("*2\r\n$3\r\nGET\r\n$2000000\r\n" + strings.Repeat("x", 100<<10)))
	c.unanswered("the command", g.r.lim.WriteStall)
	if g.r.clients()[0].large.trickles(g.r.now() + int64(time.Hour)) {
		t.Error("it would be closed although there is room")
	}
	new(account.Share).Set(g.r.budget.account, int(g.r.budget.account.Limit()*3/4))
	c.ended()
	g.wantThrottled(g.r.lim.WriteStall)
}

func TestStrangersTakeNoTurns(t *testing.T) { onFakeClock(t, testStrangersTakeNoTurns) }

func testStrangersTakeNoTurns(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.RequirePass = "secret" })
	g.r.settings.largeRate.Store(LeastLargeRate)
	g.r.budget.large.Add(1 << 40)
	c := g.dial()
	c.raw([]byte("DEL" + strings.Repeat(" a", 4000) + "\r\n"))
	if got := c.recv(); !strings.HasPrefix(got, "-") {
		t.Errorf("got %s", got)
	}
}

func TestLargeRateValues(t *testing.T) { onFakeClock(t, testLargeRateValues) }

func testLargeRateValues(t *testing.T) {
	c := newRig(t, 1, nil).dial()
	c.want("CONFIG SET large-rate 4mb", "+OK")
	const refusal = "-ERR CONFIG SET failed (possibly related to argument 'large-rate') - argument must be "
	c.want("CONFIG SET large-rate 1000", refusal+"0 or at least 262144")
	c.want("CONFIG SET large-rate fast", refusal+"a memory value")
	c.want("CONFIG GET large-rate", `["large-rate", "4194304"]`)
}
