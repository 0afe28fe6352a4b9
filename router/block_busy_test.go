package router

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/base/tick"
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
