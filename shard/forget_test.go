package shard

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/format/logpos"
	"millrace/internal/protocol/call"
	"millrace/shard/internal/format"
	"millrace/shard/witness"
)

// forgetful is a cluster whose disks can be copied and rolled back.
type forgetful struct {
	*testCluster
	next      witness.Cause  // of the nodes that start
	absent    time.Duration  // Timing.absent
	circle    witness.Circle // of the nodes that start
	witnesses map[string]*witness.Witness
}

// newForgetful returns a cluster whose nodes have all applied one write, and are stopped.
func newForgetful(t *testing.T, ids ...string) *forgetful {
	f := &forgetful{testCluster: newTestCluster(t, ids...), absent: time.Hour, witnesses: map[string]*witness.Witness{}}
	f.tune = func(id string, cfg *Config) {
		w := startWitnessIn(t, f.next, f.circle)
		f.witnesses[id] = w
		cfg.Witness, cfg.Started, cfg.Timing.absent = w, time.Now(), f.absent
		cfg.Level = func() uint8 { return level.Four }
		cfg.Limits.LogRecords, cfg.Limits.TrailingRecords, cfg.Limits.RecordCost = 100, 1, 1<<20
		cfg.Timing.FlushWait = time.Nanosecond // as in smallLogs
	}
	f.startAll()
	f.write("old", 1, ids...)
	f.converge()
	f.closeAll()
	return f
}

// startWitness returns the witness of a node that starts with a doubt.
func startWitness(t *testing.T, cause witness.Cause) *witness.Witness {
	return startWitnessIn(t, cause, witness.Circle{})
}

// startWitnessIn is startWitness for a node that knows of other nodes.
func startWitnessIn(t *testing.T, cause witness.Cause, circle witness.Circle) *witness.Witness {
	cluster := "c"
	if cause == witness.Stopped {
		cluster = "" // like a new node
	}
	w, err := witness.Start(witness.Config{
		Save: func([]byte) error { return nil }, Cluster: func() string { return cluster },
		Synced: func() logpos.Position { return logpos.Position{} }, Logger: discardLogger,
		Circle: func(uint32) witness.Circle { return circle },
	})
	if err != nil {
		t.Fatal(err)
	}
	if cause == witness.Forgot {
		w.NoteForgot("the test says so")
	}
	return w
}

func (f *forgetful) startAs(l witness.Cause, ids ...string) {
	f.t.Helper()
	f.next = l
	for _, id := range ids {
		f.start(id)
	}
}

// write has n writes of a value acknowledged. One in doubt is repeated, so the list may have more.
func (f *forgetful) write(value string, n int, among ...string) {
	f.t.Helper()
	for range n {
		f.eventually("a write", func() bool {
			_, err := f.leader(among...).do(f.t, call.Write, "APPEND", "k", value)
			return err == nil
		})
	}
}

// count returns how often the leader has a value.
func (f *forgetful) count(value string, among ...string) (n int) {
	f.t.Helper()
	f.eventually("a read", func() bool {
		reply, err := f.leader(among...).do(f.t, call.Read, "RANGE", "k")
		n = strings.Count(reply, value)
		return err == nil
	})
	return n
}

// save copies a directory of a stopped node, and returns a function that rolls it back to the copy.
func (f *forgetful) save(id string, dirs ...string) (rollBack func()) {
	f.t.Helper()
	if len(dirs) == 0 {
		dirs = []string{"raftlog", "state"}
	}
	fs, copied := f.nodes[id].fs, vfs.NewMem()
	clone := func(from, to vfs.FS) {
		for _, dir := range dirs {
			err := to.RemoveAll(dir)
			if _, cloneErr := vfs.Clone(from, to, dir, dir); errors.Join(err, cloneErr) != nil {
				f.t.Fatal(err, cloneErr)
			}
		}
	}
	clone(fs, copied)
	return func() { clone(copied, fs) }
}

