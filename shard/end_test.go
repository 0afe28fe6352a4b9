package shard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/shard/internal/format"
	"millrace/state"
)

const testCut = 8192 // the slot at which these tests split a shard

// family is a shard that is split, and its two heirs, on the same disks.
type family struct {
	t      *testing.T
	parent *testCluster
	heirs  [2]*testCluster
}

func newFamily(t *testing.T, ids ...string) *family {
	f := &family{t: t, parent: newStreamCluster(t, ids...)}
	for i, first := range []uint16{0, testCut} {
		last := uint16(testCut - 1)
		if i == 1 {
			last = kv.Slots - 1
		}
		f.heirs[i] = f.newHeir(testShard+1+uint32(i), first, last)
	}
	return f
}

func (f *family) newHeir(id uint32, first, last uint16) *testCluster {
	h := newTestCluster(f.t, f.parent.ids...)
	h.tune = func(node string, cfg *Config) {
		f.parent.tune(node, cfg)
		cfg.ID, cfg.FirstSlot, cfg.LastSlot, cfg.Born = id, first, last, true
		cfg.Machine = streamMachine{state.New(first, last)}
		cfg.Log = f.parent.nodes[node].log.Store(id)
	}
	f.t.Cleanup(func() { // before the parent's, which closes the disks
		for _, node := range h.ids {
			f.release(h, node)
		}
	})
	return h
}

// open opens the replica of an heir on a node whose replica of the parent has ended.
func (f *family) open(h *testCluster, node string) {
	f.t.Helper()
	n := f.parent.nodes[node]
	h.nodes[node] = &testNode{id: node, fs: n.fs, log: n.log, state: n.state}
	h.start(node)
}

// release closes an heir's replica, and leaves the disk open.
func (f *family) release(h *testCluster, node string) {
	n := h.nodes[node]
	if n == nil || n.shard == nil {
		return
	}
	h.net.register(node, nil)
	if err := n.shard.Close(); err != nil {
		f.t.Error(err)
	}
	n.shard, n.log, n.state = nil, nil, nil
}

// split ends the parent's log.
func (f *family) split(among ...string) {
	f.t.Helper()
	f.parent.eventually("the split", func() bool {
		l := f.parent.leader(among...)
		err := l.shard.Split(background(f.t), testCut, testShard+1, 0)
		if err != nil {
			f.t.Logf("split: %v", err)
		}
		return err == nil
	})
}

// succeed opens the heirs on the nodes, once the parent has ended there.
func (f *family) succeed(nodes ...string) {
	f.t.Helper()
	for _, node := range nodes {
		f.parent.eventually("the end on "+node, func() bool { return f.parent.nodes[node].shard.Ended() != nil })
		for _, h := range f.heirs {
			f.open(h, node)
		}
	}
}

// check verifies the states of the heirs on all nodes.
func (f *family) check() {
	f.t.Helper()
	for _, h := range f.heirs {
		h.converge()
		for _, n := range h.nodes {
			cfg := n.shard.cfg
			if err := state.Check(pebblekv.Reader{R: n.state.DB}, cfg.FirstSlot, cfg.LastSlot); err != nil {
				f.t.Errorf("shard %d on %s: %v", cfg.ID, n.id, err)
			}
		}
	}
}

// of returns the cluster that has the key after the split.
func (f *family) of(key string) *testCluster {
	if kv.Slot([]byte(key)) < testCut {
		return f.heirs[0]
	}
	return f.heirs[1]
}

// tally counts INCRs by key, and their outcomes.
type tally struct {
	keys        []string
	acked, sent []atomic.Int64 // of INCR by key; those that are certainly not done are not in sent
	moved       atomic.Int64   // refused with call.ErrMoved
	wg          sync.WaitGroup
	stop        atomic.Bool
}

func newTally(keys int) *tally {
	w := &tally{acked: make([]atomic.Int64, keys), sent: make([]atomic.Int64, keys)}
	for i := range keys {
		w.keys = append(w.keys, fmt.Sprintf("counter:%d", i))
	}
	return w
}

