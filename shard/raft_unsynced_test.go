package shard

import (
	"errors"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
)

// lateLog is a log whose StoreLogsSoon tells that records are on disk only when it may.
type lateLog struct {
	LogStore
	mu   sync.Mutex
	late bool     // guarded by mu, as below
	held []func() // the calls that were held back
}

func (l *lateLog) StoreLogsSoon(logs []*raft.Log, synced func()) error {
	return l.LogStore.StoreLogsSoon(logs, func() {
		l.mu.Lock()
		if l.late {
			l.held = append(l.held, synced)
			synced = func() {}
		}
		l.mu.Unlock()
		synced()
	})
}

// hold holds syncs back, or lets all go on.
func (l *lateLog) hold(on bool) {
	l.mu.Lock()
	l.late = on
	held := l.held
	if !on {
		l.held = nil
	} else {
		held = nil
	}
	l.mu.Unlock()
	for _, synced := range held {
		synced()
	}
}

// A leader whose followers have a record on disk, and which has not, neither answers the write
// nor tells the followers that it is committed. A read that has to see the write waits too.
func TestLeaderWaitsForItsDisk(t *testing.T) { onFakeClock(t, testLeaderWaitsForItsDisk) }

func testLeaderWaitsForItsDisk(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	logs := map[string]*lateLog{}
	c.wrapLog = func(id string, l LogStore) LogStore {
		logs[id] = &lateLog{LogStore: l}
		return logs[id]
	}
	c.tune = func(_ string, cfg *Config) { cfg.Timing.LogStall = time.Hour }
	c.startAll()
	n := c.leader()
	n.mustDo(t, call.Write, "APPEND", "k", "1")
	c.converge()
	before := n.shard.Probe().Applied
	logs[n.id].hold(true)
	defer logs[n.id].hold(false)
	write, written := newCall(call.Write, n.shard.lead.leads(), "APPEND", "k", "2")
	n.shard.Submit(write)
	c.eventually("Raft takes the record for committed", func() bool {
		return n.shard.supervisor.current.Load().raft.CommitIndex() > before
	})
	read, done := newCall(call.Read, n.shard.lead.leads(), "COUNT", "k")
	n.shard.Submit(read)
	select {
	case res := <-written:
		t.Fatalf("the write was answered with %q, %v", res.Reply, res.Err)
	case res := <-done:
		t.Fatalf("the read was answered with %q, %v", res.Reply, res.Err)
	case <-time.After(5 * testHeartbeat): // followers hear of the commit index meanwhile, if they are told
	}
	for id, o := range c.nodes {
		if got := o.shard.Probe().Applied; got > before {
			t.Errorf("%s has applied %d, and the leader's disk has nothing after %d", id, got, before)
		}
	}
	logs[n.id].hold(false)
	if out, err := await(t, written); err != nil {
		t.Errorf("the write: %q, %v", out, err)
	}
	if out, err := await(t, done); err != nil || out != ":2\r\n" {
		t.Errorf("the read: %q, %v", out, err)
	}
	c.converge()
}

// A leader whose disk does not finish a write gives up, as with one that does not begin.
func TestLateSyncStalls(t *testing.T) { onFakeClock(t, testLateSyncStalls) }

func testLateSyncStalls(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	logs := map[string]*lateLog{}
	c.wrapLog = func(id string, l LogStore) LogStore {
		logs[id] = &lateLog{LogStore: l}
		return logs[id]
	}
	c.startAll()
	old := c.leader()
	logs[old.id].hold(true)
	defer logs[old.id].hold(false)
	hung, done := newCall(call.Write, old.shard.lead.leads(), "APPEND", "k", "hung")
	old.shard.Submit(hung)
	if out, err := await(t, done); !errors.Is(err, call.ErrInDoubt) {
		t.Fatalf("the hung write: %q, %v", out, err)
	}
	var others []string
	for _, id := range c.ids {
		if id != old.id {
			others = append(others, id)
		}
	}
	c.leader(others...).mustDo(t, call.Write, "APPEND", "k", "2")
	logs[old.id].hold(false)
	c.converge()
}

func TestUnsynced(t *testing.T) {
	var u unsynced
	if u.bound() != math.MaxUint64 || u.since() != 0 {
		t.Errorf("nothing is under way: bound %d, since %d", u.bound(), u.since())
	}
	u.begin(5, 6, 100)
	u.begin(7, 9, 200)
	if u.bound() != 4 || u.since() != 100 {
		t.Errorf("5 to 9 are under way: bound %d, since %d", u.bound(), u.since())
	}
	u.end(9, 0) // the end of a later write comes first
	u.end(6, 0)
	if u.bound() != math.MaxUint64 {
		t.Errorf("all are on disk: bound %d", u.bound())
	}
	u.await(9)
}

// A leader whose disk is slow says that it works, so that blocked reads wait for their turn. One whose disk hangs does not.
func TestSlowDiskCountsAsWork(t *testing.T) { onFakeClock(t, testSlowDiskCountsAsWork) }

func testSlowDiskCountsAsWork(t *testing.T) {
	c := newTestCluster(t, "a")
	var log *lateLog
	c.wrapLog = func(_ string, l LogStore) LogStore {
		log = &lateLog{LogStore: l}
		return log
	}
	c.tune = func(_ string, cfg *Config) { cfg.Timing.LogStall = time.Hour }
	c.startAll()
	n := c.leader()
	for _, tc := range []struct {
		sync  time.Duration
		works bool
	}{{50 * time.Millisecond, false}, {300 * time.Millisecond, true}, {3 * time.Second, false}} {
		log.hold(true)
		write, written := newCall(call.Write, n.shard.lead.leads(), "APPEND", "k", "v")
		n.shard.Submit(write)
		time.Sleep(tc.sync)
		if n.shard.Probe().Working {
			t.Errorf("the leader works during a sync of %v, although none has ended", tc.sync)
		}
		log.hold(false)
		if _, err := await(t, written); err != nil {
			t.Fatal(err)
		}
		time.Sleep(tc.sync / 10)
		if got := n.shard.Probe().Working; got != tc.works {
			t.Errorf("after a sync of %v, Working is %v", tc.sync, got)
		}
	}
}