// acked is the number of writes that a disk forgets.
const acked = 20

// forget has writes acknowledged by the given nodes alone, stops them, and rolls all but the first one back.
func (f *forgetful) forget(ids ...string) {
	f.t.Helper()
	var back []func()
	for _, id := range ids[1:] {
		back = append(back, f.save(id))
	}
	f.startAs(witness.Stopped, ids...)
	f.write("acked", acked, ids...)
	f.converge(ids...)
	f.closeAll()
	for _, rollBack := range back {
		rollBack()
	}
}

// noLeader fails if one of the nodes leads within the time of several elections.
func (f *forgetful) noLeader(ids ...string) {
	f.t.Helper()
	for end := time.Now().Add(8 * testHeartbeat); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		for _, id := range ids {
			if f.nodes[id].shard.leads() != 0 {
				f.t.Fatalf("%s leads", id)
			}
		}
	}
}

// whole fails unless the nodes have all acknowledged writes, and leaders have confirmed their logs.
func (f *forgetful) whole(ids ...string) {
	f.t.Helper()
	if n := f.count("acked", ids...); n < acked {
		f.t.Fatalf("%d of %d acknowledged writes are left", n, acked)
	}
	f.converge(ids...)
	for _, id := range ids {
		s, w := f.nodes[id].shard, f.witnesses[id]
		f.eventually("the confirmation of "+id, func() bool { return s.Confirmed(w.Doubt()) })
		if s.Halted() != nil || w.Report().MaybeLost != "" {
			f.t.Fatalf("%s: %v, %+v", id, s.Halted(), w.Report())
		}
	}
}

// elect makes the term of the nodes rise by at least n, and stops them.
func (f *forgetful) elect(n int, ids ...string) {
	for range n {
		f.startAs(witness.Stopped, ids...)
		f.leader(ids...)
		f.converge(ids...)
		f.closeAll()
	}
}

// groups are shards in which the first node and one or two others have the newest writes.
var groups = []struct {
	name       string
	ids, wrote []string
}{
	{"3 voters", []string{"a", "b", "c"}, []string{"a", "b"}},
	{"5 voters", []string{"a", "b", "c", "d", "e"}, []string{"a", "b", "c"}},
}

// Node a has the only copy of acknowledged writes, and is away while the others go on.
func TestConflictHalts(t *testing.T) {
	for name, tc := range map[string]struct {
		theirElections, ourElections, writes int
		five, unflushed                      bool
	}{
		"in the log":        {theirElections: 3, writes: 2 * acked},
		"shorter log":       {theirElections: 3, writes: 1},
		"same term":         {writes: 2 * acked},
		"lower term":        {ourElections: 4, writes: 2 * acked},
		"behind a snapshot": {theirElections: 3, writes: 300},
		"not flushed":       {theirElections: 3, writes: 2 * acked, unflushed: true},
		"five voters":       {theirElections: 3, writes: 2 * acked, five: true},
	} {
		runOnFakeClock(t, name, func(t *testing.T) {
			g := groups[0]
			if tc.five {
				g = groups[1]
			}
			f, others := newForgetful(t, g.ids...), g.ids[1:]
			crash, forget := f.save("a", "state"), f.save("b")
			f.elect(tc.ourElections, g.wrote...)
			f.forget(g.wrote...)
			if forget(); tc.unflushed {
				crash()
			}
			f.elect(tc.theirElections, others...)
			f.startAs(witness.Stopped, others...)
			f.write("new", tc.writes, others...)
			if tc.writes > 100 {
				f.eventually("a truncation", func() bool {
					first, _ := f.leader(others...).shard.cfg.Log.FirstIndex()
					return first > 100
				})
			}
			for range 2 { // the second start has only the stored conflict
				f.net.isolate("a", f.ids, true, true)
				f.startAs(witness.Stopped, "a")
				a := f.nodes["a"]
				state, end := a.dump(t), a.shard.epochs.all().End()
				if a.shard.Halted() == nil {
					f.net.isolate("a", f.ids, false, true)
				}
				f.eventually("a halt or an election", func() bool { return a.shard.Halted() != nil || a.shard.Applied() > end.Index })
				if text := conflictOf(a.shard); !strings.Contains(text, fmt.Sprintf("to %d,", end.Index)) {
					t.Fatalf("the conflict does not name the records up to %d: %q", end.Index, text)
				}
				if reply, err := a.do(t, call.ReadStale, "RANGE", "k"); err == nil {
					t.Errorf("the halted replica answers a read: %q", reply)
				}
				f.write("later", 1, others...)
				if last, _ := a.shard.cfg.Log.LastIndex(); last != end.Index || !bytes.Equal(a.dump(t), state) {
					t.Fatalf("the halted replica has changed: its log ends at %d, not at %d", last, end.Index)
				}
				f.stop("a")
			}
			// The operator goes on from the intact side.
			f.closeAll()
			f.startAs(witness.Stopped, "a")
			cfg := *f.nodes["a"].shard.cfg
			if err := errors.Join(f.nodes["a"].shard.Close(), Force(cfg, nil)); err != nil {
				t.Fatal(err)
			}
			f.stop("a")
			f.startAs(witness.Stopped, "a")
			if n := f.count("acked", "a"); n < acked {
				t.Errorf("the recovered replica has %d of %d writes", n, acked)
			}
		})
	}
}

