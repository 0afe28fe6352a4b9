package shard

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
	"millrace/shard/witness"
)

// evidence stands for the connections of all nodes.
type evidence struct {
	*testCluster
	lost   sync.Map                             // holds "a b" if a has lost b
	wrap   func(id string, l LogStore) LogStore // see testCluster.wrapLog
	voters []string                             // the first of the nodes; nil: all
	delay  time.Duration                        // of each message
	lags   sync.Map                             // by node: the time.Duration by which the answers to its probes are late

	beforeProbe atomic.Pointer[func(ctx context.Context, from, to string)]
}

// lateProber is the Prober of one node of an evidence.
type lateProber struct {
	Prober
	e  *evidence
	id string
}

func (l lateProber) Probe(ctx context.Context, node string, shard uint32) (call.Probe, error) {
	if before := l.e.beforeProbe.Load(); before != nil {
		(*before)(ctx, l.id, node)
	}
	p, err := l.Prober.Probe(ctx, node, shard)
	if lag, ok := l.e.lags.Load(l.id); ok {
		time.Sleep(lag.(time.Duration))
	}
	return p, err
}

// newEvidence starts a shard whose Raft timers are longer than the patience of a test, so that only evidence can cause an election.
func newEvidence(t *testing.T, ids ...string) (*evidence, *testNode) {
	e := new(evidence)
	return e, e.begin(t, ids...)
}

// begin is newEvidence for e, and returns the leader.
func (e *evidence) begin(t *testing.T, ids ...string) *testNode {
	e.testCluster = newTestCluster(t, ids...)
	e.wrapLog, e.net.delay = e.wrap, e.delay
	if e.voters != nil {
		e.founders = e.voters
	}
	e.tune = func(id string, cfg *Config) {
		cfg.Timing.Heartbeat = testPatience + time.Second
		cfg.Prober = lateProber{cfg.Prober, e, id}
		cfg.Lost = func(node string) bool {
			_, lost := e.lost.Load(id + " " + node)
			return lost
		}
	}
	e.startAll()
	leader := e.leader()
	for _, id := range ids[len(e.founders):] {
		if err := leader.shard.AddNonvoter(background(t), id, 0); err != nil {
			t.Fatal(err)
		}
	}
	leader.mustDo(t, call.Write, "APPEND", "k", "v")
	e.converge()
	return leader
}

// lose makes some nodes lose another one.
func (e *evidence) lose(node string, by ...string) {
	for _, id := range by {
		e.lost.Store(id+" "+node, true)
		e.nodes[id].shard.Suspect(node)
	}
}

func (e *evidence) others(node string) []string {
	return slices.DeleteFunc(slices.Clone(e.ids), func(id string) bool { return id == node })
}

// announces reports whether a voter says that it is about to leave term.
func (e *evidence) announces(node string, term uint64) bool {
	return e.nodes[node].shard.Probe().Term > term
}

// preVote reports whether a voter grants its pre-vote to a candidate whose log ends at index, in term.
func (e *evidence) preVote(candidate, voter string, term, index uint64) bool {
	sender := e.nodes[candidate].shard.current.Load().trans
	m := &raft.RequestPreVoteRequest{RPCHeader: sender.header(candidate), Term: term + 1, LastLogIndex: index, LastLogTerm: term}
	var resp raft.RequestPreVoteResponse
	return sender.preVote.RequestPreVote(raft.ServerID(voter), raft.ServerAddress(voter), m, &resp) == nil && resp.Granted
}

// wantNextTerm waits for a leader among some nodes, which one election must have chosen.
func (e *evidence) wantNextTerm(term uint64, among ...string) *testNode {
	e.t.Helper()
	next := e.leader(among...)
	if got := next.shard.lead.leads(); got != term+1 {
		e.t.Errorf("%s leads in term %d, after term %d", next.id, got, term)
	}
	return next
}

