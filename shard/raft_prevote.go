package shard

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"millrace/call"
)

const (
	// prevotePoll is the time between two questions whether a voter still follows a leader.
	prevotePoll = 50 * time.Millisecond
	// prevoteProbe bounds one of them. It is short, because the end of a Raft instance waits for it.
	prevoteProbe = 250 * time.Millisecond
)

var errElectionOver = errors.New("shard: the election is over")

// A voter refuses a pre-vote while it follows a leader, and if its own log is longer. When a leader is gone, both
// reasons can meet. Say node A has a longer log than node B:
//
//	1.2 s  A misses the leader, and asks B      refused: B still follows the leader
//	1.9 s  B misses the leader, and asks A      refused: the log of A is longer
//	3.1 s  the election of A is over; it asks   granted
//
// So A watches B, and asks again at 1.9 s. If the logs are equal it does not, because B is about to be elected, and two
// candidates would split the votes.

// askAgain reports whether to ask a voter again that has refused the pre-vote m. It may wait as long as an election lasts.
func (s *supervisor) askAgain(node string, m *raft.RequestPreVoteRequest) bool {
	endNS := s.watch.now() + int64(2*s.cfg.Timing.Heartbeat)
	return awaitLeaderless(m, func() (call.Probe, error) {
		if r := s.roles(); r == nil || r.State() != raft.Candidate || r.CurrentTerm() >= m.Term || s.watch.now() > endNS {
			return call.Probe{}, errElectionOver
		}
		ctx, cancel := context.WithTimeout(context.Background(), prevoteProbe)
		defer cancel()
		return s.cfg.Prober.Probe(ctx, node, s.cfg.ID)
	})
}

// awaitLeaderless waits until a voter whose log is shorter than that of the candidate in m follows no leader. It reports false
// for another voter, and when probe fails.
func awaitLeaderless(m *raft.RequestPreVoteRequest, probe func() (call.Probe, error)) bool {
	for ; ; time.Sleep(prevotePoll) {
		switch p, err := probe(); {
		case err != nil || !p.Hosted || p.Term >= m.Term || p.LastIndex >= m.LastLogIndex:
			return false
		case p.Leader == "":
			return true
		}
	}
}
