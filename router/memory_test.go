package router

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/base/account"
)

// small gives a router an account of 4 MiB.
func small(c *Config) { c.Account = account.New(4 << 20) }

// Clients that together hold more than the limit are closed, those with the most first. Others
// do not notice, and nothing stays in the account once all have left.
func TestMemoryLimit(t *testing.T) {
	const many = 40
	for _, tc := range []struct {
		name  string
		abuse func(c *client, i int)
	}{
		{"partial words", func(c *client, i int) {
			c.raw([]byte("*2\r\n$3\r\nGET\r\n$2000000\r\n" + strings.Repeat("x", 200<<10+i)))
		}},
		{"queues of MULTI", func(c *client, i int) {
			c.want("MULTI", "+OK")
			c.send("SET k " + strings.Repeat("x", 200<<10+i))
		}},
		{"transactions of empty words", func(c *client, i int) {
			c.want("MULTI", "+OK")
			c.raw([]byte("*10000\r\n$3\r\nDEL\r\n" + strings.Repeat("$0\r\n\r\n", 9999)))
		}},
	} {
		runInBubble(t, tc.name, func(t *testing.T) {
			g := newRig(t, 1, small)
			good := g.dial()
			good.want("SET a b", "+OK")
			for i := range many {
				tc.abuse(g.dial(), i)
				good.want("GET a", `"b"`)
			}
			eventually(t, "clients were closed", func() bool { return g.r.stats.evicted.Load() > 0 && !g.r.budget.account.Over() })
			if n := g.r.stats.evicted.Load(); n >= many {
				t.Errorf("all %d clients were closed", n)
			}
			good.want("GET a", `"b"`)
			eventually(t, "all is given back", func() bool {
				for _, c := range g.r.clients() { // the last one may be accepted only now
					c.pipe.kill()
				}
				return g.r.budget.account.Used() == 0
			})
		})
	}
}

// CLIENT NO-EVICT ON protects a client while there are others to close.
func TestNoEvict(t *testing.T) { onFakeClock(t, testNoEvict) }

func testNoEvict(t *testing.T) {
	g := newRig(t, 1, small)
	kept := g.dial()
	kept.want("CLIENT NO-EVICT ON", "+OK")
	kept.want("MULTI", "+OK")
	kept.want("SET k "+strings.Repeat("x", 900<<10), "+QUEUED")
	for range 40 {
		g.dial().raw([]byte("*2\r\n$3\r\nGET\r\n$2000000\r\n" + strings.Repeat("x", 200<<10)))
	}
	eventually(t, "clients were closed", func() bool { return g.r.stats.evicted.Load() > 0 && !g.r.budget.account.Over() })
	kept.want("DISCARD", "+OK")
}

// A pipeline of large reads whose client reads nothing costs the memory of a few replies, and
// every reply comes in the end.
func TestPipelineOfLargeReads(t *testing.T) { onFakeClock(t, testPipelineOfLargeReads) }

func testPipelineOfLargeReads(t *testing.T) {
	g := newRig(t, 2, func(c *Config) { c.Limits.OutputSoftBytes = 256 << 10 })
	w := g.dial()
	a, b := g.cl.key(0, 0), g.cl.key(1, 0)
	value := strings.Repeat("x", 100<<10)
	w.want("SET "+a+" "+value, "+OK")
	w.want("SET "+b+" "+value, "+OK")
	c := g.dial()
	const n = 400
	var lines []string
	for range n / 2 {
		lines = append(lines, "GET "+a, "GET "+b)
	}
	c.send(lines...)
	worst := 0
	for i := range n {
		if got := c.recv(); got != fmt.Sprintf("%q", value) {
			t.Fatalf("reply %d: %.100s", i, got)
		}
		for _, o := range g.r.clients() {
			o.pipe.mu.Lock()
			worst = max(worst, o.pipe.mem.outBytes)
			o.pipe.mu.Unlock()
		}
	}
	if limit := 256<<10 + 10*len(value); worst > limit {
		t.Errorf("the router held %d bytes of replies, want at most %d", worst, limit)
	}
}

func TestLongNames(t *testing.T) { onFakeClock(t, testLongNames) }

func testLongNames(t *testing.T) {
	c := newRig(t, 1, nil).dial()
	long := strings.Repeat("x", maxClientName)
	c.want("CLIENT SETNAME "+long, "+OK")
	c.want("CLIENT SETNAME "+long+"x", "-"+textLongName)
	c.want("CLIENT SETINFO LIB-NAME "+long+"x", "-"+textLongName)
	c.want("HELLO 2 SETNAME "+long+"x", "-"+textLongName)
}

// Clients that have yet to log in and send large commands are closed before they hold much
// together. One that sends little is not.
func TestStrangersHoldLittle(t *testing.T) { onFakeClock(t, testStrangersHoldLittle) }

func testStrangersHoldLittle(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.RequirePass = "secret" })
	small := g.dial()
	small.raw([]byte("*2\r\n$4\r\nAUTH\r\n"))
	half := []byte("*5\r\n" + strings.Repeat("$15000\r\n"+strings.Repeat("w", 15_000)+"\r\n", 4))
	for range 2 * preAuthTotal / len(half) {
		_, _ = g.dial().nc.Write(half) // the router may have closed it
	}
	eventually(t, "some were closed", func() bool {
		return g.r.stats.crowdedOut.Load() > 0 && g.r.budget.preAuthBytes.Load() < preAuthTotal+64<<10
	})
	small.raw([]byte("$6\r\nsecret\r\n"))
	if got := small.recv(); got != "+OK" {
		t.Errorf("a client that logs in beside them got %s", got)
	}
	g.r.Close()
	if n := g.r.budget.preAuthBytes.Load(); n != 0 {
		t.Errorf("%d bytes are left in the account", n)
	}
}
