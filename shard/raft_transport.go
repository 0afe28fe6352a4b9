package shard

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/base/mutant"
	"millrace/shard/internal/format"
)

// errEnded refuses a message of an instance that has ended.
var errEnded = errors.New("shard: the raft instance has ended")

// endpoint is the transport of one Raft instance. It adds these rules to the transport
// that it wraps, and those of raft_rest.go, raft_ping.go, raft_stub.go and raft_inbox.go.
//
// Heartbeats go through Raft's main loop. On a fast path beside the loop, a heartbeat
// could raise the term just between the loop's check that it leads and its stamping of
// records: the records would carry a term in which this node was not elected.
//
// A closed endpoint sends nothing. A leader whose main loop waits for a disk goes on
// sending heartbeats from other goroutines, even after it has been told to shut down.
// They would keep the others from electing a leader.
//
// Records and snapshots wait for a replica that cannot be reached, until its node is
// connected and has opened it. Raft pauses after each failure in a row, for up to ten
// seconds, and nothing ends a pause early. A replica that is back would stay behind for
// as long, and if another one failed meanwhile the shard would be without a majority.
//
// A message commits no more than the records that it proves equal. Raft has a follower
// commit up to the end of its own log, even where that end is a suffix of an older term
// about which the message says nothing. A leader that was away would apply records that
// nobody else has. A new leader sends such a message when its replicating goroutine is
// paused between reading the end of the log and reading the commit index.
type endpoint struct {
	raft.Transport
	preVote  raft.WithPreVote
	reach    reacher // nil: nothing waits
	setbacks setbacks
	news     *announcer
	logEnd   *logEnd
	pings    sync.WaitGroup // those that the transport holds back; see raft_ping.go
	// wanted reports whether this replica leads in a term and replicates to a node.
	wanted func(node string, term uint64) bool
	// onDisk returns the last index up to which this replica's log is on its disk. A message
	// commits nothing beyond it: see unsynced.
	onDisk func() uint64
	// load cuts m to size, and replaces its stubs with their records; see raft_stub.go.
	load func(m *raft.AppendEntriesRequest) error
	// rest is called when a follower has stored m, before Raft hears of it. It may wait; see raft_rest.go.
	rest    func(m *raft.AppendEntriesRequest, took time.Duration)
	stand   *candidacy    // set before Raft starts
	checked chan raft.RPC // the requests that the inbox has passed
	closed  atomic.Bool
	once    sync.Once
	err     error
}

// reacher is a transport that knows which nodes it can reach.
type reacher interface {
	// Reach waits until a node can be reached or the transport is closed, for d at most,
	// and reports whether either is so.
	Reach(id raft.ServerID, d time.Duration) bool
	// Absent reports whether a message failed only because its node, which did answer,
	// has not opened the replica.
	Absent(err error) bool
}

// connector is a transport that counts its connections.
type connector interface {
	// Connections returns how often a node has been connected.
	Connections(id raft.ServerID) uint64
}

// connections returns a number that changes whenever the messages of a node may come from another process.
func (e *endpoint) connections(node string) uint64 {
	if c, ok := e.Transport.(connector); ok {
		return c.Connections(raft.ServerID(node))
	}
	return 0
}

// versioned is a transport that knows the versions of other nodes.
type versioned interface {
	// Serves reports whether a connected node serves a feature level.
	Serves(id raft.ServerID, level uint8) bool
}

func (e *endpoint) serves(id raft.ServerID, level uint8) bool {
	v, ok := e.Transport.(versioned)
	return !ok || v.Serves(id, level)
}

// reachFor is how long a message waits for a node before endpoint checks again whether
// the message is still wanted.
const reachFor = time.Second

// pausedPoll is the time between two looks whether moves are still paused.
const pausedPoll = 100 * time.Millisecond

// absentPause is the pause between the first two messages to a node that has not opened
// its replica. It doubles up to absentPauseMax, because a replica that has halted stays
// away for long.
const (
	absentPause    = 20 * time.Millisecond
	absentPauseMax = 640 * time.Millisecond
)

