package shard

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
	"millrace/internal/format/epoch"
	"millrace/internal/service/witness"
)

// A replica whose disk may have lost the end of its log must not vouch for that log. Say A and B have acknowledged
// record 100, C is at 99, and all crash. If B has lost the record, B and C would elect a leader without it.
//
// So until a leader has confirmed its log, the replica asks all voters where their logs end, and supports only a
// candidate whose log is as new as any of them. That includes itself as a candidate. The node's doubt says what
// happens while a voter does not answer:
//
//	witness.Stopped   the replica asks nobody, and votes as usual
//	witness.Crashed   it waits until Timing.absent after the node's start, and then leaves that voter out
//	witness.Forgot    it waits for ever. It may also have forgotten a term, so it follows a leader only
//	                  once enough other voters show that there is no later one

// deferFactor times Timing.absent bounds the time for which a replica refuses candidates after a crash, because
// a voter has a newer log. That voter wins much sooner, unless the others cannot reach it.
const deferFactor = 3

// guard keeps a replica that is in doubt from voting and from following. Any goroutine may use it.
type guard struct {
	*shared

	checked       atomic.Pointer[witness.Doubt] // the doubt under which the other nodes have last shown no later voters; see raft_alone.go
	leaderApplied atomic.Uint64                 // how far the leader had come when this replica began to follow it

	mu        sync.Mutex
	confirmed *witness.Doubt            // guarded by mu, as all below; the last doubt that ended for this replica
	following admission                 // the leader that may confirm the log
	floor     uint64                    // no vote is given in this term or before; see floorLocked
	floorOf   *witness.Doubt            // for which floor was set
	deferNS   int64                     // on the stopwatch: since when candidates are refused for a newer log; 0: not yet
	gaveUp    bool                      // the replica has logged that it votes without a voter
	claimed   map[string]epoch.Position // where the logs of candidates ended, by node
}

// admission says that a leader was found fit while the node had a doubt, and how far that leader was.
type admission struct {
	doubt   *witness.Doubt
	end     epoch.Position // the log is confirmed when it is as long, in this term
	applied uint64
}

func newGuard(sh *shared) *guard { return &guard{shared: sh, claimed: map[string]epoch.Position{}} }

// doubt returns the node's doubt, or nil if it has none or a leader has confirmed this replica's log since.
func (g *guard) doubt() *witness.Doubt {
	if g.cfg.Witness == nil {
		return nil
	}
	d := g.cfg.Witness.Doubt()
	if d == nil {
		return nil
	}
	end, short := g.epochs.end()
	g.mu.Lock()
	defer g.mu.Unlock()
	if f := g.following; f.doubt == d && !short && end.Term >= f.end.Term && end.Index >= f.end.Index {
		g.confirmed = d
	}
	if g.confirmed == d {
		return nil
	}
	return d
}

// binds reports whether d restricts the votes of a replica.
func binds(d *witness.Doubt) bool {
	return d != nil && (d.Cause == witness.Forgot || d.Cause == witness.Crashed && !mutant.VouchesAfterCrash)
}

// forgot reports whether d says that the node has lost something.
func forgot(d *witness.Doubt) bool {
	return d != nil && d.Cause == witness.Forgot && !mutant.ForgettingIgnored
}

