package shard

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
	"millrace/shard/witness"
)

// admit starts new nodes, and gives them replicas without a vote.
func (f *forgetful) admit(ids ...string) {
	f.t.Helper()
	ctx := background(f.t)
	for _, id := range ids {
		if !slices.Contains(f.ids, id) {
			f.ids = append(slices.Clone(f.ids), id)
		}
		f.startAs(witness.Stopped, id)
		f.eventually("a non-voter", func() bool { return f.leader().shard.AddNonvoter(ctx, id, 0) == nil })
	}
}

// changeVoters gives votes to some non-voters, and then removes other replicas.
func (f *forgetful) changeVoters(add, remove []string) {
	f.t.Helper()
	ctx := background(f.t)
	for _, id := range add {
		f.eventually("a voter", func() bool { return f.leader().shard.AddVoter(ctx, id, 0) == nil })
	}
	for _, id := range remove {
		f.eventually("a removal", func() bool {
			leader := f.leader()
			if leader.id == id {
				heirs := slices.DeleteFunc(leader.shard.Status().Voters, func(v string) bool { return slices.Contains(remove, v) })
				_ = leader.shard.Transfer(ctx, heirs[0]) // it is tried again
			}
			return leader.shard.Remove(ctx, id, 0) == nil
		})
	}
}

// newPair returns the stopped cluster of the voter a and the non-voter b.
func newPair(t *testing.T) *forgetful {
	f := newForgetful(t, "a")
	f.startAs(witness.Stopped, "a")
	f.admit("b")
	f.converge()
	f.closeAll()
	f.absent = 0 // the default
	return f
}

// noHalt fails if one of the replicas has halted.
func (f *forgetful) noHalt(ids ...string) {
	f.t.Helper()
	for _, id := range ids {
		if err := f.nodes[id].shard.Halted(); err != nil {
			f.t.Fatalf("%s has halted: %v", id, err)
		}
	}
}

// keeps fails unless a replica halts for a conflict, and has a value in its state.
func (f *forgetful) keeps(id, value string) {
	f.t.Helper()
	n := f.nodes[id]
	f.eventually("the halt of "+id, func() bool { return conflictOf(n.shard) != "" })
	if !strings.Contains(string(n.dump(f.t)), fmt.Sprintf("%x", value)) {
		f.t.Fatalf("%s has lost %q", id, value)
	}
}

// The first voters are rolled back to a time before a change of voters. They lead neither while the others are away, nor afterwards.
func TestOutdatedVotersDoNotLead(t *testing.T) {
	for name, tc := range map[string]struct {
		first, add, remove string
		cause              witness.Cause
		recovered          bool
	}{
		"growth, clean copy":   {first: "a", add: "b c", cause: witness.Stopped},
		"growth, crashed copy": {first: "a", add: "b c", cause: witness.Crashed},
		"growth, known":        {first: "a", add: "b c", cause: witness.Forgot},
		"growth after recover": {first: "a", add: "b c", cause: witness.Crashed, recovered: true},
		"move":                 {first: "a", add: "b", remove: "a", cause: witness.Crashed},
		"move, known":          {first: "a", add: "b", remove: "a", cause: witness.Forgot},
		"three moves":          {first: "a b c", add: "d e f", remove: "a b c", cause: witness.Forgot},
	} {
		runOnFakeClock(t, name, func(t *testing.T) {
			first, add, remove := strings.Fields(tc.first), strings.Fields(tc.add), strings.Fields(tc.remove)
			f := newForgetful(t, first...)
			if tc.recovered {
				f.startAs(witness.Stopped, "a")
				a := f.nodes["a"].shard
				if err := errors.Join(a.Close(), Force(*a.cfg, nil)); err != nil {
					t.Fatal(err)
				}
				f.stop("a")
			}
			var copies []func()
			for _, id := range first {
				copies = append(copies, f.save(id))
			}
			f.startAs(witness.Stopped, first...)
			f.admit(add...)
			f.changeVoters(add, remove)
			voters := slices.DeleteFunc(slices.Clone(f.ids), func(id string) bool { return slices.Contains(remove, id) })
			f.write("acked", acked, voters...)
			f.converge(voters...)
			f.closeAll()
			for _, rollBack := range copies {
				rollBack()
			}
			f.circle = witness.Circle{Nodes: f.ids, Awaited: voters}
			f.startAs(tc.cause, first...)
			f.noLeader(first...)
			f.startAs(witness.Stopped, add...)
			f.noLeader(remove...)
			f.whole(voters...)
			f.noHalt(f.ids...)
		})
	}
}

