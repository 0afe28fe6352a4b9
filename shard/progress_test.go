package shard

import (
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
)

// holding returns a running cluster, and for each node the function that ends its HOLD commands.
func holding(t *testing.T, ids ...string) (*testCluster, map[string]func()) {
	c := newTestCluster(t, ids...)
	release := make(map[string]func())
	c.tune = func(id string, cfg *Config) {
		hold := make(chan struct{})
		cfg.Machine.(*listMachine).hold, release[id] = hold, sync.OnceFunc(func() { close(hold) })
		t.Cleanup(release[id])
	}
	c.startAll()
	return c, release
}

func (n *testNode) submit(kind call.Kind, timeoutMS uint32, argv ...string) <-chan call.Result {
	c, done := newCall(kind, n.shard.lead.leads(), argv...)
	c.TimeoutMS = timeoutMS
	n.shard.Submit(c)
	return done
}

// Calls wait behind a record that runs for longer than their timeouts.
func TestCallsOutwaitLongRecord(t *testing.T) { onFakeClock(t, testCallsOutwaitLongRecord) }

func testCallsOutwaitLongRecord(t *testing.T) {
	c, release := holding(t, "a")
	n := c.leader()
	answers := []<-chan call.Result{n.submit(call.Write, 10_000, "HOLD")}
	c.eventually("the record runs", func() bool { return n.shard.Probe().Working })
	const timeoutMS = 500
	answers = append(answers,
		n.submit(call.Write, timeoutMS, "APPEND", "k", "v"), n.submit(call.Read, timeoutMS, "LEN", "k"), n.submit(call.Block, timeoutMS, "TAKE", "k"))
	c.eventually("their time is over", func() bool { return n.shard.progress.running() > timeoutMS*time.Millisecond+3*expiryTick })
	release["a"]()
	for i, a := range answers {
		if _, err := await(t, a); err != nil {
			t.Errorf("call %d: %v", i+1, err)
		}
	}
}

// A follower that runs a long record goes on storing records, but hands too few of them to its applier to block Raft.
func TestFollowerInLongRecord(t *testing.T) { onFakeClock(t, testFollowerInLongRecord) }

func testFollowerInLongRecord(t *testing.T) {
	c, release := holding(t, "a", "b", "c")
	l := c.leader()
	others := c.others(l.id)
	release[l.id]()
	release[others[0]]()
	slow := c.nodes[others[1]].shard
	l.mustDo(t, call.Write, "HOLD")
	c.eventually("the follower runs the record", func() bool { return slow.Probe().Working })
	for range 5 * maxUnapplied {
		l.mustDo(t, call.Write, "INCR", "k")
	}
	c.eventually("the follower has the log", func() bool { return slow.Probe().LastIndex == l.shard.Probe().LastIndex })
	if st := slow.Status(); st.Commit > st.Applied+maxUnapplied+2*maxAppendEntries {
		t.Errorf("%d records wait for the applier", st.Commit-st.Applied)
	}
	release[others[1]]()
	c.converge()
}

// A leader whose record does not end leaves the shard to the others, and comes back if it does end.
func TestHungRecord(t *testing.T) { onFakeClock(t, testHungRecord) }

func testHungRecord(t *testing.T) {
	c, release := holding(t, "a", "b", "c")
	l := c.leader()
	others := c.others(l.id)
	release[others[0]]()
	release[others[1]]()
	hung := l.submit(call.Write, 10_000, "HOLD")
	time.Sleep(l.shard.cfg.Timing.hung)
	if _, err := await(t, hung); !errors.Is(err, call.ErrInDoubt) {
		t.Fatalf("the hung write: %v", err)
	}
	if p := l.shard.Probe(); p.Working || p.Term != 0 {
		t.Errorf("the hung replica says %+v", p)
	}
	c.leader(others...).mustDo(t, call.Write, "INCR", "k")
	release[l.id]()
	c.converge()
}

