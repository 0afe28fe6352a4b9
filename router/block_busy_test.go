package router

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

// callTime is how long a call to a shard of a workRig takes.
const callTime = 5 * time.Millisecond

// workRig has two shards on two nodes. The stream busy is on the shard that work holds up.
// The stream idle and the partitioned stream parts have one entry each.
type workRig struct {
	*rig
	names   *strings.Replacer
	working atomic.Bool
}

func newWorkRig(t *testing.T) *workRig {
	t.Helper()
	g := &workRig{}
	cl := newCluster(t, 2)
	cl.move(0, 1)
	g.rig = startRig(t, cl, 0, func(cfg *Config) {
		cfg.Probe = func(_ context.Context, _ string, shard uint32) (call.Probe, error) {
			leader, term := cl.hints.Get(shard)
			return call.Probe{Hosted: true, Leader: leader, Term: term, Working: shard == cl.shards[0].id && g.working.Load()}, nil
		}
	})
	g.names = strings.NewReplacer("busy", cl.key(0, 0), "idle", cl.key(1, 0))
	return g
}

// prepare creates the streams with their group, and returns a client.
func (g *workRig) prepare() *client {
	c := g.dial()
	c.want("XPART CREATE parts 6 BY job", "+OK")
	for _, stream := range []string{"busy", "idle", "parts"} {
		c.want(g.names.Replace("XGROUP CREATE "+stream+" g 0 MKSTREAM"), "+OK")
	}
	c.do(g.names.Replace("XADD idle * job ready"))
	c.do("XADD parts * job ready")
	g.cl.setFault(func(string, *call.Call) fault {
		time.Sleep(callTime)
		return fault{}
	})
	return c
}

// wantEntry requires that a read answers with an entry that prepare has added.
func (g *workRig) wantEntry(c *client, read string) {
	g.t.Helper()
	if got := c.do(g.names.Replace(read)); !strings.Contains(got, `["job", "ready"]`) {
		g.t.Errorf("the reply lacks the entry: %s", got)
	}
}

// work holds the first shard for d, as a long script does.
func (g *workRig) work(d time.Duration) {
	g.working.Store(true)
	g.cl.hold(1, true)
	time.AfterFunc(d, func() {
		g.working.Store(false)
		g.cl.hold(1, false)
	})
}

// A read over several shards makes one round of calls after another. If it has waited behind the work of one shard,
// the later rounds must still have time for the others.
func TestBlockOverShardsBehindLongWork(t *testing.T) {
	for _, read := range []string{
		"XREADGROUP GROUP g c BLOCK 400 STREAMS busy idle > >",
		"XREADGROUP GROUP g c MAXCOUNT 5 BLOCK 400 STREAMS busy idle > >",
		"XREADGROUP GROUP g c BLOCK 400 STREAMS busy parts > >",
		"XREADGROUP GROUP g c BLOCK 400 STREAMS parts busy > >",
		"XREADGROUP GROUP g c BLOCK 400 STREAMS parts >",
		"XREAD BLOCK 400 STREAMS busy idle $ 0",
		"XREAD BLOCK 400 STREAMS busy parts 0 0",
	} {
		for _, work := range []time.Duration{1700 * time.Millisecond, 3 * time.Second, 8 * time.Second} {
			runInBubble(t, fmt.Sprint(read, " ", work), func(t *testing.T) {
				g := newWorkRig(t)
				c := g.prepare()
				g.work(work)
				g.wantEntry(c, read)
			})
		}
	}
}

// The time that a read gains behind one shard's work does not let it wait long for a shard that is silent.
func TestBlockBehindLongWorkGivesUpOnSilence(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		const work = 3 * time.Second
		g := newWorkRig(t)
		c := g.prepare()
		g.work(work)
		time.AfterFunc(time.Second, func() { g.cl.hold(0, true) })
		began := time.Now()
		got := c.do(g.names.Replace("XREADGROUP GROUP g c BLOCK 400 STREAMS busy idle > >"))
		if took := time.Since(began); !strings.HasPrefix(got, "-") || took < work || took > work+2*time.Second {
			t.Errorf("the reply is %s after %v", got, took)
		}
	})
}

