package shard

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/tick"
	"millrace/shard/epoch"
	"millrace/shard/internal/votes"
	"millrace/shard/witness"
)

var (
	errNoLeaderLog = errors.New("shard: the replica cannot compare its log with that of the sender yet")
	errInDoubt     = errors.New("shard: the replica does not vouch for its log yet")
)

// inbox stands between the transport and one Raft instance. It checks each new leader for a conflict (raft_conflict.go), and
// keeps requests from Raft while the replica is in doubt (raft_doubt.go). One goroutine runs it, so requests keep their order.
type inbox struct {
	*guard
	raft *raft.Raft
	ctx  context.Context // ends with the instance
	// connections is endpoint.connections.
	connections func(node string) uint64
	// applying is fsm.applying.
	applying *atomic.Uint64
	takeover *takeover

	// The leader whose messages pass unchecked, and the replica's doubt when it was checked. A node that
	// was rolled back may lead a term for the second time, so the check holds for one connection.
	leader     string
	term       uint64
	connection uint64
	checked    *witness.Doubt
	voted      uint64 // the highest term of a request for a vote that Raft has got
}

// run hands the requests that may pass from one channel to the other, until the instance ends.
func (in *inbox) run(from <-chan raft.RPC, to chan<- raft.RPC) {
	defer in.cfg.CopyRoom.release(in.cfg.ID)
	for {
		var rpc raft.RPC
		select {
		case rpc = <-from:
		case was := <-in.takeover.stand:
			supportsOther := in.voted > was.term || in.takeover.yields() // Raft may have yet to act on that request
			if readRole(in.raft) != was || supportsOther || in.alone(in.raft) {
				continue
			}
			in.takeover.stood.Store(was.term)
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
			rpc = raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}, RespChan: make(chan raft.RPCResponse, 1)}
		case <-in.ctx.Done():
			return
		}
		if !in.passes(&rpc) {
			continue
		}
		if m, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !isHeartbeat(m) {
			rpc.Command = in.throttle(m)
		}
		select {
		case to <- rpc:
		case <-in.ctx.Done():
			return
		}
	}
}

// maxUnapplied is the number of committed records that may wait for a follower's applier. It is well below the 128 batches
// at which Raft's main loop waits for the applier, and answers no heartbeat.
const maxUnapplied = 64

// throttle returns the message that Raft gets for m. A follower runs a long record after its leader, which has gone on by then.
// If a majority answered no heartbeats meanwhile, the leader would step down. So while the applier is far behind, Raft stores
// new records but does not learn that they are committed. Each message first waits a moment for the applier, which slows the
// leader down if it needs this follower.
func (in *inbox) throttle(m *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	for until := in.watch.now() + int64(in.cfg.Timing.Heartbeat/10); in.applierLags(); {
		if in.watch.now() >= until || !tick.Sleep(in.ctx, time.Millisecond) {
			uncommitted := *m
			uncommitted.LeaderCommitIndex = min(m.LeaderCommitIndex, in.raft.CommitIndex())
			return &uncommitted
		}
	}
	return m
}

func (in *inbox) applierLags() bool {
	applying := in.applying.Load()
	return applying != 0 && in.raft.CommitIndex() >= applying+maxUnapplied
}

// passes reports whether Raft may have a request, which it may have changed. If not, it has answered the request.
func (in *inbox) passes(rpc *raft.RPC) bool {
	var err error
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		err = in.checkAppend(m)
	case *raft.InstallSnapshotRequest:
		err = in.checkSnapshot(m)
		in.receive(rpc, m)
	case *raft.RequestPreVoteRequest:
		if ok, _ := in.supports(in.ctx, preBallot(m)); !ok {
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: in.raft.CurrentTerm()}, nil)
			return false
		}
		if in.favours(preBallot(m)) {
			in.takeover.yield()
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: m.Term, Granted: true}, nil)
			return false
		}
	case *raft.RequestVoteRequest:
		if in.missesLeader() {
			disloyal := *m
			// Without this flag Raft refuses its vote while it names a leader.
			disloyal.LeadershipTransfer = true //nolint:forbidigo // a field of the request, not the call that can block
			rpc.Command = &disloyal
		}
		if ok, _ := in.supports(in.ctx, ballotOf(m)); !ok {
			rpc.Respond(&raft.RequestVoteResponse{RPCHeader: header, Term: in.raft.CurrentTerm()}, nil)
			return false
		}
		if in.takeover.leaderIsGone(in.raft.CurrentTerm()) {
			in.voted = max(in.voted, m.Term)
		}
	case *raft.TimeoutNowRequest:
		if !votes.StandsOnOrder(causeOf(in.doubt())) {
			err = errInDoubt
		}
	}
	if err != nil {
		rpc.Respond(nil, err)
	}
	return err == nil
}

// favours reports whether to grant a pre-vote that Raft would refuse only for the sake of a leader that this replica misses too.
func (in *inbox) favours(b votes.Ballot) bool {
	own, _ := in.epochs.end()
	return in.missesLeader() && votes.Favours(b, in.raft.CurrentTerm(), own)
}