// replicas returns the running replicas.
func (c *testCluster) replicas() (list []*Shard) {
	for _, n := range c.nodes {
		list = append(list, n.shard)
	}
	return list
}

// leading returns the replica that leads, or nil.
func leading(replicas []*Shard) *Shard {
	for _, s := range replicas {
		if s.leads() != 0 {
			return s
		}
	}
	return nil
}

// load has a client increment each key, several at a time, until the shard refuses them for good.
func (w *tally) load(c *testCluster) {
	replicas := c.replicas()
	for i := range w.keys {
		w.wg.Go(func() {
			for !w.stop.Load() {
				var batch []<-chan call.Result
				for range 4 {
					s := leading(replicas)
					if s == nil {
						time.Sleep(netTrip) // see backOff
						continue
					}
					q, done := newCall(call.Write, s.leads(), "INCR", w.keys[i])
					w.sent[i].Add(1)
					s.Submit(q)
					batch = append(batch, done)
				}
				for _, done := range batch {
					r := <-done
					switch {
					case r.Err == nil:
						w.acked[i].Add(1)
					case errors.Is(r.Err, call.ErrMoved):
						w.moved.Add(1)
						w.sent[i].Add(-1)
						w.stop.Store(true)
					case call.NotDone(r.Err):
						w.sent[i].Add(-1)
					}
					backOff(r.Err)
				}
			}
		})
	}
}

// check compares the counters of the heirs with the outcomes that clients have seen.
func (w *tally) check(f *family) {
	f.t.Helper()
	w.wg.Wait()
	for i, key := range w.keys {
		reply := f.of(key).read("GET", key)
		v, _, err := resp.ParseValue([]byte(reply))
		if err != nil {
			f.t.Fatal(err)
		}
		var got int64
		_, _ = fmt.Sscan(string(v.Str), &got)
		if got < w.acked[i].Load() || got > w.sent[i].Load() {
			f.t.Errorf("%s is %d; %d were acknowledged, and %d may have been done", key, got, w.acked[i].Load(), w.sent[i].Load())
		}
	}
}

// A shard is split under load. No acknowledged write is lost or done twice, the old shard refuses
// everything from then on, and the heirs go on with sound states.
func TestSplit(t *testing.T) { onFakeClock(t, testSplit) }

func testSplit(t *testing.T) {
	f := newFamily(t, "a", "b", "c")
	f.parent.startAll()
	l := f.parent.leader()
	for i := range 300 {
		l.mustDo(t, call.Write, "SET", fmt.Sprint("name:", i), "v", "PX", "86400000")
	}
	w := newTally(6)
	w.load(f.parent)
	blocked, done := newCall(call.Block, l.shard.leads(), "XREAD", "BLOCK", "0", "STREAMS", "s", "0")
	l.shard.Submit(blocked)
	for i, key := range w.keys {
		f.parent.eventually("some load on "+key, func() bool { return w.acked[i].Load() > 50 })
	}
	f.split()
	if _, err := await(t, done); !errors.Is(err, call.ErrMoved) {
		t.Errorf("a blocked call: %v", err)
	}
	for _, kind := range []call.Kind{call.Read, call.Write} {
		if _, err := f.parent.anyLeader().do(t, kind, "GET", "name:1"); !errors.Is(err, call.ErrMoved) {
			t.Errorf("a call of kind %d: %v", kind, err)
		}
	}
	f.succeed(f.parent.ids...)
	w.check(f)
	if w.moved.Load() == 0 {
		t.Error("no write was refused by the split")
	}
	names := int64(0)
	for i, h := range f.heirs {
		reply := h.read("_DBSIZE")
		var n int64
		_, _ = fmt.Sscanf(reply, ":%d", &n)
		names += n
		h.leader().mustDo(t, call.Write, "SET", []string{"{foo}x", "{bar}x"}[1-i], "y") // slots 12182 and 5061
	}
	if names != 306 {
		t.Errorf("the heirs have %d names", names)
	}
	f.check()
}