// leadOnly starts two nodes of which only the first one stands, and waits until it leads.
func (f *forgetful) leadOnly(leader, voter string) uint64 {
	f.startAs(witness.Stopped, leader)
	tune := f.tune
	f.tune = func(id string, cfg *Config) { tune(id, cfg); cfg.Timing.Heartbeat = time.Hour }
	f.startAs(witness.Stopped, voter)
	f.tune = tune
	return f.leader(leader).shard.leads()
}

// Node a keeps running while its leader is rolled back, and wins the same term once more.
func TestConflictWithTheSameLeader(t *testing.T) { onFakeClock(t, testConflictWithTheSameLeader) }

func testConflictWithTheSameLeader(t *testing.T) {
	f := newForgetful(t, "a", "b", "c")
	rollBack := f.save("b")
	f.leadOnly("b", "a")
	f.write("acked", acked, "b")
	f.converge("a", "b")
	f.net.isolate("a", f.ids, true, true)
	f.stop("b")
	rollBack()
	f.leadOnly("b", "c")
	f.write("new", 2*acked, "b")
	f.net.isolate("a", f.ids, false, true)
	a := f.nodes["a"].shard
	f.eventually("a halt, or new records", func() bool { return a.Halted() != nil || a.Applied() >= f.nodes["b"].shard.Applied() })
	if conflictOf(a) == "" {
		t.Fatal("a follows a leader that lacks its records")
	}
}

// No leader speaks to a replica that was removed while it was away. It finds the conflict before its node deletes it.
func TestRemovedReplicaIsKept(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		runOnFakeClock(t, fmt.Sprint("b forgets: ", forgets), func(t *testing.T) {
			f, ctx := newForgetful(t, "a", "b", "c"), background(t)
			if forgets {
				f.forget("a", "b")
			}
			f.elect(2, "b", "c")
			f.startAs(witness.Stopped, "b", "c")
			f.eventually("a removal", func() bool { return f.leader().shard.Remove(ctx, "a", 0) == nil })
			f.net.setCut("a", "b", true)
			f.net.setCut("a", "c", true)
			f.startAs(witness.Stopped, "a")
			a := f.nodes["a"].shard
			f.eventually("a verdict", func() bool { return a.Dispensable(ctx, f.leader("b", "c").id) || a.Halted() != nil })
			if conflictOf(a) != "" != forgets {
				t.Errorf("conflict: %q", conflictOf(a))
			}
		})
	}
}

