package router

import (
	"testing"
	"time"

	"millrace/internal/protocol/call"
)

// A command that has waited for a leader in vain begins an outage of its shard alone, and the first answer ends it.
func TestOutageBeginsAndEnds(t *testing.T) { onFakeClock(t, testOutageBeginsAndEnds) }

func testOutageBeginsAndEnds(t *testing.T) {
	g := newRig(t, 2, nil)
	c, key := g.dial(), g.cl.key(0, 0)
	outages := func() map[uint32]bool {
		return map[uint32]bool{1: g.r.calls.HasOutage(1), 2: g.r.calls.HasOutage(2)}
	}
	g.cl.setFault(func(string, *call.Call) fault { return fault{err: call.ErrNotSent} })
	c.want("XLEN "+key, "-"+textNoLeader)
	if got := outages(); !got[1] || got[2] {
		t.Errorf("outages without a leader of shard 1: %v", got)
	}
	g.cl.setFault(nil)
	c.want("XLEN "+key, ":0")
	if got := outages(); got[1] {
		t.Errorf("outages after an answer: %v", got)
	}
}

// During an outage, commands are refused long before their patience ends.
func TestOutageRefusesSoon(t *testing.T) { onFakeClock(t, testOutageRefusesSoon) }

func testOutageRefusesSoon(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.Limits.Patience = time.Hour })
	c := g.dial()
	// anHourAgo runs a write that arrived an hour ago, so that its first refusal ends it.
	anHourAgo := func() {
		o := newConn(g.r, &deaf{closed: make(chan struct{})}, 0, true)
		defer o.pipe.kill()
		q := o.begin(nil, nil)
		q.start -= int64(time.Hour)
		o.single(q, 1, call.Write, argvOf("SET k v"))
		eventually(t, "the write ends", func() bool {
			o.pipe.mu.Lock()
			defer o.pipe.mu.Unlock()
			o.pipe.calls.Flush()
			return q.done
		})
	}
	c.want("XLEN s", ":0")
	g.cl.setFault(func(string, *call.Call) fault { return fault{err: call.ErrOverloaded} })
	if anHourAgo(); g.r.calls.HasOutage(1) {
		t.Error("a shard with a busy leader has an outage")
	}
	g.cl.setFault(nil)
	g.cl.move(0, -1)
	anHourAgo()
	for _, command := range []string{"XADD s 1-1 a b", "XLEN s", "DBSIZE", "SCAN 0"} {
		c.want(command, "-"+textNoLeader)
	}
	g.cl.move(0, 2)
	eventually(t, "the new leader is found", func() bool { return c.do("XLEN s") == ":0" })
}

// Commands that run alone, such as SCAN, begin an outage too. One that has waited behind a refusal of a busy leader does not.
func TestOutageNeedsSilence(t *testing.T) { onFakeClock(t, testOutageNeedsSilence) }

func testOutageNeedsSilence(t *testing.T) {
	g := newRig(t, 1, nil)
	c := g.dial()
	g.cl.setFault(func(string, *call.Call) fault { return fault{err: call.ErrOverloaded} })
	c.send("XADD s 1-1 a b", "XLEN s")
	if a, b := c.recv(), c.recv(); g.r.calls.HasOutage(1) {
		t.Errorf("an outage after %s and %s", a, b)
	}
	g.cl.setFault(func(string, *call.Call) fault { return fault{err: call.ErrNotSent} })
	if c.want("SCAN 0", "-"+textNoLeader); !g.r.calls.HasOutage(1) {
		t.Error("no outage after a SCAN without a leader")
	}
}