// The controller needs the status of a shard that was split, also from a node without a replica and after an election.
func TestSplitShardNamesItsLeader(t *testing.T) { onFakeClock(t, testSplitShardNamesItsLeader) }

func testSplitShardNamesItsLeader(t *testing.T) {
	f := newFamily(t, "a", "b", "c")
	f.parent.startAll()
	f.parent.leader()
	f.split()
	for _, n := range f.parent.nodes {
		f.parent.eventually("a replica at its end names the leader", func() bool {
			question, done := newCall(call.Read, 0, "ping")
			ended := n.shard.Ended() != nil
			n.shard.Submit(question)
			_, err := await(t, done)
			hint, ok := errors.AsType[*call.NotLeader](err)
			return ended && ok && hint.Leader != "" && hint.Term == f.parent.anyLeader().shard.leads()
		})
	}
}

// anyLeader returns the node whose replica leads, even if it takes no calls.
func (c *testCluster) anyLeader() *testNode {
	c.t.Helper()
	var found *testNode
	c.eventually("a leader", func() bool {
		for _, n := range c.nodes {
			if n.shard != nil && n.shard.leads() != 0 {
				found = n
			}
		}
		return found != nil
	})
	return found
}

// A replica misses the end of the log. The heirs begin without it. Later it gets the rest of the log from
// the others, also after they have restarted, and joins the heirs with the state that it has by then.
func TestSplitLateReplica(t *testing.T) { onFakeClock(t, testSplitLateReplica) }

func testSplitLateReplica(t *testing.T) {
	f := newFamily(t, "a", "b", "c")
	f.parent.startAll()
	l := f.parent.leader()
	l.mustDo(t, call.Write, "SET", "{foo}", "1")
	away := f.parent.others(l.id)[0]
	rest := f.parent.others(away)
	f.parent.net.isolate(away, f.parent.ids, true, false)
	f.split(rest...)
	f.succeed(rest...)
	for i := range 100 {
		f.of("{foo}").leader().mustDo(t, call.Write, "SET", fmt.Sprint("{foo}", i), "2")
		f.of("{bar}").leader().mustDo(t, call.Write, "SET", fmt.Sprint("{bar}", i), "2")
	}
	if f.parent.nodes[away].shard.Ended() != nil {
		t.Fatal("the replica was to miss the end")
	}
	for _, id := range rest { // both forget everything that is only in memory
		for _, h := range f.heirs {
			f.release(h, id)
		}
		f.parent.stop(id)
	}
	for _, id := range rest {
		f.parent.start(id)
		if f.parent.nodes[id].shard.Ended() == nil {
			t.Fatalf("%s has forgotten the end", id)
		}
		f.succeed(id)
	}
	f.parent.net.isolate(away, f.parent.ids, false, false)
	f.succeed(away)
	f.check()
	if got := f.parent.nodes[away].shard.Status().SnapshotsStaged; got != 0 {
		t.Errorf("%d snapshots of the parent were received", got)
	}
}

// A replica needs records that the log does not have any more when the shard is split. It gets the end of the
// log in place of a snapshot, and then both heirs.
func TestSplitBehindTheLog(t *testing.T) { onFakeClock(t, testSplitBehindTheLog) }

