package shard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
	"millrace/shard/epoch"
	"millrace/shard/internal/votes"
	"millrace/shard/witness"
)

// A replica whose disk may have lost the end of its log must not vouch for that log until a leader has confirmed it.
// Package votes has the rules. This file gathers their facts, and remembers what they need from one question to the next.

// rules decides about votes, leaders and conflicts.
var rules votes.Rules

// deferFactor times Timing.absent bounds the time for which a replica refuses candidates after a crash, because
// a voter has a newer log. That voter wins much sooner, unless the others cannot reach it.
const deferFactor = 3

// guard keeps a replica that is in doubt from voting and from following. Any goroutine may use it.
type guard struct {
	*shared

	checked       atomic.Pointer[witness.Doubt] // the doubt under which the other nodes have last shown no later voters; see raft_alone.go
	leaderApplied atomic.Uint64                 // how far the leader had come when this replica began to follow it

	dropped       atomic.Pointer[witness.Doubt] // of this replica alone, after DropState; it takes the place of the node's until it has ended
	markedDropped bool                          // droppedKey is set; owned by the supervisor

	mu        sync.Mutex
	confirmed *witness.Doubt // guarded by mu, as all below; the last doubt that ended for this replica
	following admission      // the leader that may confirm the log
	floor     votes.Floor    // of the terms in which the replica may have voted
	floorOf   *witness.Doubt // for which floor was set
	deferNS   int64          // on the stopwatch: since when candidates are refused for a newer log; 0: not yet
	gaveUp    bool           // the replica has logged that it votes without a voter
}

// admission says that a leader was found fit while the node had a doubt, and how far that leader was.
type admission struct {
	doubt   *witness.Doubt
	end     epoch.Position // see votes.Goal
	applied uint64
}

func newGuard(sh *shared) *guard { return &guard{shared: sh} }

// raised returns the doubt that applies to this replica unless a leader has confirmed its log, or nil.
func (g *guard) raised() *witness.Doubt {
	if g.cfg.Witness == nil {
		return nil
	}
	return cmp.Or(g.dropped.Load(), g.cfg.Witness.Doubt())
}

// doubt returns the replica's doubt, or nil if it has none or a leader has confirmed its log since.
func (g *guard) doubt() *witness.Doubt {
	d := g.raised()
	if d == nil {
		return nil
	}
	end, short := g.epochs.end()
	g.mu.Lock()
	defer g.mu.Unlock()
	if f := g.following; f.doubt == d && rules.Confirmed(end, short, f.end) {
		g.confirmed = d
	}
	if g.confirmed != d {
		return d
	}
	if g.dropped.CompareAndSwap(d, nil) {
		return g.raised() // the node's, which the leader's next message ends
	}
	return nil
}

// causeOf returns the cause of d. A replica without a doubt acts like one that was stopped in order.
func causeOf(d *witness.Doubt) witness.Cause {
	switch {
	case d == nil, d.Cause == witness.Crashed && mutant.VouchesAfterCrash:
		return witness.Stopped
	case d.Cause == witness.Forgot && mutant.ForgettingIgnored:
		return witness.Crashed
	}
	return d.Cause
}

// binds reports whether d restricts the votes of a replica.
func binds(d *witness.Doubt) bool { return causeOf(d) != witness.Stopped }

// forgot reports whether d says that the node has lost something.
func forgot(d *witness.Doubt) bool { return causeOf(d) == witness.Forgot }

// voter returns the facts about this replica under the doubt d.
func (g *guard) voter(d *witness.Doubt) votes.Voter {
	me := votes.Voter{Node: g.cfg.NodeID, Doubt: causeOf(d), Halted: g.haltErr.Load() != nil}
	me.End, me.Short = g.epochs.end()
	me.WaitOver = time.Since(g.cfg.Started) >= g.cfg.Timing.absent
	g.mu.Lock()
	defer g.mu.Unlock()
	me.Floor = g.floorLocked(d)
	me.DeferOver = g.deferNS != 0 && time.Duration(g.watch.now()-g.deferNS) > deferFactor*g.cfg.Timing.absent
	return me
}

func (g *guard) floorLocked(d *witness.Doubt) votes.Floor {
	if g.floorOf != d {
		return votes.Floor{}
	}
	return g.floor
}

