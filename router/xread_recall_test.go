package router

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

// runsCommand reports whether a call has the command with a name, in any envelope.
func runsCommand(c *call.Call, name string) bool {
	return strings.EqualFold(string(openEnvelopes(c.Cmds[0]).argv[0]), name)
}

// loseReads lets the next n XREADGROUPs end in doubt. done says whether they have run. It calls beforeRecall, unless that is nil, before the first recall runs.
func (g *rig) loseReads(n int64, done bool, beforeRecall func()) {
	var reads atomic.Int64
	var recalled atomic.Bool
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if beforeRecall != nil && runsCommand(c, "_XRECALL") && !recalled.Swap(true) {
			beforeRecall()
		}
		if runsCommand(c, "XREADGROUP") && c.Kind != call.Wait && reads.Add(1) <= n {
			return fault{err: call.ErrInDoubt, done: done}
		}
		return fault{}
	})
}

// A worker gets each entry once and no error, whether or not the reads whose replies are lost have run.
func TestLostReplyStrandsNothing(t *testing.T) {
	for _, tc := range []struct{ name, first, streams, config, options string }{
		{"plain", "PING", "a", "", "COUNT 2"},
		{"RESP3", "HELLO 3", "{a}1 {a}2", "", "COUNT 2"},
		{"NOACK", "PING", "a", "", "COUNT 2 NOACK"},
		{"ordered", "PING", "a", " ORDERED k", "COUNT 2"},
		{"numbered database", "SELECT 1", "a b", "", "COUNT 2"},
		{"several shards", "PING", "a b c", "", "COUNT 2"},
		{"several shards in turn", "PING", "a b c", "", "MAXCOUNT 4"},
		{"partitions", "XPART CREATE a 6 BY k", "a", "", "COUNT 2"},
		{"partitions and NOACK", "XPART CREATE a 6 BY k", "a b", "", "COUNT 2 NOACK"},
	} {
		for _, block := range []string{"", " BLOCK 50"} {
			for _, done := range []bool{true, false} {
				runInBubble(t, fmt.Sprint(tc.name, block, " ", done), func(t *testing.T) {
					g := newRig(t, 3, nil)
					c := g.dial()
					c.do(tc.first)
					names, want, got := strings.Fields(tc.streams), map[string][]string{}, map[string][]string{}
					for _, name := range names {
						c.want("XGROUP CREATE "+name+" g 0 MKSTREAM"+tc.config, "+OK")
						for k := range 12 {
							want[name] = append(want[name], strings.Trim(c.do(fmt.Sprint("XADD ", name, " * k ", k)), `"`))
						}
					}
					read := "XREADGROUP GROUP g c " + tc.options + block + " STREAMS " + tc.streams + strings.Repeat(" >", len(names))
					for more := true; more; {
						g.loseReads(3, done, nil)
						batch := c.readStreams(read)
						for name, ids := range batch {
							got[name] = append(got[name], ids...)
						}
						more = len(batch) > 0
					}
					same := func(a, b []string) bool {
						return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
					}
					if !maps.EqualFunc(got, want, same) {
						t.Errorf("got %v, want %v", got, want)
					}
				})
			}
		}
	}
}

// newRecallRig has one shard, and the entries 1-1 to 4-1 and the group g in each stream.
func newRecallRig(t *testing.T, names ...string) (*rig, *client) {
	g := newRig(t, 1, nil)
	c := g.dial()
	for _, name := range names {
		c.want("XGROUP CREATE "+name+" g 0 MKSTREAM", "+OK")
		for i := 1; i <= 4; i++ {
			c.do(fmt.Sprintf("XADD %s %d-1 k %d", name, i, i))
		}
	}
	return g, c
}

func (c *client) wantIDs(name, ids string) {
	c.t.Helper()
	if got := strings.Join(c.streamsRead()[name], " "); got != ids {
		c.t.Errorf("got %q of %s, want %q", got, name, ids)
	}
}

// The reads of one consumer that are under way together each get their own entries, in the order of their connection.
func TestLostRepliesOfOneConsumer(t *testing.T) {
	const read = "XREADGROUP GROUP g c COUNT 1 STREAMS s >"
	for _, done := range []bool{true, false} {
		runInBubble(t, fmt.Sprint(done), func(t *testing.T) {
			g, c := newRecallRig(t, "s")
			for range 30 { // a connection sends several reads at once only after small replies
				c.do("XREAD STREAMS none 0")
			}
			g.cl.hold(0, true)
			g.loseReads(3, done, nil)
			c.sendWhole(read, read, read)
			g.underWay(3)
			g.cl.hold(0, false)
			for i := 1; i <= 3; i++ {
				c.wantIDs("s", fmt.Sprint(i, "-1"))
			}
		})
	}
}

// Another connection with the same name reads on while the first one asks.
func TestSharedNameKeepsLostReply(t *testing.T) { onFakeClock(t, testSharedNameKeepsLostReply) }

func testSharedNameKeepsLostReply(t *testing.T) {
	const read = "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >"
	g, c := newRecallRig(t, "s")
	other := g.dial()
	var lost, mayRecall atomic.Bool
	g.cl.setFault(func(_ string, c *call.Call) fault {
		if runsCommand(c, "_XRECALL") && !mayRecall.Load() {
			return fault{err: call.ErrNotSent}
		}
		if !lost.Swap(true) {
			return fault{err: call.ErrInDoubt, done: true}
		}
		return fault{}
	})
	c.send(read)
	eventually(t, "the first read", lost.Load)
	for _, id := range []string{"2-1", "3-1"} {
		other.send(read)
		other.wantIDs("s", id)
	}
	mayRecall.Store(true)
	c.wantIDs("s", "1-1")
}