// A call also waits behind other work while a full queue refuses it again and again.
func TestBlockOverShardsBehindFullQueue(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		g := newWorkRig(t)
		c := g.prepare()
		g.working.Store(true)
		time.AfterFunc(3200*time.Millisecond, func() { g.working.Store(false) })
		g.cl.setFault(func(_ string, c *call.Call) fault {
			time.Sleep(callTime)
			if c.Kind == call.Write && c.Shard == g.cl.shards[0].id && g.working.Load() {
				return fault{err: call.ErrOverloaded}
			}
			return fault{}
		})
		g.wantEntry(c, "XREADGROUP GROUP g c MAXCOUNT 5 BLOCK 400 STREAMS busy idle > >")
	})
}

// A probe can be lost, so the work may end long after it was last seen.
func TestBlockOverShardsBehindUnseenWork(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		g := newWorkRig(t)
		c := g.prepare()
		time.Sleep(tick.Until(time.Second)) // probes come at each half second
		g.work(3100 * time.Millisecond)
		time.AfterFunc(2100*time.Millisecond, func() { g.working.Store(false) })
		g.wantEntry(c, "XREAD BLOCK 400 STREAMS busy idle $ 0")
	})
}

// A read that asks one shard after another ends before its time does, because a call in doubt would lose the entries of those before.
func TestBlockInTurnsKeepsItsEntries(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		const streams = 8
		g := newRig(t, 2, nil)
		c := g.dial()
		var keys []string
		for i := range streams {
			key := g.cl.key(i%2, i/2)
			c.want("XGROUP CREATE "+key+" g 0 MKSTREAM", "+OK")
			c.want("XADD "+key+" 1 job ready", `"1-0"`)
			keys = append(keys, key)
		}
		g.cl.setFault(func(_ string, c *call.Call) fault {
			if c.Kind == call.Write {
				time.Sleep(300 * time.Millisecond)
			}
			return fault{}
		})
		read := "XREADGROUP GROUP g c MAXCOUNT 100 BLOCK 100 STREAMS " + strings.Join(keys, " ") + strings.Repeat(" >", streams)
		got := c.do(read)
		g.cl.setFault(nil)
		got += c.do(read)
		if strings.Count(got, `"ready"`) != streams {
			t.Errorf("two reads lack entries: %s", got)
		}
	})
}

// A new leader may have much to apply before it can say what a read has delivered under the old one.
func TestRecallWaitsForBusySuccessor(t *testing.T) {
	for _, tc := range []struct{ first, read string }{
		{"PING", "XREADGROUP GROUP g c BLOCK 400 STREAMS busy >"},
		{"PING", "XREADGROUP GROUP g c BLOCK 400 STREAMS busy idle > >"},
		{"PING", "XREADGROUP GROUP g c MAXCOUNT 5 BLOCK 400 STREAMS busy idle > >"},
		{"PING", "XREADGROUP GROUP g c STREAMS busy >"},
		{"PING", "XREADGROUP GROUP g c STREAMS busy idle > >"},
		{"XPART CONVERT busy 2 BY job", "XREADGROUP GROUP g c BLOCK 400 STREAMS busy >"},
	} {
		for _, work := range []time.Duration{3 * time.Second, 14 * time.Second} {
			for _, done := range []bool{true, false} {
				runInBubble(t, fmt.Sprint(tc, work, done), func(t *testing.T) {
					g := newWorkRig(t)
					c := g.prepare()
					c.do(g.names.Replace("XADD busy * job held"))
					c.do(g.names.Replace(tc.first))
					c.do(g.names.Replace("XLEN busy"))
					var lost, elected atomic.Bool
					g.cl.setFault(func(_ string, c *call.Call) fault {
						time.Sleep(callTime)
						if c.Shard != g.cl.shards[0].id {
							return fault{}
						}
						if runsCommand(c, "XREADGROUP") && !lost.Swap(true) {
							return fault{err: call.ErrInDoubt, done: done}
						}
						if runsCommand(c, "_XRECALL") && !elected.Swap(true) {
							g.cl.move(0, 1)
							g.work(work)
						}
						return fault{}
					})
					if got := c.do(g.names.Replace(tc.read)); !strings.Contains(got, `["job", "held"]`) {
						t.Errorf("the reply lacks the entry: %s", got)
					}
				})
			}
		}
	}
}

