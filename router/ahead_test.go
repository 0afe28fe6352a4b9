package router

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

// handled makes a stream of one shard with a group whose consumer c has the entry 1-1.
func handled(g *rig) (key string, c *client) {
	key, c = g.cl.key(0, 0), g.dial()
	c.want("XGROUP CREATE "+key+" g 0 MKSTREAM", "+OK")
	c.want("XADD "+key+" 1-1 k v", `"1-1"`)
	c.want("XREADGROUP GROUP g c STREAMS "+key+" >", fmt.Sprintf(`[["%s", [["1-1", ["k", "v"]]]]]`, key))
	return key, c
}

func (c *client) recvAll(want ...string) {
	c.t.Helper()
	for _, want := range want {
		if got := c.recv(); got != want {
			c.t.Errorf("got %s, want %s", got, want)
		}
	}
}

// An XREADGROUP with BLOCK reaches its shard together with the XACK before it, also when the
// two are refused because the leader has moved.
func TestBlockGoesAhead(t *testing.T) { onFakeClock(t, testBlockGoesAhead) }

func testBlockGoesAhead(t *testing.T) {
	for _, moves := range []bool{false, true} {
		g := newRig(t, 1, func(c *Config) { c.Limits.Blocked = 1 })
		key, c := handled(g)
		for round := range 3 {
			next := fmt.Sprint(round+2, "-1")
			g.cl.hold(0, true)
			box := g.cl.boxes[nodeID(0)]
			box.mu.Lock()
			box.submits = nil
			box.mu.Unlock()
			c.sendWhole(fmt.Sprintf("XACK %s g %d-1", key, round+1), "XREADGROUP GROUP g c BLOCK 0 STREAMS "+key+" >")
			eventually(t, "the calls are sent", func() bool {
				box.mu.Lock()
				defer box.mu.Unlock()
				return slices.Equal(box.submits, []int{2})
			})
			if moves {
				g.cl.move(0, 1)
			}
			g.cl.hold(0, false)
			c.recvAll(":1")
			g.blocked(0, 1)
			g.cl.put(0, "XADD "+key+" "+next+" k v")
			c.recvAll(fmt.Sprintf(`[["%s", [["%s", ["k", "v"]]]]]`, key, next))
			if moves {
				g.cl.move(0, 0)
				c.want("XLEN "+key, fmt.Sprint(":", round+2))
			}
		}
	}
}

// An XACK that is refused alone is not sent again, because it would come after the XREADGROUP that
// went ahead.
func TestBlockAheadOfRefusedAck(t *testing.T) { onFakeClock(t, testBlockAheadOfRefusedAck) }

func testBlockAheadOfRefusedAck(t *testing.T) {
	g := newRig(t, 1, nil)
	key, c := handled(g)
	var refused atomic.Bool
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if c.Kind == call.Write && string(c.Cmds[0][0]) == "XACK" && !refused.Swap(true) {
			return fault{err: call.ErrOverloaded}
		}
		return fault{}
	})
	c.sendWhole("XACK "+key+" g 1-1", "XREADGROUP GROUP g c BLOCK 0 STREAMS "+key+" >")
	c.recvAll("-" + textOverloaded)
	g.blocked(0, 1)
	g.cl.put(0, "XADD "+key+" 2-1 k v")
	c.recvAll(fmt.Sprintf(`[["%s", [["2-1", ["k", "v"]]]]]`, key))
	c.want("XACK "+key+" g 1-1", ":1")
}

// A call that went ahead ends with its connection, although its turn never comes.
func TestBlockAheadOfLostClient(t *testing.T) { onFakeClock(t, testBlockAheadOfLostClient) }

func testBlockAheadOfLostClient(t *testing.T) {
	g := newRig(t, 1, func(c *Config) { c.Limits.Blocked = 1 })
	key, c := handled(g)
	g.cl.setFault(func(_ string, c *call.Call) fault { return fault{silent: c.Kind == call.Write} })
	c.sendWhole("XACK "+key+" g 1-1", "XREADGROUP GROUP g c BLOCK 0 STREAMS "+key+" >")
	g.blocked(0, 1)
	for _, o := range g.r.clients() {
		o.pipe.kill()
	}
	g.blocked(0, 0)
	eventually(t, "the connections have ended", func() bool { return len(g.r.clients()) == 0 })
	g.cl.setFault(nil)
	c = g.dial()
	c.want("XREADGROUP GROUP g c BLOCK 1 STREAMS "+key+" >", "nilarray")
}

// Only an XACK may be overtaken: its effect and that of a read of new entries are independent.
func TestBlockBehindOthers(t *testing.T) { onFakeClock(t, testBlockBehindOthers) }

func testBlockBehindOthers(t *testing.T) {
	g := newRig(t, 1, nil)
	key, c := handled(g)
	c.send("XADD "+key+" 2-1 k v", "XREADGROUP GROUP g c BLOCK 0 STREAMS "+key+" >",
		"XACK "+key+" g 1-1", "XREADGROUP GROUP g c BLOCK 0 STREAMS "+key+" 0",
		"XGROUP CREATE "+key+" h 0", "XREADGROUP GROUP h c COUNT 1 BLOCK 0 STREAMS "+key+" >")
	c.recvAll(`"2-1"`, fmt.Sprintf(`[["%s", [["2-1", ["k", "v"]]]]]`, key), ":1", fmt.Sprintf(`[["%s", [["2-1", ["k", "v"]]]]]`, key),
		"+OK", fmt.Sprintf(`[["%s", [["1-1", ["k", "v"]]]]]`, key))
}

// A call that went ahead and is divided between two shards later keeps the end of its BLOCK time.
func TestBlockAheadKeepsItsEnd(t *testing.T) { onFakeClock(t, testBlockAheadKeepsItsEnd) }

func testBlockAheadKeepsItsEnd(t *testing.T) {
	left, right := keysOf(0, 8191, 1)[0], keysOf(8192, kv.Slots-1, 1)[0]
	g := newRig(t, 1, nil)
	c := g.dial()
	for _, key := range []string{left, right} {
		c.want("XGROUP CREATE "+key+" g $ MKSTREAM", "+OK")
	}
	longest := make(chan uint64, 100)
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if c.Kind == call.Wait {
			longest <- c.BlockMS
		}
		return fault{}
	})
	const passed = 200 * time.Millisecond
	c.sendWhole("XACK "+left+" g 1-1", "XREADGROUP GROUP g me BLOCK 60000 STREAMS "+left+" "+right+" > >")
	c.recvAll(":0")
	g.blocked(0, 1)
	time.Sleep(passed)
	g.cl.split(1, 8192, 5)()
	if ms := <-longest; ms > uint64(60_000-passed.Milliseconds()) {
		t.Errorf("after %v, the call waits for another %d ms", passed, ms)
	}
}