// wantNoElection waits until some nodes have given up the leader of term. It fails if a node leaves that term in the time that
// all voters would need to take their turns.
func (e *evidence) wantNoElection(term uint64, leaderless ...string) {
	e.t.Helper()
	for _, id := range leaderless {
		e.eventually(id+" names no leader", func() bool { p := e.nodes[id].shard.Probe(); return p.Leader == "" || p.Term > term })
	}
	turn := e.nodes[e.ids[0]].shard.cfg.Timing.Heartbeat / takeoverTurns
	time.Sleep(time.Duration(len(e.founders)-2)*turn + 40*takeoverPoll)
	for _, id := range e.ids {
		if got := e.nodes[id].shard.Probe().Term; got > term {
			e.t.Fatalf("%s is in term %d, not %d", id, got, term)
		}
	}
}

func TestLostLeaderIsReplaced(t *testing.T) {
	for _, ids := range [][]string{{"a", "b", "c"}, {"a", "b", "c", "d", "e"}} {
		runOnFakeClock(t, fmt.Sprint(len(ids), " voters"), func(t *testing.T) {
			e, old := newEvidence(t, ids...)
			term, rest := old.shard.lead.leads(), e.others(old.id)
			e.net.isolate(old.id, ids, true, true)
			e.lose(old.id, rest[:len(ids)/2+1]...) // a bare majority
			e.wantNextTerm(term, rest...).mustDo(t, call.Write, "APPEND", "k", "w")
		})
	}
}

// The voter whose turn is first may be so slow that it is ready at the same moment as the next one. They must not split the votes.
func TestSlowVoterSplitsNoVotes(t *testing.T) {
	const delay = 10 * time.Millisecond
	for slow := range 2 { // a hash decides which of them is first
		for beyondTurn := -2 * delay; beyondTurn <= delay; beyondTurn += delay / 2 {
			runOnFakeClock(t, fmt.Sprint(slow, " ", beyondTurn), func(t *testing.T) {
				e := &evidence{delay: delay}
				old := e.begin(t, "a", "b", "c")
				term, rest := old.shard.lead.leads(), e.others(old.id)
				quick := rest[1-slow]
				e.lags.Store(rest[slow], old.shard.cfg.Timing.Heartbeat/takeoverTurns+beyondTurn)
				e.net.isolate(old.id, e.ids, true, true)
				e.lose(old.id, quick)
				e.eventually("the voter names no leader", func() bool { return e.nodes[quick].shard.Probe().Leader == "" })
				e.lose(old.id, rest[slow])
				e.wantNextTerm(term, rest...)
			})
		}
	}
}

// A voter that grants a pre-vote after it has announced itself leaves the election to that candidate.
func TestAnnouncedVoterYields(t *testing.T) { onFakeClock(t, testAnnouncedVoterYields) }

func testAnnouncedVoterYields(t *testing.T) {
	e, old := newEvidence(t, "a", "b", "c")
	term, rest, end := old.shard.lead.leads(), e.others(old.id), old.shard.Probe().LastIndex
	var asked atomic.Bool
	favoured := make(chan string, 1)
	e.beforeProbe.Store(new(func(_ context.Context, from, to string) {
		if e.announces(from, term) && !asked.Swap(true) && e.preVote(to, from, term, end) {
			favoured <- to
		}
	}))
	e.net.isolate(old.id, e.ids, true, true)
	e.lose(old.id, rest...)
	next := e.wantNextTerm(term, rest...)
	if len(favoured) == 0 || <-favoured != next.id {
		t.Errorf("%s leads, but has got no pre-vote", next.id)
	}
}

