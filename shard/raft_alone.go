package shard

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/internal/service/witness"
)

// A replica takes its voters from its own log. If the log is from an earlier time, so are the voters:
//
//	copy of A   … 9                          voters A
//	B and C     … 9 … 14: voters A B C … 90
//
// A would elect itself without a single message, so no rule about votes can stop it. Therefore the only voter of a shard
// does not stand on Raft's timer. It first asks the nodes that its node knows of (witness.Circle), and stands only if none
// has a later configuration, or committed records that it lacks. A voter that has forgotten asks them too, before it supports
// a candidate. Timing.absent / 2 after the node's start, the wait for silent nodes ends, unless the node has forgotten.

var errNotAsked = errors.New("shard: the only voter has not asked the other nodes yet")

// voteTermKey is the first of the two keys under which Raft stores a vote.
const voteTermKey = "LastVoteTerm"

// inquiry is a survey of all nodes that may have a replica. Its voters are the nodes whose answers are awaited.
type inquiry struct {
	survey
	circle witness.Circle
	late   bool // the wait for silent nodes is over
}

// inquire asks the other nodes of the circle, and the members of this replica's configuration.
func (g *guard) inquire(ctx context.Context, r raftRead) inquiry {
	q := inquiry{circle: g.cfg.Witness.Circle(g.cfg.ID), late: time.Since(g.cfg.Started) >= g.cfg.Timing.absent/2}
	awaited := append([]string{g.cfg.NodeID}, q.circle.Awaited...)
	for _, s := range r.GetConfiguration().Configuration().Servers {
		awaited = append(awaited, string(s.ID))
	}
	distinct := func(nodes []string) []string { return slices.Compact(slices.Sorted(slices.Values(nodes))) }
	q.survey = g.survey(ctx, distinct(slices.Concat(awaited, q.circle.Nodes)))
	q.voters = distinct(awaited)
	return q
}

// suffices reports whether enough nodes have answered. A node that has forgotten never goes on without a majority of them.
func (q inquiry) suffices(forgot bool) bool {
	answers := 0
	for _, node := range q.voters {
		if q.views[node].Hosted {
			answers++
		}
	}
	if answers == len(q.voters) && !q.circle.Partial && !q.circle.Unplaced {
		return true
	}
	return q.late && (!forgot || answers >= q.quorum() && !q.circle.Unplaced)
}

// successor returns a node whose voters have taken the place of those in the view of a candidate, or "".
func (q inquiry) successor(candidate witness.View) string {
	for node, v := range q.views {
		later := v.End.Compare(candidate.End) > 0
		if v.Config != 0 && candidate.Config != 0 { // version 1.0 does not tell
			later = v.Config > candidate.Config && (later || v.Config <= v.Applied)
		}
		if later && (candidate.Forgot || !v.Forgot) && replaces(v.Voters, node, candidate.Voters) {
			return node
		}
	}
	return ""
}

// replaces reports whether the later voters, which a node knows, count against the earlier ones. They do not if a majority of
// them is among the earlier ones, apart from that node. Such a majority has forgotten, and the shard cannot go on without it.
func replaces(later []string, node string, earlier []string) bool {
	both := 0
	for _, voter := range later {
		if voter != node && slices.Contains(earlier, voter) {
			both++
		}
	}
	return len(later) > 0 && !sameVoters(later, earlier) && both <= len(later)/2
}

func sameVoters(a, b []string) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(node string) bool { return !slices.Contains(b, node) })
}

// ahead returns a node that has the voters of own, and has applied records that own lacks, or "".
func (q inquiry) ahead(own ownLog) string {
	for node, v := range q.views {
		fork := own.forkFrom(v)
		lacks := v.Applied > own.list.Last || fork != 0 && fork <= v.Applied
		if lacks && (v.Old || sameVoters(v.Voters, own.voters)) {
			return node
		}
	}
	return ""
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
	// A replica that is being filled passes through the configurations of the past.
	if end, short := s.epochs.end(); short || end.Index < s.leaderApplied.Load() {
		return false
	}
	q := s.inquire(ctx, r)
	if s.outdated(q) || !q.suffices(forgot(d)) || s.doubt() != d { // an answer may have brought a witness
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
func (s *solo) outdated(q inquiry) bool {
	r := s.raft.Load()
	own := s.ownLog(r)
	node := q.successor(s.view())
	if node == "" && s.alone(r) {
		node = q.ahead(own)
	}
	if node == "" {
		return false
	}
	if !s.warned {
		s.warned = true
		s.cfg.Logger.Warn("a replica does not lead, because another node has a later state of its shard", "shard", s.cfg.ID, "peer", node)
	}
	if fork := own.forkFrom(q.views[node]); fork != 0 && fork <= own.committed.Index {
		_ = s.refuse(own.conflict(fork, "which node %.8s lacks", node))
	}
	return true
}

// forkFrom returns the first index at which another replica is known to have a different record, or 0.
func (o ownLog) forkFrom(v witness.View) (index uint64) {
	if list := cmp.Or(v.Log, v.History); list != nil {
		index, _ = o.list.Fork(*list)
	}
	return index
}