// counts reports whether other replicas may rely on the term of this one.
func (g *guard) counts() bool {
	d := g.doubt()
	if d == nil {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return rules.TellsTerm(causeOf(d), g.following.doubt == d)
}

// unchecked reports whether d says that the node has forgotten, and the replica has not asked for later voters since.
func (g *guard) unchecked(d *witness.Doubt) bool { return forgot(d) && g.checked.Load() != d }

// rolledBack reports whether Raft must not go on leading, because of a finding since its election: the process was rolled
// back with its memory, or the only voter has forgotten.
func (g *guard) rolledBack(r raftRead) bool {
	d := g.doubt()
	if d == nil {
		return false
	}
	l := votes.Leading{Term: r.CurrentTerm(), Floor: g.voter(d).Floor, Alone: g.alone(r), Unchecked: g.unchecked(d), Running: d.Running}
	return rules.StepDown(l) != votes.None
}

// led notes that this replica leads, so that its election has confirmed its log. It reports false if the replica must step down.
func (g *guard) led(r raftRead) bool {
	d := g.doubt()
	if d == nil {
		return true
	}
	if g.rolledBack(r) {
		return false
	}
	if g.unchecked(d) {
		return true // solo.check decides
	}
	if forgot(d) && g.alone(r) {
		g.cfg.Witness.NoteMaybeLost(fmt.Sprintf("it has lost the end of its log, and is the only voter of shard %d", g.cfg.ID))
	}
	end, _ := g.epochs.end()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.confirmed, g.following = d, admission{d, end, g.gate.index.Load()}
	return true
}

// Confirmed reports whether the node's doubt d has ended for this replica: a leader has confirmed its log, and it has applied
// as much as that leader had. A replica that has halted or was split takes part in nothing that a doubt could harm.
func (s *Shard) Confirmed(d *witness.Doubt) bool {
	if s.Halted() != nil || s.over.Load() != nil {
		return true
	}
	g := s.guard
	g.doubt() // sets g.confirmed
	if term := s.leads(); term != 0 && !s.writes.isReady(term) {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.confirmed == d && s.Applied() >= g.following.applied
}

// LogView tells another replica where the log of this one ends.
func (s *Shard) LogView() witness.View { return s.guard.view() }

func (g *guard) view() witness.View {
	if g.haltErr.Load() != nil {
		return witness.View{Hosted: true, Halted: true}
	}
	inst := g.current.Load()
	if inst == nil {
		return witness.View{}
	}
	now, d := readRole(inst.raft), g.doubt()
	v := witness.View{Hosted: true, Forgot: forgot(d), Doubts: binds(d), Term: now.term, Applied: g.gate.index.Load(), Voters: votersOf(inst.raft)}
	v.End, _ = g.epochs.end()
	v.Config = g.configIndex()
	if list := g.epochs.all(); now.leads && leads(inst.raft, now.term) && !g.rolledBack(inst.raft) {
		v.Log = &list
	} else if !slices.Contains(v.Voters, g.cfg.NodeID) {
		v.History = g.epochs.leadingTo(g.epochs.lastCommitted(0))
	}
	return v
}

// votersOf returns the voters of the newest configuration in a log.
func votersOf(r raftRead) (voters []string) {
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		}
	}
	return voters
}

// ask returns the view of a node's replica, or the zero View if there is no answer in time.
func (g *guard) ask(ctx context.Context, node string, within time.Duration) witness.View {
	v, _ := g.tryAsk(ctx, node, within)
	return v
}