// A voter whose disk hangs announces itself, but cannot stand. The others must not wait for it.
func TestStuckVoterHoldsUpNoElection(t *testing.T) {
	for stuck := range 4 { // a hash decides which of them is first
		runOnFakeClock(t, fmt.Sprint(stuck), func(t *testing.T) {
			disks := map[string]*hungLog{}
			e := &evidence{delay: 10 * time.Millisecond, wrap: func(id string, l LogStore) LogStore {
				disks[id] = &hungLog{LogStore: l}
				return disks[id]
			}}
			old := e.begin(t, "a", "b", "c", "d", "e")
			term, rest := old.shard.lead.leads(), e.others(old.id)
			gate := make(chan struct{})
			defer close(gate)
			disks[rest[stuck]].gate.Store(&gate)
			sound := slices.Delete(slices.Clone(rest), stuck, stuck+1)
			for _, id := range sound {
				e.net.setCut(old.id, id, true)
			}
			old.appendRecords(1, "uncommitted")
			time.Sleep(10 * e.delay)
			e.net.isolate(old.id, e.ids, true, true)
			e.lose(old.id, rest...)
			e.wantNextTerm(term, sound...)
		})
	}
}

// A voter that has not answered in the first round of probes is not waited for in the second.
func TestSilentVoterIsAwaitedOnce(t *testing.T) { onFakeClock(t, testSilentVoterIsAwaitedOnce) }

func testSilentVoterIsAwaitedOnce(t *testing.T) {
	e, old := newEvidence(t, "a", "b", "c", "d", "e")
	term, rest := old.shard.lead.leads(), e.others(old.id)
	silent, sound := rest[0], rest[1:]
	var announced atomic.Pointer[time.Time]
	e.beforeProbe.Store(new(func(ctx context.Context, from, to string) {
		if e.announces(from, term) {
			announced.CompareAndSwap(nil, new(time.Now()))
		}
		if to == silent {
			<-ctx.Done()
		}
	}))
	e.net.isolate(old.id, e.ids, true, true)
	e.net.isolate(silent, e.ids, true, true)
	e.lose(old.id, sound...)
	e.wantNextTerm(term, sound...)
	if took := time.Since(*announced.Load()); took >= old.shard.cfg.Timing.Heartbeat/takeoverTurns {
		t.Errorf("the election has ended %v after the announcement", took)
	}
}

func TestLongestLogSucceeds(t *testing.T) { onFakeClock(t, testLongestLogSucceeds) }

func testLongestLogSucceeds(t *testing.T) {
	for behind := range 2 {
		e, old := newEvidence(t, "a", "b", "c")
		term, rest := old.shard.lead.leads(), e.others(old.id)
		e.net.setCut(old.id, rest[behind], true)
		old.mustDo(t, call.Write, "APPEND", "k", "w")
		e.net.isolate(old.id, e.ids, true, true)
		e.lose(old.id, rest...)
		if next := e.wantNextTerm(term, rest...); next.id == rest[behind] {
			t.Errorf("%s leads with the shorter log", next.id)
		}
	}
}

// A former leader has the longest log, but its last records were never committed. The voter with the newer log must stand.
func TestNewerLogBeatsLongerLog(t *testing.T) { onFakeClock(t, testNewerLogBeatsLongerLog) }

func testNewerLogBeatsLongerLog(t *testing.T) {
	e, first := newEvidence(t, "a", "b", "c")
	term, rest := first.shard.lead.leads(), e.others(first.id)
	e.net.isolate(first.id, e.ids, true, true)
	end := first.shard.Probe().LastIndex + 20
	first.appendRecords(20, "uncommitted")
	e.eventually("the uncommitted records", func() bool { return first.shard.Probe().LastIndex >= end })
	e.lose(first.id, rest...)
	second := e.wantNextTerm(term, rest...)
	second.mustDo(t, call.Write, "APPEND", "k", "w")
	third := slices.DeleteFunc(rest, func(id string) bool { return id == second.id })[0]

	// The first leader returns only when the second one is gone, so it keeps its records.
	e.stop(first.id)
	e.lost.Clear()
	e.net.isolate(first.id, e.ids, false, true)
	e.net.isolate(second.id, e.ids, true, true)
	e.start(first.id)
	e.lose(second.id, third)
	if next := e.wantNextTerm(term+1, first.id, third); next.id != third {
		t.Errorf("%s leads with the older log", next.id)
	}
}