// A leader that was rolled back with its memory steps down, and its followers do not take it for a conflict.
func TestRolledBackLeaderStepsDown(t *testing.T) { onFakeClock(t, testRolledBackLeaderStepsDown) }

func testRolledBackLeaderStepsDown(t *testing.T) {
	f := newForgetful(t, "a", "b", "c")
	f.startAs(witness.Stopped, f.ids...)
	f.write("acked", acked)
	n := f.leader()
	term, w := n.shard.leads(), f.witnesses[n.id]
	later := w.Tell("").Own
	later.Synced.Records++
	w.Hear("peer", witness.Message{Yours: later})
	if v := n.shard.LogView(); v.Log != nil && v.Term == term {
		t.Error("the replica still shows its log as the leader's")
	}
	f.eventually("a later term", func() bool { return f.leader().shard.leads() > term })
	f.whole(f.ids...)
}

// A replica that was sent a snapshot knows where the terms before it began, so that it can show them when it leads.
func TestSnapshotBringsEpochs(t *testing.T) { onFakeClock(t, testSnapshotBringsEpochs) }

func testSnapshotBringsEpochs(t *testing.T) {
	f := newForgetful(t, "a", "b", "c")
	f.elect(2, "a", "b")
	f.startAs(witness.Stopped, "a", "b")
	f.write("new", 300, "a", "b")
	f.eventually("a truncation", func() bool { first, _ := f.leader().shard.cfg.Log.FirstIndex(); return first > 100 })
	for range 2 {
		f.startAs(witness.Stopped, "c")
		f.converge()
		if a, c := f.nodes["a"].shard.epochs.all(), f.nodes["c"].shard.epochs.all(); len(c.Epochs) < 5 || !slices.Equal(a.Epochs[:5], c.Epochs[:5]) {
			t.Fatalf("a has %v, c has %v", a, c)
		}
		f.stop("c")
	}
}

func TestCrashedVoterWaitsForAll(t *testing.T) {
	for _, g := range groups {
		runOnFakeClock(t, g.name, func(t *testing.T) {
			f := newForgetful(t, g.ids...)
			f.forget(g.wrote...)
			f.startAs(witness.Crashed, g.ids[1:]...)
			f.noLeader(g.ids[1:]...)
			f.startAs(witness.Crashed, "a")
			f.whole(g.ids...)
		})
	}
}

// After the wait, the replicas go on without a voter, but still prefer the newest log among those that answer.
func TestCrashedVoterGoesOn(t *testing.T) { onFakeClock(t, testCrashedVoterGoesOn) }

func testCrashedVoterGoesOn(t *testing.T) {
	f := newForgetful(t, "a", "b", "c", "d", "e")
	f.forget("a", "b", "c")
	f.absent = 0 // the default
	f.startAs(witness.Crashed, "a", "b", "c", "d")
	f.whole("a", "b", "c", "d")
}

// A replica waits for nothing once a leader has confirmed its log, or if it was stopped in order.
func TestConfirmedVoterWaitsForNothing(t *testing.T) {
	onFakeClock(t, testConfirmedVoterWaitsForNothing)
}

func testConfirmedVoterWaitsForNothing(t *testing.T) {
	f := newForgetful(t, "a", "b", "c")
	f.startAs(witness.Stopped, "a", "b")
	f.write("acked", acked, "a", "b")
	f.closeAll()
	f.startAs(witness.Crashed, "a", "b", "c")
	f.whole("a", "b", "c")
	f.stop(f.leader().id)
	f.write("new", 1)
}

func TestForgetfulVoterWaits(t *testing.T) {
	for _, g := range groups {
		runOnFakeClock(t, g.name, func(t *testing.T) {
			f := newForgetful(t, g.ids...)
			f.forget(g.wrote...)
			f.absent = time.Nanosecond
			f.startAs(witness.Forgot, g.wrote[1:]...)
			f.startAs(witness.Stopped, g.ids[len(g.wrote):]...)
			f.noLeader(g.ids[1:]...)
			f.startAs(witness.Stopped, "a")
			f.whole(g.ids...)
		})
	}
}