// counts reports whether other replicas may rely on the term of this one.
func (g *guard) counts() bool {
	d := g.doubt()
	if !forgot(d) {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.following.doubt == d
}

// unchecked reports whether d says that the node has forgotten, and the replica has not asked for later voters since.
func (g *guard) unchecked(d *witness.Doubt) bool { return forgot(d) && g.checked.Load() != d }

// rolledBack reports whether Raft must not go on leading, because of a finding since its election: the process was rolled
// back with its memory, or the only voter has forgotten.
func (g *guard) rolledBack(r raftRead) bool {
	d := g.doubt()
	switch {
	case d == nil:
		return false
	case g.alone(r):
		return g.unchecked(d)
	case !d.Running:
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.floorOf != d || r.CurrentTerm() <= g.floor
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
	if node == g.cfg.NodeID {
		return g.view()
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	v, err := g.cfg.AskLog(ctx, node, g.cfg.ID)
	if err != nil {
		return witness.View{}
	}
	return v
}

// survey is the answers of a shard's voters to one question. It lacks those that gave none.
type survey struct {
	voters []string
	views  map[string]witness.View
}

// survey asks all voters at once. It is shorter than an election, so that a silent voter does not prevent one.
func (g *guard) survey(ctx context.Context, voters []string) survey {
	views := make([]witness.View, len(voters))
	var wg sync.WaitGroup
	for i, node := range voters {
		wg.Go(func() { views[i] = g.ask(ctx, node, g.cfg.Timing.Heartbeat/2) })
	}
	wg.Wait()
	s := survey{voters, make(map[string]witness.View)}
	for i, v := range views {
		if v.Hosted {
			s.views[voters[i]] = v
		}
	}
	return s
}

func (s survey) complete() bool { return len(s.voters) > 0 && len(s.views) == len(s.voters) }

func (s survey) quorum() int { return len(s.voters)/2 + 1 }

// count returns the number of answers for which is returns true.
func (s survey) count(is func(witness.View) bool) (n int) {
	for _, v := range s.views {
		if is(v) {
			n++
		}
	}
	return n
}

// term returns the latest term among the answers.
func (s survey) term() (term uint64) {
	for _, v := range s.views {
		term = max(term, v.Term)
	}
	return term
}

// ballot is a candidate's request for a vote or a pre-vote.
type ballot struct {
	candidate string
	term      uint64
	end       epoch.Position // of the candidate's log
	pre       bool
}

// supports reports whether this replica may leave it to Raft whether b gets its vote. If so, ahead is the number of
// voters with an equal log that should stand before the candidate does.
func (g *guard) supports(ctx context.Context, b ballot) (ok bool, ahead int) {
	d := g.doubt()
	own, short := g.epochs.end()
	// With a short log, a leader would write records at indexes that its state has passed.
	if g.haltErr.Load() != nil || short && (b.candidate == g.cfg.NodeID || own.Compare(b.end) > 0) {
		return false, 0
	}
	complete := false
	if binds(d) {
		// This replica may have forgotten a change of members, but a candidate that is fit has not.
		v := g.ask(ctx, b.candidate, g.cfg.Timing.Heartbeat/2)
		if v.Old || !v.Hosted {
			v = g.view()
		}
		s := g.survey(ctx, v.Voters)
		if ok, ahead = g.judge(d, b, s); !ok || forgot(d) && !g.inOffice(ctx, v, s) {
			return false, 0
		}
		if g.doubt() != d { // an answer has brought a witness
			return false, 0
		}
		complete = s.complete()
		if n := s.count(func(v witness.View) bool { return v.Forgot }); n >= s.quorum() && forgot(d) && !b.pre {
			g.cfg.Witness.NoteMaybeLost(fmt.Sprintf("%d of the %d voters of shard %d have lost the ends of their logs", n, len(s.voters), g.cfg.ID))
		}
	}
	if d != nil && !complete && !b.pre {
		g.cfg.Witness.NoteVote()
	}
	return true, ahead
}

// inOffice reports whether the voters of a candidate, which have answered in s, are still those of the shard. A change of
// voters leaves a trace on half of the earlier ones at least. So silent nodes matter only if that many have forgotten.
func (g *guard) inOffice(ctx context.Context, candidate witness.View, s survey) bool {
	inst := g.current.Load()
	if inst == nil {
		return false
	}
	q := g.inquire(ctx, inst.raft)
	traceless := 2*s.count(func(v witness.View) bool { return v.Forgot }) >= len(s.voters)
	candidate.Forgot = candidate.Forgot || traceless
	return q.successor(candidate) == "" && (!traceless || q.suffices(true))
}

// resumes reports whether this replica should begin its log anew at its state, so that it can stand. That is so if the state
// is ahead of the logs of all voters. Their voters must agree, because the state does not tell who the members are.
func (g *guard) resumes(ctx context.Context) bool {
	own, short := g.epochs.end()
	if !short {
		return false
	}
	s := g.survey(ctx, g.view().Voters)
	objects := func(v witness.View) bool {
		return !v.Halted && (v.End.Compare(own) > 0 || v.Log != nil || !slices.Equal(v.Voters, s.voters))
	}
	return s.complete() && s.count(objects) == 0
}

// judge is supports for a replica whose votes are restricted.
func (g *guard) judge(d *witness.Doubt, b ballot, s survey) (ok bool, ahead int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if slices.Contains(s.voters, b.candidate) {
		g.claimed[b.candidate] = b.end
	}
	if !s.complete() && (forgot(d) || time.Since(g.cfg.Started) < g.cfg.Timing.absent) {
		return false, 0
	}
	if forgot(d) && g.floorLocked(d, s) >= b.term && !b.pre {
		return false, 0
	}
	newer := false
	for node, v := range s.views {
		stands := !v.Halted && (v.Old || slices.Contains(v.Voters, node)) && (s.complete() || !v.Forgot)
		// An only voter has written the next configuration itself. If it lacks that, it was rolled back.
		outdated := len(v.Voters) == 1 && v.Config != 0 && v.Config < s.views[b.candidate].Config
		if node == b.candidate || !stands || outdated {
			continue
		}
		switch order := g.endLocked(node, v, b).Compare(b.end); {
		case order > 0:
			newer = true
		case order == 0 && g.turn(s, node) < g.turn(s, b.candidate):
			ahead++
		}
	}
	if newer && (forgot(d) || !g.deferredLongLocked()) {
		return false, 0
	}
	if (newer || !s.complete()) && !g.gaveUp {
		g.gaveUp = true
		g.cfg.Logger.Warn("a replica votes after a crash without waiting any longer for a voter", "shard", g.cfg.ID, "voters", len(s.voters), "answers", len(s.views))
	}
	return true, ahead
}

// floorLocked returns the latest term that any voter had when all of them first answered. The replica may have
// voted in that term, and have forgotten it.
func (g *guard) floorLocked(d *witness.Doubt, s survey) uint64 {
	if g.floorOf != d {
		g.floor, g.floorOf = s.term(), d
	}
	return g.floor
}

// endLocked returns where the log of a voter ends. An older version tells its last term only when it stands.
// Until then that term is taken to be the candidate's, so that the longer log is the newer one.
func (g *guard) endLocked(node string, v witness.View, b ballot) epoch.Position {
	if !v.Old {
		return v.End
	}
	if p := g.claimed[node]; p.Index == v.End.Index {
		return p
	}
	return epoch.Position{Index: v.End.Index, Term: min(b.end.Term, v.Term)}
}

// turn orders the voters of a shard. Each shard begins at another one, so that no node leads them all.
func (g *guard) turn(s survey, node string) int {
	return (slices.Index(s.voters, node) + int(g.cfg.ID)) % len(s.voters)
}

// deferredLongLocked reports whether the voter with the newest log has had its time to win.
func (g *guard) deferredLongLocked() bool {
	now := max(1, g.watch.now())
	if g.deferNS == 0 {
		g.deferNS = now
	}
	return time.Duration(now-g.deferNS) > deferFactor*g.cfg.Timing.absent
}

// follows reports whether this replica, while the node has the doubt d, may follow the leader with the view v.
func (g *guard) follows(ctx context.Context, d *witness.Doubt, v witness.View) bool {
	if v.Old {
		v.Voters = g.view().Voters
	}
	a := admission{d, epoch.Position{Index: v.End.Index, Term: v.Term}, v.Applied}
	if !slices.Contains(v.Voters, g.cfg.NodeID) {
		if !v.Old {
			a.end = epoch.Position{} // it gets no vote before the leader has found it up to date
		}
	} else if forgot(d) {
		// A later leader may have had the vote of this replica. Then another of its voters must be among the answers.
		s := g.survey(ctx, v.Voters)
		intact := s.count(func(v witness.View) bool { return !v.Forgot && !v.Halted })
		if s.term() > v.Term || !s.complete() && intact <= len(s.voters)-s.quorum() {
			return false
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.following = a
	return true
}