// A lost reply is awaited for almost two seconds beyond the BLOCK time, without BLOCK for as long as a write waits, and with BLOCK 0 for ever.
func TestRecallOutwaitsElection(t *testing.T) {
	for _, tc := range []struct {
		name, first, block string
		election           time.Duration
		learns             bool
	}{
		{"short BLOCK", "PING", "BLOCK 10", 1600 * time.Millisecond, true},
		{"partitions", "XPART CONVERT s 2 BY k", "BLOCK 10", 1600 * time.Millisecond, true},
		{"no BLOCK", "PING", "", 4 * time.Second, true},
		{"BLOCK 0", "PING", "BLOCK 0", 8 * time.Second, true},
		{"too long", "PING", "BLOCK 10", 2 * time.Second, false},
		{"too long without BLOCK", "PING", "", 8 * time.Second, false},
	} {
		runInBubble(t, tc.name, func(t *testing.T) {
			g, c := newRecallRig(t, "s")
			c.do(tc.first)
			c.do("XLEN s")
			elected := time.AfterFunc(tc.election, func() { g.cl.move(0, 1) })
			defer elected.Stop()
			g.loseReads(1, true, func() { g.cl.move(0, -1) })
			read := "XREADGROUP GROUP g c COUNT 2 " + tc.block + " STREAMS s >"
			if !tc.learns {
				c.want(read, "-"+textInDoubt)
				return
			}
			c.send(read)
			c.wantIDs("s", "1-1 2-1")
		})
	}
}

// After a broken link, the leader may keep the first attempt blocked. It must not take the entry.
func TestForgottenWaitTakesNothing(t *testing.T) { onFakeClock(t, testForgottenWaitTakesNothing) }

func testForgottenWaitTakesNothing(t *testing.T) {
	g := newRig(t, 1, nil)
	c, w := g.dial(), g.dial()
	c.want("XGROUP CREATE s g 0 MKSTREAM", "+OK")
	var lost atomic.Bool
	g.cl.setFault(func(node string, c *call.Call) fault {
		if c.Kind != call.Block || lost.Swap(true) {
			return fault{}
		}
		kept := *c
		kept.Done = func(call.Result) {}
		g.cl.shard(c.Shard).serve(node, &kept)
		return fault{err: call.ErrInDoubt}
	})
	c.send("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
	g.blocked(0, 2)
	w.want("XADD s 1-1 k v", `"1-1"`)
	c.wantIDs("s", "1-1")
}

func TestRecallAfterSplit(t *testing.T) { onFakeClock(t, testRecallAfterSplit) }

func testRecallAfterSplit(t *testing.T) {
	low, high := keysOf(0, 8191, 2), keysOf(8192, kv.Slots-1, 1)
	g, c := newRecallRig(t, low[0], high[0], low[1])
	g.loseReads(1, true, func() { g.cl.split(1, 8192, 5)() })
	entry := `", [["1-1", ["k", "1"]]]]`
	c.want(fmt.Sprintf("XREADGROUP GROUP g c COUNT 1 STREAMS %s %s %s > > >", low[0], high[0], low[1]),
		`[["`+low[0]+entry+`, ["`+high[0]+entry+`, ["`+low[1]+entry+`]`)
}

func TestRecallAfterChangeOfLayout(t *testing.T) {
	for _, tc := range []struct{ first, change string }{
		{"PING", "XPART CONVERT s 2 BY k"},
		{"XPART CONVERT s 2 BY k", "XPART SCALE s 4"},
	} {
		runInBubble(t, tc.change, func(t *testing.T) {
			g, c := newRecallRig(t, "s")
			c.do(tc.first)
			c.do("XLEN s")
			var lost, changed atomic.Bool
			g.cl.setFault(func(_ string, c *call.Call) fault {
				if runsCommand(c, "_XRECALL") && !changed.Load() {
					return fault{err: call.ErrNotSent}
				}
				if runsCommand(c, "XREADGROUP") && !lost.Swap(true) {
					return fault{err: call.ErrInDoubt, done: true}
				}
				return fault{}
			})
			c.send("XREADGROUP GROUP g c COUNT 2 BLOCK 100 STREAMS s >")
			eventually(t, "the first read", lost.Load)
			g.dial().want(tc.change, "+OK")
			changed.Store(true)
			c.wantIDs("s", "1-1 2-1")
		})
	}
}

func TestAttemptIsNotForClients(t *testing.T) { onFakeClock(t, testAttemptIsNotForClients) }

func testAttemptIsNotForClients(t *testing.T) {
	const read = "XREADGROUP _ATTEMPT 0000000100000001 GROUP g c STREAMS s >"
	g, c := newRecallRig(t, "s")
	c.want(read, "-"+textSyntax)
	c.do("MULTI")
	c.do(read)
	c.do("EXEC")
	if n := g.recordsWith("_ATTEMPT"); n > 0 {
		t.Errorf("%d records have the option", n)
	}
}