// Overdue leases wait after a long record, because their confirmations have waited behind it. They do not wait for ever.
func TestLeasesOutwaitLongRecord(t *testing.T) {
	watch := stopwatch{start: time.Now().Add(-time.Hour)}
	cfg := &Config{Timing: Timing{}.withDefaults()}
	d := &due{shared: &shared{cfg: cfg, watch: watch, progress: &progressClock{watch: watch, hung: cfg.Timing.hung}}}
	if d.holdsLeases(true) {
		t.Error("leases wait without a reason")
	}
	d.progress.beganNS.Store(watch.now() - int64(longRecord))
	d.progress.end()
	if d.held = d.holdsLeases(true); !d.held {
		t.Error("leases end right after a long record")
	}
	if d.heldNS -= int64(cfg.Timing.hung); d.holdsLeases(true) {
		t.Error("long records hold leases for ever")
	}
}

// slowDisk calls during within each Get.
type slowDisk struct {
	pebble.Reader
	during func()
}

func (d slowDisk) Get([]byte) ([]byte, io.Closer, error) {
	d.during()
	return nil, nil, pebble.ErrNotFound
}

// A long record is progress, except while one of its reads hangs.
func TestHangingReadIsNoProgress(t *testing.T) {
	p := &progressClock{watch: stopwatch{start: time.Now()}, hung: time.Hour}
	worksAfter := func(d time.Duration) bool {
		p.works()
		p.watch.start = p.watch.start.Add(-d)
		return p.works()
	}
	p.begin()
	disk := slowDisk{during: func() {
		if worksAfter(5*time.Second) || p.idle() < 5*time.Second {
			t.Error("a read that hangs counts as progress")
		}
	}}
	if _, _, err := (watchedBatch{pebblekv.Batch{R: disk}, &p.reads}).Get(nil); err != nil {
		t.Fatal(err)
	}
	if !worksAfter(time.Minute) || p.idle() != 0 {
		t.Error("a record that reads nothing does not count as progress")
	}
}

// Only a leader with a queue and a good pace counts as working between two records.
func TestQueueClock(t *testing.T) {
	for _, c := range []struct {
		name          string
		apart, later  time.Duration // between two records, and from the second to the probe
		leftOver, cut bool
		want          bool
	}{
		{"a bulk load", 10 * time.Millisecond, 5 * time.Millisecond, true, false, true},
		{"a bulk load between continents", 200 * time.Millisecond, 190 * time.Millisecond, true, false, true},
		{"expensive scripts", 150 * time.Millisecond, 100 * time.Millisecond, false, true, true},
		{"no queue", 10 * time.Millisecond, 0, false, false, false},
		{"a slow link, or the end of a stall", 900 * time.Millisecond, 0, true, false, false},
		{"the beginning of a stall", 10 * time.Millisecond, 400 * time.Millisecond, true, false, false},
	} {
		var q queueClock
		q.proposed(int64(time.Hour), false)
		q.cut = c.cut
		q.proposed(int64(time.Hour+c.apart), c.leftOver)
		if got := q.drains(int64(time.Hour + c.apart + c.later)); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// A leader with more writes than fit into a record says so in its probes, and stops when they are done.
func TestQueueIsWork(t *testing.T) { onFakeClock(t, testQueueIsWork) }

func testQueueIsWork(t *testing.T) {
	c := newTestCluster(t, "a")
	c.tune = func(_ string, cfg *Config) { cfg.Limits.RecordBytes = 1 << 10 }
	c.startAll()
	n := c.leader()
	c.eventually("a queue is worked off", func() bool {
		var answers []<-chan call.Result
		for range 50 {
			answers = append(answers, n.submit(call.Write, 10_000, "APPEND", "k", strings.Repeat("x", 400)))
		}
		for _, a := range answers {
			if _, err := await(t, a); err != nil {
				t.Fatal(err)
			}
		}
		return n.shard.progress.running() == 0 && n.shard.Probe().Working
	})
	c.eventually("the leader rests", func() bool { return !n.shard.Probe().Working })
}
