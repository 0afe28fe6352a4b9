package shard

import (
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/raftlog/disk/faultfs"
	"millrace/shard/internal/format"
	"millrace/state"
)

// A marker waits for a flush that somebody else makes. It forces one only when the log has grown by its bound again.
func TestMarkerWaitsForFlush(t *testing.T) { onFakeClock(t, testMarkerWaitsForFlush) }

func testMarkerWaitsForFlush(t *testing.T) {
	c := newTestCluster(t, "a")
	c.tune = func(id string, cfg *Config) {
		smallLogs(100)(id, cfg)
		cfg.Timing.FlushWait = time.Hour
	}
	c.startAll()
	n := c.leader()
	flushes := func() int64 { return n.state.Metrics().Flush.Count }
	before := flushes()
	c.fill(110, 10)
	c.eventually("a snapshot has begun", n.shard.current.Load().snapping.Load)
	time.Sleep(4 * flushPoll)
	if st := n.shard.Status(); st.SnapshotIndex != 0 || flushes() != before {
		t.Fatalf("a marker at %d, after %d flushes", st.SnapshotIndex, flushes()-before)
	}
	if err := n.state.Flush(); err != nil {
		t.Fatal(err)
	}
	c.truncated("a", 50)
	if got := flushes() - before; got != 1 {
		t.Errorf("%d flushes", got)
	}
	marked := n.shard.Status().SnapshotIndex
	c.eventually("the next marker", func() bool {
		c.fill(1, 10)
		return n.shard.Status().SnapshotIndex > marked
	})
}

// While no flush succeeds, a replica takes writes, drops the records that its marker covers, and can be closed.
//
// The clock is real, because Pebble repeats a failed flush without a pause, which stops the fake one.
func TestFlushOnFullDisk(t *testing.T) {
	t.Parallel()
	fs := faultfs.New(vfs.NewMem())
	var scarce atomic.Bool
	c := newTestCluster(t, "a")
	c.fsOf = func(string) vfs.FS { return fs }
	c.tune = func(id string, cfg *Config) {
		smallLogs(60)(id, cfg)
		cfg.Scarce = scarce.Load
	}
	c.hurry()
	c.startAll()
	n := c.leader()
	c.fill(60, 10)
	c.truncated("a", 10)
	marked := n.shard.Status().SnapshotIndex
	if _, err := fs.Add(faultfs.Rule{Effect: "full", Under: "state", Files: []string{"sst"}, Ops: []string{"create"}}); err != nil {
		t.Fatal(err)
	}
	defer n.state.Flush() // otherwise a last failure may come while the database closes
	defer fs.Clear()
	flushable := n.shard.Applied() // a second snapshot may be under way, with a flush that has its file already
	c.fill(80, 10)
	scarce.Store(true)
	c.truncated("a", marked)
	if got := n.shard.Status().SnapshotIndex; got > flushable {
		t.Errorf("the marker has moved from %d to %d, although no flush can have more than %d", marked, got, flushable)
	}
	if err := n.shard.Close(); err != nil {
		t.Error(err)
	}
}

// crash restarts a node on what its disk has synced.
func (c *testCluster) crash(id string) {
	n := c.nodes[id]
	left := n.fs.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	c.stop(id)
	n.fs = c.diagnosed(left)
	c.start(id)
}

// A replica that has lost applied records refuses stale reads until it has them again, although the end of its log
// is never committed. After a graceful stop it needs no majority for them.
func TestStaleReadsAfterCrash(t *testing.T) { onFakeClock(t, testStaleReadsAfterCrash) }