// A leader that is started again before the others dial it is not lost. But it says that it does not lead.
func TestRestartedLeaderIsReplaced(t *testing.T) { onFakeClock(t, testRestartedLeaderIsReplaced) }

func testRestartedLeaderIsReplaced(t *testing.T) {
	e, old := newEvidence(t, "a", "b", "c")
	term, rest := old.shard.lead.leads(), e.others(old.id)
	e.stop(old.id)
	e.start(old.id)
	for _, id := range rest {
		e.nodes[id].shard.Suspect(old.id)
	}
	e.wantNextTerm(term, e.ids...)
}

// Neither a voter that has lost the leader alone, nor broken connections to a leader that lives, cause an election.
func TestOneVoterUnseatsNobody(t *testing.T) { onFakeClock(t, testOneVoterUnseatsNobody) }

func testOneVoterUnseatsNobody(t *testing.T) {
	e, leader := newEvidence(t, "a", "b", "c")
	term, rest := leader.shard.lead.leads(), e.others(leader.id)
	for _, lonely := range rest { // a hash decides which of them would stand first
		e.lose(leader.id, lonely)
		e.eventually("the voter names no leader", func() bool { p := e.nodes[lonely].shard.Probe(); return p.Leader == "" || p.Term > term })
		for range 20 {
			for _, id := range rest {
				e.nodes[id].shard.Suspect(leader.id)
			}
			time.Sleep(takeoverPoll)
		}
		e.lost.Clear()
		e.eventually("the voter names a leader", func() bool { return e.nodes[lonely].shard.Probe().Leader != "" })
	}
	for _, id := range e.ids {
		if p := e.nodes[id].shard.Probe(); p.Term != term {
			t.Errorf("%s is in term %d, not %d", id, p.Term, term)
		}
	}
}

func TestCutOffVoterUnseatsNobody(t *testing.T) {
	for name, cut := range map[string]struct{ in, out bool }{"deaf": {in: true}, "mute": {out: true}, "both": {true, true}} {
		runOnFakeClock(t, name, func(t *testing.T) {
			e, leader := newEvidence(t, "a", "b", "c")
			term, lonely := leader.shard.lead.leads(), e.others(leader.id)[0]
			for _, id := range e.others(lonely) {
				e.net.setCut(id, lonely, cut.in)
				e.net.setCut(lonely, id, cut.out)
				e.lose(lonely, id)
			}
			e.lose(leader.id, lonely)
			e.wantNoElection(term, lonely)
			leader.mustDo(t, call.Write, "APPEND", "k", "w")
		})
	}
}

// Non-voters neither stand nor complete a majority, and the voters do not wait for them.
func TestNonvotersTakeNoPart(t *testing.T) { onFakeClock(t, testNonvotersTakeNoPart) }

func testNonvotersTakeNoPart(t *testing.T) {
	e := &evidence{voters: []string{"a", "b", "c"}}
	old := e.begin(t, "a", "b", "c", "x", "y")
	term, rest := old.shard.lead.leads(), e.others(old.id)
	e.lose(old.id, rest[1:]...)
	e.wantNoElection(term, rest[1:]...)
	for _, id := range []string{old.id, "x", "y"} {
		e.net.isolate(id, e.ids, true, true)
	}
	e.lose(old.id, rest[0])
	e.wantNextTerm(term, rest[:2]...)
}

// A voter that has just crashed names no leader, but refuses its vote while the leader does not answer.
func TestCrashedVoterCompletesNoMajority(t *testing.T) {
	onFakeClock(t, testCrashedVoterCompletesNoMajority)
}

func testCrashedVoterCompletesNoMajority(t *testing.T) {
	e, old := newEvidence(t, "a", "b", "c")
	term, rest := old.shard.lead.leads(), e.others(old.id)
	e.stop(rest[0])
	e.net.isolate(old.id, e.ids, true, true)
	tune := e.tune
	e.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		cfg.Witness, cfg.Started, cfg.Timing.absent = startWitness(t, witness.Crashed), time.Now(), time.Hour
	}
	e.start(rest[0])
	e.lose(old.id, rest[1])
	e.wantNoElection(term, rest...)
}

