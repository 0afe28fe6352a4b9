package router

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/account"
)

// throttled returns a router whose large-rate is used up for days.
func throttled(t *testing.T, change func(*Config)) (*rig, *client) {
	g := newRig(t, 1, change)
	c := g.dial()
	c.want("SET large "+strings.Repeat("x", 100<<10), "+OK")
	c.want("CONFIG SET large-rate 256kb", "+OK")
	g.r.budget.large.Add(1 << 40)
	return g, c
}

func awaitThrottle(t *testing.T) {
	t.Helper()
	buf := make([]byte, 1<<20)
	eventually(t, "a connection waits for the throttle", func() bool {
		return strings.Contains(string(buf[:runtime.Stack(buf, true)]), "(*Throttle).Pass")
	})
}

// Each kind of large work waits for the rate, while small commands go on. No reply is lost, although the
// commands wait for longer than their patience and the timeout of idle clients.
func TestLargeRate(t *testing.T) {
	const short = 300 * time.Millisecond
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
		t.Run(tc.name, func(t *testing.T) {
			g, other := throttled(t, func(c *Config) { c.Limits.Patience = short })
			c := g.dial()
			c.send(tc.lines...)
			awaitThrottle(t)
			other.want("SET small 1", "+OK")
			time.Sleep(short)
			g.r.settings.idle.Store(int64(short))
			for _, waiting := range g.r.clients() {
				if waiting.sock.addr == c.nc.LocalAddr().String() {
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
		})
	}
}

func TestDrainEndsTheWaitForTheRate(t *testing.T) {
	g, c := throttled(t, nil)
	c.send("GET large")
	awaitThrottle(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := g.r.Drain(ctx); err != nil {
		t.Error(err)
	}
}

// A large command that waits for long is closed only while memory is scarce.
func TestTricklingCommand(t *testing.T) {
	g, c := throttled(t, func(c *Config) { c.Limits.WriteStall = 200 * time.Millisecond })
	c.raw([]byte("*2\r\n$3\r\nGET\r\n$2000000\r\n" + strings.Repeat("x", 100<<10)))
	awaitThrottle(t)
	if g.r.clients()[0].large.trickles(g.r.now() + int64(time.Hour)) {
		t.Error("it would be closed although there is room")
	}
	new(account.Share).Set(g.r.budget.account, int(g.r.budget.account.Limit()*3/4))
	c.ended()
}

func TestStrangersTakeNoTurns(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.RequirePass = "secret" })
	g.r.settings.largeRate.Store(LeastLargeRate)
	g.r.budget.large.Add(1 << 40)
	c := g.dial()
	c.raw([]byte("DEL" + strings.Repeat(" a", 4000) + "\r\n"))
	if got := c.recv(); !strings.HasPrefix(got, "-") {
		t.Errorf("got %s", got)
	}
}

func TestLargeRateValues(t *testing.T) {
	c := newRig(t, 1, nil).dial()
	c.want("CONFIG SET large-rate 4mb", "+OK")
	const refusal = "-ERR CONFIG SET failed (possibly related to argument 'large-rate') - argument must be "
	c.want("CONFIG SET large-rate 1000", refusal+"0 or at least 262144")
	c.want("CONFIG SET large-rate fast", refusal+"a memory value")
	c.want("CONFIG GET large-rate", `["large-rate", "4194304"]`)
}