func newEndpoint(t raft.Transport, news *announcer, wanted func(node string, term uint64) bool) (*endpoint, error) {
	p, ok := t.(raft.WithPreVote)
	if !ok {
		// Raft would go on without pre-votes, and let a replica that was away unseat the
		// leader.
		return nil, fmt.Errorf("%w: transport %T has no pre-vote", ErrConfig, t)
	}
	r, _ := t.(reacher)
	return &endpoint{
		Transport: t, preVote: p, reach: r, news: news, wanted: wanted, checked: make(chan raft.RPC),
		logEnd: new(logEnd),
		onDisk: func() uint64 { return math.MaxUint64 },
		load:   func(*raft.AppendEntriesRequest) error { return nil },
		rest:   func(*raft.AppendEntriesRequest, time.Duration) {},
	}, nil
}

// isHeartbeat reports whether a message carries no records and tells no position.
// Heartbeats wait for nobody, because Raft's pauses between them are short.
func isHeartbeat(m *raft.AppendEntriesRequest) bool {
	return len(m.Entries) == 0 && m.PrevLogEntry == 0 && m.LeaderCommitIndex == 0
}

// patiently sends a message once its node can be reached, or need not be, and sends it
// again while the node has not opened its replica.
func (e *endpoint) patiently(id raft.ServerID, term uint64, send func() error) error {
	for pause := absentPause; ; pause = min(2*pause, absentPauseMax) {
		for e.patient(id, term) && !e.reach.Reach(id, reachFor) {
		}
		err := send()
		if err == nil || !e.patient(id, term) || !e.reach.Absent(err) {
			return err
		}
		time.Sleep(pause)
	}
}

// patient reports whether a message that cannot be delivered is to wait.
func (e *endpoint) patient(id raft.ServerID, term uint64) bool {
	return e.reach != nil && !e.closed.Load() && e.wanted(string(id), term)
}

// Consumer implements raft.Transport.
func (e *endpoint) Consumer() <-chan raft.RPC { return e.checked }

// SetHeartbeatHandler implements raft.Transport: there is no fast path.
func (e *endpoint) SetHeartbeatHandler(f func(raft.RPC)) {
	if mutant.HeartbeatFastPath {
		e.Transport.SetHeartbeatHandler(f)
	}
}

// shownBy returns the index up to which a follower that accepts m has the leader's log.
func shownBy(m *raft.AppendEntriesRequest) uint64 {
	if n := len(m.Entries); n > 0 {
		return m.Entries[n-1].Index
	}
	return m.PrevLogEntry
}

// AppendEntries implements raft.Transport.
func (e *endpoint) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(args) {
		return e.append(id, target, args, resp)
	}
	if err := e.load(args); err != nil {
		return err
	}
	began, commit := time.Now(), args.LeaderCommitIndex
	err := e.patiently(id, args.Term, func() error { return e.append(id, target, args, resp) })
	e.setbacks.noteRefusal(args.Term, string(id), err, 0)
	if err == nil && resp.Success {
		e.news.stored(id, args.Term, shownBy(args), args.LeaderCommitIndex)
		e.setbacks.noteStored(string(id), args, commit)
		e.rest(args, time.Since(began))
	}
	if mutant.AckBeforeCommit && err != nil && len(args.Entries) > 0 {
		*resp = raft.AppendEntriesResponse{Term: args.Term, Success: true}
		return nil
	}
	return err
}

func (e *endpoint) append(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if e.closed.Load() {
		return errEnded
	}
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, shownBy(args))
	if !mutant.CommitUnclamped {
		args.LeaderCommitIndex = min(args.LeaderCommitIndex, e.onDisk())
	}
	if len(args.Entries) == 0 && !isHeartbeat(args) {
		return e.ping(id, target, args, resp)
	}
	return e.Transport.AppendEntries(id, target, args, resp)
}