func testSplitBehindTheLog(t *testing.T) {
	f := newFamily(t, "a", "b", "c")
	tune := f.parent.tune
	f.parent.tune = func(node string, cfg *Config) {
		tune(node, cfg)
		smallLogs(20)(node, cfg)
	}
	f.parent.startAll()
	l := f.parent.leader()
	for _, key := range []string{"{foo}", "{bar}"} {
		l.mustDo(t, call.Write, "SET", key, "old")
	}
	away := f.parent.others(l.id)[0]
	rest := f.parent.others(away)
	f.parent.net.isolate(away, f.parent.ids, true, false)
	n := f.parent.nodes[away]
	f.parent.leader(rest...).mustDo(t, call.Write, "DEL", "{foo}")
	f.parent.fill(40, 100, rest...)
	for _, id := range rest {
		f.parent.truncated(id, n.shard.Probe().LastIndex+1)
	}
	f.split(rest...)
	f.succeed(rest...)
	f.of("{bar}").leader().mustDo(t, call.Write, "SET", "{bar}", "new")

	f.parent.net.isolate(away, f.parent.ids, false, false)
	f.succeed(away)
	f.check()
	if _, err := n.do(t, call.ReadStale, "GET", "{foo}"); !errors.Is(err, call.ErrMoved) {
		t.Errorf("a read of the old shard: %v", err)
	}
	// A start finds the same end, and the heirs stay as they are.
	for _, h := range f.heirs {
		f.release(h, away)
	}
	f.parent.stop(away)
	f.parent.start(away)
	f.succeed(away)
	f.check()
}

// An heir must not be opened on the state of a shard that has not ended there, because both would write
// to the same keys. Nor may the shard be opened on the state of its heirs.
func TestSplitKeepsOwners(t *testing.T) { onFakeClock(t, testSplitKeepsOwners) }

func testSplitKeepsOwners(t *testing.T) {
	f := newFamily(t, "a")
	f.parent.startAll()
	f.parent.leader().mustDo(t, call.Write, "SET", "x", "1")
	n := f.parent.nodes["a"]
	h := f.heirs[0]
	h.nodes["a"] = &testNode{id: "a", fs: n.fs, log: n.log, state: n.state}
	if _, err := h.open("a"); !errors.Is(err, ErrForeignState) {
		t.Errorf("an heir beside its parent: %v", err)
	}
	f.split()
	f.succeed("a")
	f.parent.net.register("a", nil)
	if err := n.shard.Close(); err != nil {
		t.Fatal(err)
	}
	if gone, err := Discard(n.log.Store(testShard)); !gone || err != nil {
		t.Errorf("discard: %v %v", gone, err)
	}
	if gone, err := Discard(n.log.Store(testShard + 1)); gone || err != nil {
		t.Errorf("discard an heir: %v %v", gone, err)
	}
	n.shard = nil
	if _, err := f.parent.open("a"); err == nil {
		t.Error("the parent was opened without its log, on the state of an heir")
	}
	f.heirs[0].leader().mustDo(t, call.Write, "SET", "{bar}", "1")
	f.check()
}

// The power of all replicas is cut around the end of the log. When they are back, each finds out by
// itself whether the shard has ended. In the end there are two heirs that have every acknowledged write.
//
// The clock is real, because on the fake one a replica takes all steps of its end in one instant, and no cut falls between them.
func TestSplitPowerCut(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(66, 67))
	for round := range powerCuts(12) {
		t.Run(fmt.Sprint(round), func(t *testing.T) { splitPowerCut(t, rng) })
	}
}