func testStaleReadsAfterCrash(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.fsOf = func(string) vfs.FS { return vfs.NewCrashableMem() }
	c.startAll()
	count := 0
	c.count(&count, 5)
	c.converge()
	for _, n := range c.nodes {
		if err := n.state.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	c.count(&count, 5)
	n, _, _ := c.writeAlone("never committed")
	want := n.mustDo(t, call.ReadStale, "COUNT", "k")
	c.crash(n.id)
	if got, err := n.do(t, call.ReadStale, "COUNT", "k"); !errors.Is(err, call.ErrNoShard) {
		t.Fatalf("before the crash %q, and then %q, %v", want, got, err)
	}
	c.leader(c.others(n.id)...)
	c.net.isolate(n.id, c.ids, false, true)
	c.eventually("a stale read", func() bool {
		got, err := n.do(t, call.ReadStale, "COUNT", "k")
		if err == nil && got != want {
			t.Fatalf("before the crash %q, and then %q", want, got)
		}
		return err == nil
	})
	for whole := false; !whole; { // an election may add a record before the stop
		c.net.isolate(n.id, c.ids, false, true)
		c.converge()
		c.net.isolate(n.id, c.ids, true, true)
		c.stop(n.id)
		p := c.start(n.id).Probe()
		if whole = p.Applied == p.LastIndex; p.Applied+4 < p.LastIndex {
			t.Fatalf("a stop has lost records: %+v", p)
		}
	}
	if got := n.mustDo(t, call.ReadStale, "COUNT", "k"); got != want {
		t.Errorf("before the stop %q, and then %q", want, got)
	}
}

// TestReached ends the wait of stale reads at the end of the old log, or at a record that has replaced it.
func TestReached(t *testing.T) {
	for at, want := range map[format.Position]bool{{Index: 99, Term: 3}: false, {Index: 100, Term: 3}: true, {Index: 92, Term: 4}: true} {
		sh := &shared{epochs: new(epochs)}
		sh.replayTo.Store(&format.Position{Index: 100, Term: 3})
		if sh.reached(at); (sh.replayTo.Load() == nil) != want {
			t.Errorf("%+v: want %v", at, want)
		}
	}
}

// A shard is split between two flushes. After a power cut at any sync, its log has ended only if the state belongs
// to the heirs, and the replay brings back every acknowledged write.
func TestCrashSplit(t *testing.T) { onFakeClock(t, testCrashSplit) }

func testCrashSplit(t *testing.T) {
	var acked atomic.Int64
	cr := newCrasher(t, 15, 1000, func() func(*clone) error {
		must := acked.Load()
		return func(cl *clone) error { return cl.splitWhole(must) }
	})
	f := newFamily(t, "a")
	f.parent.fsOf = func(string) vfs.FS { return cr.fs }
	f.parent.startAll()
	n := f.parent.leader()
	cr.active.Store(true)
	for i := range 6 {
		n.mustDo(t, call.Write, "INCR", "n")
		acked.Add(1)
		if i == 2 {
			if err := n.state.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	f.split()
	f.parent.eventually("the end", func() bool { return n.shard.Ended() != nil })
	if points := cr.finish(); points < 20 {
		t.Fatalf("%d points", points)
	}
}

// splitWhole checks a replica whose shard may have been split: the counter n is at least must.
func (cl *clone) splitWhole(must int64) error {
	m := streamMachine{state.New(0, kv.Slots-1)}
	cl.applier.cfg.Machine = m
	if err := errors.Join(cl.snapshots.recover(cl.store), cl.replay()); err != nil {
		return err
	}
	ended, err := HasEnded(cl.store)
	owner, err2 := OwnerOf(cl.state.DB, testCut)
	if err := errors.Join(err, err2); err != nil || ended != (owner == testShard+2) {
		return errors.Join(fmt.Errorf("ended: %v, and the right half is of shard %d", ended, owner), err)
	}
	replies, _, err := m.Read(pebblekv.Reader{R: cl.state.DB}, 0, [][][]byte{words("GET", "n")})
	if err != nil {
		return err
	}
	if got, _ := strconv.ParseInt(string(replies[0].Str), 10, 64); got < must {
		return fmt.Errorf("the counter is %d, and %d was acknowledged", got, must)
	}
	return nil
}