// A voter whose own timer has run out ignores TimeoutNow. Another that has lost the leader grants its pre-vote and its vote.
func TestVoterDropsLoyalty(t *testing.T) { onFakeClock(t, testVoterDropsLoyalty) }

func testVoterDropsLoyalty(t *testing.T) {
	e, old := newEvidence(t, "a", "b", "c")
	term, rest := old.shard.lead.leads(), e.others(old.id)
	candidate, voter := raft.ServerID(rest[0]), raft.ServerAddress(rest[1])
	sender, end := e.nodes[rest[0]].shard.current.Load().trans, old.shard.Probe().LastIndex
	header := sender.header(string(candidate))
	preVote := func(index uint64) bool { return e.preVote(rest[0], rest[1], term, index) }
	if preVote(end) {
		t.Error("a voter with a leader has granted a pre-vote")
	}
	e.lose(old.id, string(voter))
	e.eventually("the pre-vote is granted", func() bool { return preVote(end) })
	if preVote(end - 1) {
		t.Error("a pre-vote was granted to a shorter log")
	}
	var resp raft.RequestVoteResponse
	m := &raft.RequestVoteRequest{RPCHeader: header, Term: term + 1, LastLogIndex: end, LastLogTerm: term}
	if err := sender.RequestVote(raft.ServerID(voter), voter, m, &resp); err != nil || !resp.Granted {
		t.Errorf("the vote is not granted: %v", err)
	}
}

// Without evidence, the follower that misses the leader first is elected at its first attempt, if its log is the longer one.
func TestSilentLeaderIsReplacedAtFirstAttempt(t *testing.T) {
	for round := range 12 { // Raft's timers are random
		runOnFakeClock(t, fmt.Sprint(round), func(t *testing.T) {
			c := newTestCluster(t, "a", "b", "c")
			c.startAll()
			old := c.leader()
			rest := c.others(old.id)
			c.converge()
			c.net.setCut(old.id, rest[0], true)
			old.mustDo(t, call.Write, "APPEND", "k", "v")
			c.net.isolate(old.id, c.ids, true, true)
			r := c.nodes[rest[1]].shard.current.Load().raft
			c.eventually("the longer log stands", func() bool { return r.State() != raft.Follower })
			time.Sleep(old.shard.cfg.Timing.Heartbeat / 10)
			if r.State() != raft.Leader {
				t.Errorf("the voter with the longer log is a %v", r.State())
			}
		})
	}
}

// A candidate reports the term of its election while that is still being written, so that the next voter does not stand too.
func TestStandingShowsAtOnce(t *testing.T) { onFakeClock(t, testStandingShowsAtOnce) }

func testStandingShowsAtOnce(t *testing.T) {
	e := &evidence{}
	var slow atomic.Bool
	stalled, release := make(chan string, 3), make(chan struct{})
	e.wrap = func(id string, l LogStore) LogStore {
		return &slowTerms{l, func() {
			if slow.Load() {
				stalled <- id
				<-release
			}
		}}
	}
	old := e.begin(t, "a", "b", "c")
	term, rest := old.shard.lead.leads(), e.others(old.id)
	e.net.isolate(old.id, e.ids, true, true)
	slow.Store(true)
	e.lose(old.id, rest...)
	candidate := <-stalled
	if got := e.nodes[candidate].shard.Probe().Term; got != term+1 {
		t.Errorf("the candidate reports term %d, after %d", got, term)
	}
	slow.Store(false)
	close(release)
	e.wantNextTerm(term, rest...)
}

// slowTerms is a log that calls a function before it stores a number, such as the term.
type slowTerms struct {
	LogStore
	before func()
}

func (s *slowTerms) SetUint64(key []byte, n uint64) error {
	s.before()
	return s.LogStore.SetUint64(key, n)
}