// Node a is rolled back to the time when it was the only voter, hears from nobody, and acknowledges writes alone.
func TestOutdatedLeaderHaltsAlone(t *testing.T) {
	for _, elections := range []int{0, 4} { // its term is lower or higher than that of the others
		runOnFakeClock(t, fmt.Sprint(elections, " elections"), func(t *testing.T) {
			f := newPair(t)
			rollBack := f.save("a")
			f.startAs(witness.Stopped, "a", "b")
			f.admit("c")
			f.changeVoters([]string{"b", "c"}, nil)
			f.write("acked", acked)
			f.converge()
			f.closeAll()
			rollBack()
			f.elect(elections, "a")
			f.net.setCut("b", "a", true) // but b hears from a
			f.net.setCut("c", "a", true)
			f.startAs(witness.Stopped, f.ids...)
			f.write("alone", 2*acked, "a")
			time.Sleep(15 * testHeartbeat) // beyond Raft's longest pause
			f.noHalt(f.ids...)
			f.net.isolate("a", f.ids, false, true)
			f.keeps("a", "alone")
			f.whole("b", "c")
		})
	}
}

// The only voter of two replicas is rolled back. The non-voter has the only copy of writes, and does not halt.
func TestOnlyVoterYieldsToNonvoter(t *testing.T) {
	for _, led := range []bool{false, true} {
		runOnFakeClock(t, fmt.Sprint("it has led: ", led), func(t *testing.T) {
			f := newPair(t)
			rollBack := f.save("a")
			f.startAs(witness.Stopped, "a", "b")
			f.write("acked", acked)
			f.converge()
			f.closeAll()
			rollBack()
			f.startAs(witness.Stopped, "a")
			if led {
				f.write("alone", 2*acked, "a")
				f.witnesses["a"].NoteForgot("b connects")
				if time.Sleep(time.Millisecond); f.nodes["a"].shard.leads() != 0 {
					t.Fatal("a goes on leading")
				}
			}
			f.startAs(witness.Stopped, "b")
			f.noLeader("a")
			if f.noHalt("b"); !led {
				f.noHalt("a")
				return
			}
			if f.keeps("a", "alone"); !strings.HasPrefix(conflictOf(f.nodes["a"].shard), "it had lost the end of its log") {
				t.Errorf("the conflict does not blame a: %s", conflictOf(f.nodes["a"].shard))
			}
		})
	}
}

// Voters that were all replaced have elected a leader before they learn that they were rolled back.
func TestOutdatedLeaderStepsDown(t *testing.T) { onFakeClock(t, testOutdatedLeaderStepsDown) }

func testOutdatedLeaderStepsDown(t *testing.T) {
	f := newForgetful(t, "a", "b")
	copies := []func(){f.save("a"), f.save("b")}
	f.startAs(witness.Stopped, "a", "b")
	f.admit("c")
	f.changeVoters([]string{"c"}, []string{"a", "b"})
	f.write("acked", acked, "c")
	f.closeAll()
	for _, rollBack := range copies {
		rollBack()
	}
	f.circle = witness.Circle{Nodes: f.ids}
	f.startAs(witness.Stopped, f.ids...)
	f.whole("c")
	leader := f.leader("a", "b")
	f.witnesses[leader.id].NoteForgot("c connects")
	time.Sleep(testHeartbeat / 10)
	f.noLeader("a", "b")
	f.whole("c")
}

