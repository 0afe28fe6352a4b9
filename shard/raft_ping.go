package shard

import (
	"sync"

	"github.com/hashicorp/raft"
)

// prompt is a transport that may hold AppendEntries without records back for a while, and
// sends them at once on request.
type prompt interface {
	Announce(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error
}

// ping sends an AppendEntries that names the end of the log and has no records. Raft sends one to each follower of an idle shard every
// second or two, and when it is elected. The transport may hold it and its answer back for half a second, and Raft
// sends that follower no record meanwhile. So once the log has a new record, ping sends the message again, at once.
func (e *endpoint) ping(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t, holdsBack := e.Transport.(prompt)
	if !holdsBack {
		return e.Transport.AppendEntries(id, target, args, resp)
	}
	grown := e.logEnd.beyond(args.PrevLogEntry)
	if grown == nil {
		return t.Announce(id, args, resp)
	}
	lazyArgs, lazyResp, done := *args, new(raft.AppendEntriesResponse), make(chan error, 1)
	// It touches only its own copies, and ends with the answer, or when the transport is closed.
	e.pings.Go(func() { done <- e.Transport.AppendEntries(id, target, &lazyArgs, lazyResp) })
	select {
	case err := <-done:
		*resp = *lazyResp
		return err
	case <-grown:
		return t.Announce(id, args, resp)
	}
}

// logEnd lets goroutines wait for the next record of a log.
type logEnd struct {
	mu    sync.Mutex
	last  uint64        // of the records that this Raft instance has written; guarded by mu
	moved chan struct{} // closed by the next write; nil while nobody waits; guarded by mu
}

// moveTo notes that the log now ends at index.
func (l *logEnd) moveTo(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = index
	if l.moved != nil {
		close(l.moved)
		l.moved = nil
	}
}

// beyond returns a channel that is closed at the next write, or nil if the log has a record after index already.
func (l *logEnd) beyond(index uint64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last > index {
		return nil
	}
	if l.moved == nil {
		l.moved = make(chan struct{})
	}
	return l.moved
}
