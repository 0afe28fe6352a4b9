package shard

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/shard/internal/votes"
)

// A replica takes its voters from its own log. If the log is from an earlier time, so are the voters, and an only voter would elect
// itself without a single message. Therefore it does not stand on Raft's timer. It first asks the nodes that its node knows of
// (witness.Circle), and package votes decides by their answers.

var errNotAsked = errors.New("shard: the only voter has not asked the other nodes yet")

// voteTermKey is the first of the two keys under which Raft stores a vote.
const voteTermKey = "LastVoteTerm"

// inquire asks the other nodes of the circle, and the members of this replica's configuration.
func (g *guard) inquire(ctx context.Context, r raftRead) votes.Inquiry {
	circle := g.cfg.Witness.Circle(g.cfg.ID)
	q := votes.Inquiry{Partial: circle.Partial, Unplaced: circle.Unplaced, WaitOver: time.Since(g.cfg.Started) >= g.cfg.Timing.absent/2}
	awaited := append([]string{g.cfg.NodeID}, circle.Awaited...)
	for _, s := range r.GetConfiguration().Configuration().Servers {
		awaited = append(awaited, string(s.ID))
	}
	distinct := func(nodes []string) []string { return slices.Compact(slices.Sorted(slices.Values(nodes))) }
	q.Survey = g.survey(ctx, distinct(slices.Concat(awaited, circle.Nodes)))
	q.Voters = distinct(awaited)
	return q
}

// solo holds the elections of a shard's only voter, and checks the voters of a leader that learns that it has forgotten.
// It belongs to one Raft instance, and does nothing without a Witness.
type solo struct {
	*guard
	raft     atomic.Pointer[raft.Raft] // nil while Raft starts
	needed   wake.Signal               // there may be something to do
	approved atomic.Uint64             // the term in which the replica may vote for itself alone
	warned   bool                      // owned by run
}

// alone reports whether this replica is the only voter of r's newest configuration, and has to ask before it stands.
func (g *guard) alone(r raftRead) bool {
	return g.cfg.Witness != nil && slices.Equal(votersOf(r), []string{g.cfg.NodeID})
}

// mayVote returns an error if Raft must not store a vote in term. That keeps Raft from winning if its timer runs out before run has put it off.
func (s *solo) mayVote(term uint64) error {
	if r := s.raft.Load(); r != nil && r.State() == raft.Candidate && s.alone(r) && term != s.approved.Load() {
		return errNotAsked
	}
	return nil
}

// busy reports whether run has something to do.
func (s *solo) busy() bool {
	r := s.raft.Load()
	if r.State() == raft.Leader {
		return s.unchecked(s.doubt())
	}
	return s.alone(r)
}

// run works until ctx ends. It hands its requests for Raft to the channel, and does not stand before first.
func (s *solo) run(ctx context.Context, to chan<- raft.RPC, first time.Time) {
	heartbeat, r := s.cfg.Timing.Heartbeat, s.raft.Load()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	for {
		for s.busy() {
			now := readRole(r)
			led := now.leader != "" && time.Since(r.LastContact()) < heartbeat*3/4
			switch {
			case now.leads:
				s.check(ctx)
			case !led:
				// A heartbeat without a sender puts Raft's timer off, and names no leader.
				handTo(ctx, to, &raft.AppendEntriesRequest{RPCHeader: header, Term: now.term})
				if !time.Now().Before(first) && s.mayStand(ctx) && readRole(r) == (role{term: now.term}) {
					s.approved.Store(now.term + 1)
					handTo(ctx, to, &raft.TimeoutNowRequest{RPCHeader: header})
					s.awaitTerm(ctx, now.term)
				}
			}
			if !tick.Sleep(ctx, heartbeat/standPolls) {
				return
			}
		}
		select {
		case <-s.needed:
		case <-ctx.Done():
			return
		}
	}
}

// awaitTerm waits while Raft stands after term, which takes two syncs. A heartbeat in between would undo the election.
func (s *solo) awaitTerm(ctx context.Context, term uint64) {
	r := s.raft.Load()
	for r.State() == raft.Candidate && r.CurrentTerm() <= term+1 && tick.Sleep(ctx, takeoverPoll) {
	}
}

// handTo gives Raft a request, and waits until Raft has acted on it.
func handTo[T *raft.AppendEntriesRequest | *raft.TimeoutNowRequest](ctx context.Context, to chan<- raft.RPC, m T) {
	done := make(chan raft.RPCResponse, 1)
	select {
	case to <- raft.RPC{Command: m, RespChan: done}:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// mayStand reports whether the only voter may elect itself now.
func (s *solo) mayStand(ctx context.Context) bool {
	d, r := s.doubt(), s.raft.Load()
	if rules.StandAlone(s.voter(d), s.leaderApplied.Load()) != votes.None {
		return false
	}
	if q := s.inquire(ctx, r); s.outdated(q) || rules.HeardEnough(causeOf(d), q) != votes.None {
		return false
	}
	if s.doubt() != d { // an answer has brought a witness
		return false
	}
	s.checked.Store(d)
	return true
}

// check ends the term of a leader that has forgotten, if its voters are outdated.
func (s *solo) check(ctx context.Context) {
	d, r := s.doubt(), s.raft.Load()
	if !s.unchecked(d) || s.alone(r) { // the supervisor ends the term of an only voter at once
		return
	}
	if s.outdated(s.inquire(ctx, r)) {
		s.orders.replaceSoon(causeRolledBack)
		<-ctx.Done()
		return
	}
	s.checked.Store(d)
	s.orders.look.Send()
}

// outdated reports whether an answer shows that the shard has gone on without this replica. If the replica has gone on too, it halts.
func (s *solo) outdated(q votes.Inquiry) bool {
	own := s.ownLog(s.raft.Load())
	node, f := rules.Superseded(own.Log, s.view(), q)
	if f.Clause == votes.None {
		return false
	}
	if !s.warned {
		s.warned = true
		s.cfg.Logger.Warn("a replica does not lead, because another node has a later state of its shard", "shard", s.cfg.ID, "peer", node)
	}
	if f.Halt {
		_ = s.refuse(own.conflict(f.Fork, "which node %.8s lacks", node))
	}
	return true
}