// A replica that returns to a node gets the records of the time when that node was the only voter.
func TestRefilledReplicaDoesNotLead(t *testing.T) { onFakeClock(t, testRefilledReplicaDoesNotLead) }

func testRefilledReplicaDoesNotLead(t *testing.T) {
	f := newForgetful(t, "a")
	f.startAs(witness.Stopped, "a")
	f.write("acked", maxAppendEntries)
	f.admit("b")
	f.changeVoters([]string{"b"}, []string{"a"})
	f.stop("a")
	delete(f.nodes, "a")
	f.founders, f.absent = nil, time.Nanosecond
	f.wrapLog = func(_ string, l LogStore) LogStore {
		return afterStore{l, func() { f.net.isolate("a", []string{"b"}, true, true) }}
	}
	f.admit("a")
	a := f.nodes["a"].shard
	f.eventually("the old configuration", func() bool { return slices.Equal(a.LogView().Voters, []string{"a"}) })
	f.noLeader("a")
}

// afterStore is a log that calls a function after each write.
type afterStore struct {
	LogStore
	stored func()
}

func (l afterStore) StoreLogs(logs []*raft.Log) error {
	defer l.stored()
	return l.LogStore.StoreLogs(logs)
}

func TestOnlyVoterWaitsForItsCircle(t *testing.T) {
	const never, patience = -1, 5 * time.Second
	silent := witness.Circle{Nodes: []string{"b"}, Awaited: []string{"b"}}
	for name, tc := range map[string]struct {
		cause  witness.Cause
		circle witness.Circle
		after  time.Duration
	}{
		"single node":                {witness.Stopped, witness.Circle{}, testHeartbeat * 3 / 2},
		"single node after a crash":  {witness.Crashed, witness.Circle{}, 0},
		"single node with a loss":    {witness.Forgot, witness.Circle{}, 0},
		"silent node, no replica":    {witness.Crashed, witness.Circle{Nodes: silent.Nodes}, 0},
		"silent replica":             {witness.Crashed, silent, patience},
		"silent address":             {witness.Stopped, witness.Circle{Partial: true}, patience},
		"unconfirmed map":            {witness.Crashed, witness.Circle{Unplaced: true}, patience},
		"silent replica and a loss":  {witness.Forgot, silent, never},
		"shard was split and a loss": {witness.Forgot, witness.Circle{Unplaced: true}, never},
	} {
		runOnFakeClock(t, name, func(t *testing.T) {
			f := newForgetful(t, "a")
			f.circle, f.absent = tc.circle, 0
			began := time.Now()
			f.startAs(tc.cause, "a")
			if tc.after == never {
				// As if Raft's timer had run out during a pause of the process.
				header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
				handTo(background(t), f.nodes["a"].shard.current.Load().trans.checked, &raft.TimeoutNowRequest{RPCHeader: header})
				f.noLeader("a")
				return
			}
			f.leader()
			if took := time.Since(began); took < tc.after || took > tc.after+testHeartbeat/4 {
				t.Errorf("it leads after %v, not %v", took, tc.after)
			}
		})
	}
}

func TestAppliedRecordIsNotCut(t *testing.T) { onFakeClock(t, testAppliedRecordIsNotCut) }

func testAppliedRecordIsNotCut(t *testing.T) {
	c := newTestCluster(t, "a")
	c.startAll()
	n := c.leader()
	n.mustDo(t, call.Write, "APPEND", "k", "acked")
	// The reply comes before Applied rises, and the record must be safe from then on.
	log, applied := n.shard.current.Load().log, n.shard.Probe().LastIndex
	err := log.DeleteRange(applied, applied)
	if last, _ := log.LastIndex(); err == nil || last != applied || conflictOf(n.shard) == "" {
		t.Errorf("the log ends at %d of %d: %v", last, applied, err)
	}
}