// A replica that may have forgotten a term does not count for a leader until enough others show that there is no later one.
func TestForgetfulVoterDoesNotCount(t *testing.T) { onFakeClock(t, testForgetfulVoterDoesNotCount) }

func testForgetfulVoterDoesNotCount(t *testing.T) {
	f := newForgetful(t, "a", "b", "c", "d", "e")
	f.startAs(witness.Stopped, "a", "b", "c")
	f.write("acked", acked)
	f.net.setCut("a", "d", true) // d hears of no answer from a, and so has only two of the three that it needs
	f.startAs(witness.Forgot, "d")
	d := f.nodes["d"].shard
	before := d.epochs.all().Last
	f.noLeader("d")
	if p := d.Probe(); p.Term != 0 || p.LastIndex != before {
		t.Fatalf("the replica counts: %+v", p)
	}
	f.startAs(witness.Stopped, "e")
	f.net.setCut("a", "d", false)
	f.whole(f.ids...)
	if d.Probe().Term == 0 {
		t.Error("the confirmed replica does not count")
	}
}

// A crashed replica may have forgotten its vote for a later leader, of whose term another voter still knows.
func TestCrashedVoterHeedsLaterTerm(t *testing.T) { onFakeClock(t, testCrashedVoterHeedsLaterTerm) }

func testCrashedVoterHeedsLaterTerm(t *testing.T) {
	f := newForgetful(t, "a", "b", "c", "d", "e")
	f.startAs(witness.Stopped, "a", "b", "c")
	f.write("acked", acked)
	cutOff := func(cut bool) {
		for _, id := range []string{"a", "b", "c"} {
			f.net.setCut(id, "e", cut)
			f.net.setCut("e", id, cut)
		}
	}
	cutOff(true)
	f.startAs(witness.Stopped, "e")
	if err := f.nodes["e"].shard.cfg.Log.SetUint64(termKey, 1000); err != nil {
		t.Fatal(err)
	}
	f.stop("e")
	f.startAs(witness.Stopped, "e")
	f.startAs(witness.Crashed, "d")
	d := f.nodes["d"].shard
	before := d.epochs.all().Last
	f.noLeader("d")
	if last := d.epochs.all().Last; last != before {
		t.Fatalf("the replica has taken the records %d to %d", before+1, last)
	}
	cutOff(false)
	f.whole(f.ids...)
}

// One of two voters may have committed with a third, and have forgotten that.
func TestPairWaitsForItsCircle(t *testing.T) {
	for cause, elects := range map[witness.Cause]bool{witness.Crashed: true, witness.Forgot: false} {
		runOnFakeClock(t, fmt.Sprint("cause ", cause), func(t *testing.T) {
			f := newForgetful(t, "a", "b")
			f.absent, f.circle = 20*testHeartbeat, witness.Circle{Nodes: []string{"c"}, Awaited: []string{"c"}}
			f.startAs(cause, "a", "b")
			f.noLeader("a", "b")
			if elects {
				f.write("new", 1)
			} else {
				f.noLeader("a", "b")
			}
		})
	}
}

// If a majority has forgotten, the newest log that is left wins, and the operator hears of it.
func TestMajorityForgot(t *testing.T) { onFakeClock(t, testMajorityForgot) }

func testMajorityForgot(t *testing.T) {
	f := newForgetful(t, "a", "b", "c")
	f.forget("a", "b")
	f.startAs(witness.Forgot, "a", "b", "c")
	if n := f.count("acked"); n < acked {
		t.Errorf("%d of %d acknowledged writes are left", n, acked)
	}
	if !slices.ContainsFunc(f.ids, func(id string) bool { return f.witnesses[id].Report().MaybeLost != "" }) {
		t.Error("no node reports a possible loss")
	}
}