// However late the verdict of a recall comes, the read ends in time, and an entry that it does not return is left for the next read.
func TestLateVerdictStrandsNothing(t *testing.T) {
	for _, stream := range []string{"busy", "idle"} { // the entry is for the read that is repeated, or for the next turn
		for verdict := 1600 * time.Millisecond; verdict < 2150*time.Millisecond; verdict += 50 * time.Millisecond {
			runInBubble(t, fmt.Sprint(stream, verdict), func(t *testing.T) {
				g := newWorkRig(t)
				c := g.prepare()
				read := g.names.Replace("XREADGROUP GROUP g c MAXCOUNT 1 BLOCK 400 STREAMS busy idle > >")
				g.wantEntry(c, read)
				c.do(g.names.Replace("XADD " + stream + " * job held"))
				began := time.Now()
				var lost atomic.Bool
				g.cl.setFault(func(_ string, c *call.Call) fault {
					switch {
					case runsCommand(c, "_XRECALL"):
						time.Sleep(verdict - time.Since(began))
					case !runsCommand(c, "XREADGROUP"):
					case !lost.Swap(true):
						return fault{err: call.ErrInDoubt}
					default:
						time.Sleep(100 * time.Millisecond)
					}
					return fault{}
				})
				got, took := c.do(read), time.Since(began)
				if strings.Contains(got, "INDOUBT") || took > 2400*time.Millisecond {
					t.Errorf("the reply is %s after %v", got, took)
				}
				if got += c.do(read); strings.Count(got, `"held"`) != 1 {
					t.Errorf("two reads return %s", got)
				}
			})
		}
	}
}

// After a split, the work of the child that has answered a recall does not let the read wait for the other one, which is silent.
func TestRecallGivesUpOnSilentChild(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		const working = 5 // and its sibling is 6
		cl := newCluster(t, 1)
		g := startRig(t, cl, 0, func(cfg *Config) {
			cfg.Probe = func(_ context.Context, _ string, shard uint32) (call.Probe, error) {
				leader, term := cl.hints.Get(shard)
				return call.Probe{Hosted: true, Leader: leader, Term: term, Working: shard == working}, nil
			}
		})
		c := g.dial()
		low, high := keysOf(0, 8191, 1)[0], keysOf(8192, kv.Slots-1, 1)[0]
		for _, key := range []string{low, high} {
			c.want("XGROUP CREATE "+key+" g 0 MKSTREAM", "+OK")
			c.want("XADD "+key+" 1 k v", `"1-0"`)
		}
		g.loseReads(1, true, func() {
			cl.hold(2, true)
			cl.split(1, 8192, working)()
		})
		began := time.Now()
		c.want("XREADGROUP GROUP g c BLOCK 400 STREAMS "+low+" "+high+" > >", "-"+textInDoubt)
		if took := time.Since(began); took > 2400*time.Millisecond {
			t.Errorf("the reply took %v", took)
		}
	})
}

// A read of a partitioned stream may wait for a busy shard until another one reports entries. It then needs time to take them.
func TestLookBehindLongWorkLeavesTimeToTake(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		g := newWorkRig(t)
		c := g.prepare()
		for i := range 24 { // so that each shard has some
			c.do(fmt.Sprint("XADD parts * job ", i))
		}
		began := time.Now()
		var looked atomic.Bool
		g.cl.setFault(func(_ string, c *call.Call) fault {
			isLook := runsCommand(c, "_XREADY")
			if isLook && !looked.Swap(true) {
				g.work(8 * time.Second)
				g.cl.hold(0, true)
				time.AfterFunc(4*time.Second, func() { g.cl.hold(0, false) })
			}
			if !looked.Load() || isLook && time.Since(began) < 150*time.Millisecond { // so that a look is sent to the held nodes
				return fault{err: call.ErrNotSent}
			}
			time.Sleep(callTime)
			return fault{}
		})
		if got := c.do("XREADGROUP GROUP g c BLOCK 50 STREAMS parts >"); !strings.Contains(got, `"job"`) {
			t.Errorf("the reply lacks entries: %s", got)
		}
	})
}

// A shard may be split between the keys of a read, after a recall has waited long behind its work. The recall then asks both children.
func TestRecallAfterLongWorkAndSplit(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		const work = 12 * time.Second
		g := newWorkRig(t)
		c := g.dial()
		low, high := keysOf(0, 4095, 1)[0], keysOf(4096, 8191, 1)[0]
		for _, key := range []string{low, high} {
			c.want("XGROUP CREATE "+key+" g 0 MKSTREAM", "+OK")
			c.want("XADD "+key+" 1 job ready", `"1-0"`)
		}
		g.loseReads(1, true, func() {
			g.cl.move(0, 1)
			g.work(work)
			time.AfterFunc(work-time.Millisecond, func() { g.cl.split(1, 4096, 5)() })
		})
		g.wantEntry(c, "XREADGROUP GROUP g c BLOCK 400 STREAMS "+low+" "+high+" > >")
	})
}