func splitPowerCut(t *testing.T, rng *rand.Rand) {
	f := newFamily(t, "a", "b", "c")
	c := f.parent
	for _, each := range []*testCluster{c, f.heirs[0], f.heirs[1]} {
		each.hurry()
		each.timing.Heartbeat = testHeartbeat // a shorter one would run out on a busy machine
	}
	c.fsOf = func(string) vfs.FS { return vfs.NewCrashableMem() }
	c.startAll()
	w := newTally(4)
	w.load(c)
	c.eventually("some load", func() bool { return w.acked[0].Load() > 20 })

	var asking sync.WaitGroup
	replicas := c.replicas()
	asking.Go(func() { // a refusal, for example because a replica is behind, is no end
		for ; !w.stop.Load(); time.Sleep(time.Millisecond) {
			if l := leading(replicas); l != nil && l.Split(context.Background(), testCut, testShard+1, 0) == nil {
				return
			}
		}
	})
	progress := func() (n int) { // syncs that the end has had, about
		for _, s := range c.nodes {
			if s.shard.over.Load() != nil {
				n++
			}
			if s.shard.Ended() != nil {
				n++
			}
		}
		return n
	}
	until := rng.IntN(7)
	c.eventually("the moment", func() bool { return progress() >= until })
	for _, id := range c.ids {
		c.net.isolate(id, c.ids, true, true)
	}
	w.stop.Store(true)
	after := map[string]vfs.FS{}
	acked := make([]int64, len(w.keys))
	for i := range acked {
		acked[i] = w.acked[i].Load()
	}
	for _, i := range rng.Perm(len(c.ids)) {
		percent := []int{0, 0, 100, rng.IntN(100)}[rng.IntN(4)]
		after[c.ids[i]] = c.nodes[c.ids[i]].fs.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
	}
	for _, id := range c.ids {
		c.stop(id)
		c.nodes[id].fs = c.diagnosed(after[id])
	}
	w.wg.Wait()
	asking.Wait()
	for i := range acked { // later answers may have come from records that the clones lack
		w.acked[i].Store(acked[i])
		w.sent[i].Add(1 << 20)
	}
	for _, id := range c.ids {
		c.net.isolate(id, c.ids, false, true)
	}
	c.startAll()
	ended := 0
	for _, n := range c.nodes {
		if n.shard.Ended() != nil {
			ended++
		}
	}
	t.Logf("cut after %d steps; %d of 3 replicas have ended", until, ended)
	if ended == 0 {
		c.eventually("the split", func() bool {
			l := c.anyLeader()
			if l.shard.over.Load() != nil {
				return true
			}
			return l.shard.Split(background(t), testCut, testShard+1, 0) == nil
		})
	}
	f.succeed(c.ids...)
	w.check(f)
	f.check()
}

// A write may enter the log right behind its end. The shard must not apply it, because the keys belong to the heirs.
func TestRecordBehindTheEnd(t *testing.T) { onFakeClock(t, testRecordBehindTheEnd) }

func testRecordBehindTheEnd(t *testing.T) {
	f := newFamily(t, "a")
	f.parent.startAll()
	f.split()
	s := f.parent.anyLeader().shard
	record := format.AppendCall(format.AppendHeader(nil, format.Record{Term: s.leads()}, 1), format.Call{Commands: [][][]byte{words("SET", "x", "late")}})
	late := s.supervisor.current.Load().raft.Apply(record, 0)
	if err := late.Error(); err != nil {
		t.Fatal(err)
	}
	f.parent.eventually("the record is taken", func() bool { return s.gate.index.Load() >= late.Index() })
	if owner, err := OwnerOf(f.parent.nodes["a"].state.DB, 0); owner != testShard+1 || err != nil {
		t.Fatalf("the slots belong to shard %d: %v", owner, err)
	}
	f.succeed("a")
	if got := f.of("x").read("EXISTS", "x"); !strings.HasPrefix(got, ":0") {
		t.Errorf("EXISTS answers %q", got)
	}
}

// TestEndRecord shows the last record of a log as the dump tool does.
func TestEndRecord(t *testing.T) {
	c := &call.Call{Kind: call.Admin, Cmds: endCommand(4096, 7)}
	b := format.AppendCall(format.AppendHeader(nil, format.Record{Term: 3}, 1), format.CallOf(c))
	if got := PrintRecord(b); !strings.HasSuffix(got, ` split ["end" "4096" "7"]`) {
		t.Error(got)
	}
	e := End{Index: 5, Term: 6, At: 4096, Heir: 7}
	if got, err := format.DecodeEnd(9, format.EncodeEnd(9, &e)); err != nil || *got != e {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := format.DecodeEnd(8, format.EncodeEnd(9, &e)); !errors.Is(err, ErrForeignState) {
		t.Errorf("the end of another shard: %v", err)
	}
}