// missesLeader reports whether the leader was found gone, or has sent this follower nothing for most of a heartbeat timeout.
// A leader whose disk hangs, or whose replica has halted, gives no other sign.
func (in *inbox) missesLeader() bool {
	now := readRole(in.raft)
	silent := now.leader != "" && !now.leads && time.Since(in.raft.LastContact()) > in.cfg.Timing.Heartbeat*3/4
	return silent || in.takeover.leaderIsGone(now.term)
}

func preBallot(m *raft.RequestPreVoteRequest) votes.Ballot {
	return votes.Ballot{Candidate: string(m.ID), Term: m.Term, End: epoch.Position{Index: m.LastLogIndex, Term: m.LastLogTerm}, Pre: true}
}

func ballotOf(m *raft.RequestVoteRequest) votes.Ballot {
	return votes.Ballot{Candidate: string(m.ID), Term: m.Term, End: epoch.Position{Index: m.LastLogIndex, Term: m.LastLogTerm}}
}

// closed returns why the replica follows no leader any more, or nil.
func (in *inbox) closed() error {
	if err := in.haltErr.Load(); err != nil {
		return *err
	}
	if in.outdated.Load() {
		return errOutdated
	}
	return nil
}

func (in *inbox) checkAppend(m *raft.AppendEntriesRequest) error {
	if err := in.closed(); err != nil {
		return err
	}
	d := in.doubt()
	known := m.Term == in.term && string(m.ID) == in.leader && in.connections(in.leader) == in.connection
	if !known || d != nil && d != in.checked {
		if _, err := in.checkLeader(string(m.ID), m.Term); err != nil {
			return err
		}
	}
	return nil
}

// checkSnapshot also claims room, and stores the epochs of the leader, because the snapshot takes the place of their records.
func (in *inbox) checkSnapshot(m *raft.InstallSnapshotRequest) error {
	if err := in.closed(); err != nil {
		return err
	}
	v, err := in.checkLeader(string(m.ID), m.Term)
	if err != nil || v.Log == nil || m.Term != in.term || m.LastLogIndex <= in.gate.index.Load() {
		return err
	}
	if err := in.claimRoom(m, v.Voters); err != nil {
		return err
	}
	return in.cfg.Log.Set(epochsKey, v.Log.Encode(m.LastLogIndex))
}

// checkLeader asks the sender of a message for its log, and returns an error if Raft must not hear from it.
func (in *inbox) checkLeader(leader string, term uint64) (witness.View, error) {
	own, d, connection := in.ownLog(in.raft), in.doubt(), in.connections(leader) // before the answer, which then covers all of this
	v := in.ask(in.ctx, leader, in.cfg.Timing.Probe)
	if v.Log != nil && v.Term == term {
		if err := in.refuse(own.against(leader, v)); err != nil {
			return v, err
		}
	}
	switch {
	case term < own.Term:
		return v, nil // Raft refuses the message, and so deposes its sender
	case v.Log == nil || v.Term != term:
		return v, errNoLeaderLog
	}
	if d != nil && !in.follows(in.ctx, d, v) {
		return v, errInDoubt
	}
	in.leaderApplied.Store(v.Applied)
	in.leader, in.term, in.connection, in.checked = leader, term, connection, d
	return v, nil
}

// candidacy lets a replica that is in doubt stand for election only if it would vote for itself.
type candidacy struct {
	*guard
	ctx context.Context // ends with the instance
}

// standPolls is the number of times in a heartbeat timeout that a candidate in doubt tries again.
const standPolls = 10

// preVote sends the pre-vote m with send, once the replica may stand. A voter that is in doubt refuses until it reaches all
// the others, so the request is repeated. After a crash of all nodes, the election then follows the start of the last one at once.
func (c candidacy) preVote(m *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse, send func() error) error {
	heartbeat := c.cfg.Timing.Heartbeat
	ctx, cancel := context.WithTimeout(c.ctx, 2*heartbeat) // Raft has begun its next attempt by then
	defer cancel()
	for waited := false; ; {
		if c.resumes(ctx) {
			c.orders.replaceSoon(causeResume)
		}
		ok, ahead := c.supports(ctx, preBallot(m))
		pause := heartbeat / standPolls
		if ok && ahead > 0 && !waited { // candidates that stood at the same moment would split the votes
			pause, waited = time.Duration(ahead)*heartbeat/4, true
		} else if ok {
			if err := send(); !binds(c.doubt()) || err == nil && (resp.Granted || resp.Term > m.Term) {
				return err
			}
		}
		if !tick.Sleep(ctx, pause) || !c.stands(m.Term) {
			*resp = raft.RequestPreVoteResponse{}
			return nil
		}
	}
}

// stands reports whether Raft still seeks pre-votes for term.
func (c candidacy) stands(term uint64) bool {
	r := c.roles()
	return r != nil && r.State() == raft.Candidate && r.CurrentTerm() < term
}

// vote sends the request for a vote m with send, if the replica may stand. Otherwise the vote counts as refused.
func (c candidacy) vote(m *raft.RequestVoteRequest, resp *raft.RequestVoteResponse, send func() error) error {
	d := c.doubt()
	if ok, _ := c.supports(c.ctx, ballotOf(m)); !ok {
		return nil
	}
	err := send()
	if now := c.doubt(); now != d && now != nil { // the voter was a witness
		resp.Granted = false
	}
	return err
}