// Node b forgets that d has taken the place of c, which is gone for good.
func TestForgottenChangeOfMembers(t *testing.T) {
	for _, l := range []witness.Cause{witness.Crashed, witness.Forgot} {
		runOnFakeClock(t, fmt.Sprint("cause ", l), func(t *testing.T) {
			f := newForgetful(t, "a", "b", "c")
			f.ids = append(f.ids, "d")
			rollBack := f.save("b")
			f.startAs(witness.Stopped, "a", "b", "d")
			ctx := background(t)
			f.eventually("a non-voter", func() bool { return f.leader().shard.AddNonvoter(ctx, "d", 0) == nil })
			f.eventually("a voter", func() bool { return f.leader().shard.AddVoter(ctx, "d", 0) == nil })
			f.eventually("a removal", func() bool { return f.leader().shard.Remove(ctx, "c", 0) == nil })
			f.stop("d")
			f.write("acked", acked)
			f.closeAll()
			rollBack()
			f.startAs(l, "b")
			f.startAs(witness.Stopped, "c", "d")
			f.noLeader("b", "c", "d")
			f.stop("c")
			f.startAs(witness.Crashed, "a")
			f.whole("a", "b", "d")
		})
	}
}

// A log that ends before the state is filled again by a leader, with records or with a snapshot.
func TestShortLogIsMended(t *testing.T) {
	for _, writes := range []int{acked, 300} {
		runOnFakeClock(t, fmt.Sprint(writes, " writes"), func(t *testing.T) {
			f := newForgetful(t, "a", "b", "c")
			cut := f.save("b", "raftlog")
			f.startAs(witness.Stopped, f.ids...)
			f.write("acked", writes)
			f.converge()
			if f.leader().id == "b" {
				f.stop("b")
				f.leader()
			}
			f.stop("b")
			cut()
			f.startAs(witness.Crashed, "b")
			if f.witnesses["b"].Report().Forgot == "" {
				t.Error("the node does not know that it has forgotten something")
			}
			f.whole(f.ids...)
			f.write("new", 1)
			f.converge()
		})
	}
	runOnFakeClock(t, "ahead of all logs", func(t *testing.T) {
		f := newForgetful(t, "a", "b", "c")
		cuts := []func(){f.save("a", "raftlog"), f.save("b"), f.save("c")}
		f.startAs(witness.Stopped, f.ids...)
		f.write("acked", acked)
		f.converge()
		f.closeAll()
		for _, cut := range cuts {
			cut()
		}
		f.startAs(witness.Forgot, f.ids...)
		if n := f.count("acked"); n < acked {
			t.Errorf("%d of %d acknowledged writes are left", n, acked)
		}
		f.converge()
	})
	runOnFakeClock(t, "only voter", func(t *testing.T) {
		f := newForgetful(t, "a")
		cut := f.save("a", "raftlog")
		f.elect(1, "a")
		cut()
		if _, err := f.open("a"); !errors.Is(err, ErrLogBehind) {
			t.Fatalf("got %v", err)
		}
	})
}

// While a snapshot is installed, the state is ahead of a log whose end was never committed.
func TestUncommittedEndBehindTheState(t *testing.T) {
	var e epochs
	e.add(&raft.Log{Index: 1, Term: 1}, &raft.Log{Index: 2, Term: 2}, &raft.Log{Index: 3, Term: 2})
	for _, at := range []format.Position{{Index: 2, Term: 3}, {Index: 9, Term: 3}} {
		e.reached(at)
		if got := e.lastCommitted(1); got.Index != at.Index || got.Term != at.Term {
			t.Errorf("with the state at %v, %v counts as committed", at, got)
		}
	}
}

// conflictOf returns the text of the conflict that has halted s, or "".
func conflictOf(s *Shard) string {
	c, _ := errors.AsType[witness.ConflictError](s.Halted())
	return string(c)
}