// tryAsk is ask, and also reports whether the node has answered.
func (g *guard) tryAsk(ctx context.Context, node string, within time.Duration) (witness.View, bool) {
	if node == g.cfg.NodeID {
		return g.view(), true
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	v, err := g.cfg.AskLog(ctx, node, g.cfg.ID)
	if err != nil {
		return witness.View{}, false
	}
	return v, true
}

// survey asks all voters at once. It is shorter than an election, so that a silent voter does not prevent one.
func (g *guard) survey(ctx context.Context, voters []string) votes.Survey {
	views, spoke := make([]witness.View, len(voters)), make([]bool, len(voters))
	var wg sync.WaitGroup
	for i, node := range voters {
		wg.Go(func() { views[i], spoke[i] = g.tryAsk(ctx, node, g.cfg.Timing.Heartbeat/2) })
	}
	wg.Wait()
	s := votes.Survey{Voters: voters}
	for i, node := range voters {
		switch {
		case views[i].Hosted:
			s.Answers = append(s.Answers, votes.Answer{Node: node, View: views[i]})
		case spoke[i]:
			s.Empty = append(s.Empty, node)
		}
	}
	return s
}

// supports reports whether this replica may leave it to Raft whether b gets its vote. If so, ahead is the number of
// voters with an equal log that should stand before the candidate does.
func (g *guard) supports(ctx context.Context, b votes.Ballot) (ok bool, ahead int) {
	d := g.doubt()
	me := g.voter(d)
	var p votes.Poll
	if binds(d) {
		if me, p, ok = g.poll(ctx, d, b); !ok {
			return false, 0
		}
	}
	objection := rules.Vote(me, b, p)
	newer, ahead := rules.Rivals(b, p.Voters, g.cfg.ID)
	if objection == votes.NewerLog && !forgot(d) {
		g.beginDeferring()
	}
	if objection != votes.None {
		return false, 0
	}
	if binds(d) && (newer || !p.Voters.Complete()) {
		g.noteGivingUp(p.Voters)
	}
	if d != nil && !b.Pre {
		g.noteVote(d, p.Voters)
	}
	return true, ahead
}

// poll asks the other nodes about a ballot. It reports false if the replica has ended, or has a new doubt by then.
func (g *guard) poll(ctx context.Context, d *witness.Doubt, b votes.Ballot) (me votes.Voter, p votes.Poll, ok bool) {
	p.Candidate = g.ask(ctx, b.Candidate, g.cfg.Timing.Heartbeat/2)
	if !p.Candidate.Hosted {
		p.Candidate = g.view()
	}
	p.Voters = g.survey(ctx, p.Candidate.Voters)
	me = g.voter(d)
	me.Floor = g.remember(d, p.Voters)
	if me.Consults(p.Voters) {
		inst := g.current.Load()
		if inst == nil {
			return me, p, false
		}
		p.Circle = g.inquire(ctx, inst.raft)
	}
	return me, p, g.doubt() == d // an answer may have brought a witness
}

// remember keeps and returns the floor that s shows.
func (g *guard) remember(d *witness.Doubt, s votes.Survey) votes.Floor {
	g.mu.Lock()
	defer g.mu.Unlock()
	floor := g.floorLocked(d).After(s)
	if g.raised() == d { // otherwise it would replace the floor of a newer doubt
		g.floor, g.floorOf = floor, d
	}
	return floor
}

// beginDeferring starts the time in which a voter with a newer log may win, unless it runs already.
func (g *guard) beginDeferring() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.deferNS == 0 {
		g.deferNS = max(1, g.watch.now())
	}
}

// noteGivingUp logs once that the replica no longer waits for a voter.
func (g *guard) noteGivingUp(s votes.Survey) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.gaveUp {
		g.gaveUp = true
		g.cfg.Logger.Warn("a replica votes after a crash without waiting any longer for a voter", "shard", g.cfg.ID, "voters", len(s.Voters), "answers", len(s.Answers))
	}
}

// noteVote tells the witness of a vote under the doubt d that may lose writes.
func (g *guard) noteVote(d *witness.Doubt, s votes.Survey) {
	if n := s.Forgetful(); forgot(d) && n > len(s.Voters)/2 {
		g.cfg.Witness.NoteMaybeLost(fmt.Sprintf("%d of the %d voters of shard %d have lost the ends of their logs", n, len(s.Voters), g.cfg.ID))
	}
	if !s.Complete() {
		g.cfg.Witness.NoteVote()
	}
}

// resumes reports whether this replica should begin its log anew at its state, so that it can stand.
func (g *guard) resumes(ctx context.Context) bool {
	me := g.voter(g.doubt())
	return me.Short && rules.Resumes(me, g.survey(ctx, g.view().Voters))
}

// follows reports whether this replica, while the node has the doubt d, may follow the leader with the view v.
func (g *guard) follows(ctx context.Context, d *witness.Doubt, v witness.View) bool {
	if me := g.voter(d); me.Wary() && rules.Follow(me, v.Term, g.survey(ctx, v.Voters)) != votes.None {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.following = admission{d, votes.Goal(g.cfg.NodeID, v), v.Applied}
	return true
}