// announce tells a node that the log up to at is committed, and reports whether the node
// has taken it. The message leads in at.term, and waits for no node.
func (e *endpoint) announce(id raft.ServerID, self string, at format.Position) bool {
	args := &raft.AppendEntriesRequest{
		RPCHeader:    e.header(self),
		Term:         at.Term,
		PrevLogEntry: at.Index, PrevLogTerm: at.Term, LeaderCommitIndex: at.Index,
	}
	if mutant.AnnounceUnproved {
		args.PrevLogEntry, args.PrevLogTerm = 0, 0
	}
	var resp raft.AppendEntriesResponse
	send := func() error { return e.Transport.AppendEntries(id, raft.ServerAddress(id), args, &resp) }
	if t, ok := e.Transport.(prompt); ok {
		send = func() error { return t.Announce(id, args, &resp) }
	}
	return !e.closed.Load() && send() == nil && resp.Success
}

// AppendEntriesPipeline implements raft.Transport by declining, because every message must pass AppendEntries.
// Raft's pipeline can also deadlock after a follower has refused a message.
func (e *endpoint) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// RequestVote implements raft.Transport.
func (e *endpoint) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if e.closed.Load() {
		return errEnded
	}
	return e.stand.vote(args, resp, func() error { return e.Transport.RequestVote(id, target, args, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (e *endpoint) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if e.closed.Load() {
		return errEnded
	}
	send := func() error { return e.preVote.RequestPreVote(id, target, args, resp) }
	if !binds(e.stand.doubt()) {
		return send()
	}
	return e.stand.preVote(args, resp, send)
}

// InstallSnapshot implements raft.Transport.
func (e *endpoint) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	o, ok := data.(*offer)
	if !ok {
		return fmt.Errorf("%w: a snapshot is sent from a %T", ErrConfig, data)
	}
	out := &sending{offer: o, node: string(id), term: args.Term, setbacks: &e.setbacks}
	for out.paused() {
		if !e.patient(id, args.Term) {
			return errPaused
		}
		time.Sleep(pausedPoll)
	}
	// A snapshot takes a slot and a view of the state. That is not done before the receiver is
	// there, nor by a leader that has been replaced.
	var there raft.AppendEntriesResponse
	err := e.patiently(id, args.Term, func() error {
		return e.append(id, target, &raft.AppendEntriesRequest{RPCHeader: args.RPCHeader, Term: args.Term}, &there)
	})
	switch {
	case err != nil:
		return err
	case there.Term > args.Term:
		resp.RPCHeader, resp.Term = there.RPCHeader, there.Term
		return nil
	}
	out.streamed = e.serves(id, level.StreamedSnapshots)
	err = out.send(args, func() (bool, error) {
		if e.closed.Load() {
			return false, errEnded
		}
		err := e.Transport.InstallSnapshot(id, target, args, resp, out)
		return err == nil && resp.Success, err
	})
	if refused := err != nil && out.progress.SentBytes == 0; refused {
		for until := time.Now().Add(measurePause * out.measuring); time.Now().Before(until) && e.patient(id, args.Term); {
			time.Sleep(pausedPoll)
		}
	}
	return err
}

// measurePause is how many times longer a leader rests than it has worked, when a node of version 1.2 has refused a snapshot.
// Such a node can be asked only after the whole state was read.
const measurePause = 10

// callElection sends TimeoutNow, which makes a node start an election without pre-votes.
func (e *endpoint) callElection(id raft.ServerID, self string) error {
	if e.closed.Load() {
		return errEnded
	}
	return e.TimeoutNow(id, raft.ServerAddress(id), &raft.TimeoutNowRequest{RPCHeader: e.header(self)}, &raft.TimeoutNowResponse{})
}

// header returns the header that Raft puts on the messages of node self.
func (e *endpoint) header(self string) raft.RPCHeader {
	addr := e.EncodePeer(raft.ServerID(self), raft.ServerAddress(self))
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self), Addr: addr}
}

// Close implements raft.WithClose. It may be called again.
func (e *endpoint) Close() error {
	e.closed.Store(true)
	e.once.Do(func() {
		if c, ok := e.Transport.(raft.WithClose); ok {
			e.err = c.Close()
		}
	})
	return e.err
}
