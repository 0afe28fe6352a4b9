package shard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// lazyTransport holds each AppendEntries until it gets a value from release, and refuses it then. It accepts announcements at once.
type lazyTransport struct {
	testEndpoint
	held, release chan struct{}
}

func (l *lazyTransport) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, _ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	l.held <- struct{}{}
	<-l.release
	resp.LastLog = 5
	return nil
}

func (*lazyTransport) Announce(_ raft.ServerID, _ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	resp.LastLog = 7
	return nil
}

// A new record does not wait for a ping that the transport holds back.
func TestRecordHurriesPing(t *testing.T) {
	for _, c := range []struct {
		name    string
		before  uint64 // the end of the log when the ping is sent
		during  func(*endpoint, *lazyTransport)
		lastLog uint64 // tells which message was answered
	}{
		{"an idle shard", 7, func(_ *endpoint, l *lazyTransport) { <-l.held; l.release <- struct{}{} }, 5},
		{"a record meanwhile", 7, func(e *endpoint, l *lazyTransport) { <-l.held; e.logEnd.moveTo(8) }, 7},
		{"a record just before", 8, func(*endpoint, *lazyTransport) {}, 7},
	} {
		runOnFakeClock(t, c.name, func(t *testing.T) {
			lazy := &lazyTransport{held: make(chan struct{}, 1), release: make(chan struct{})}
			defer close(lazy.release)
			e, err := newEndpoint(lazy, nil, func(string, uint64) bool { return false })
			if err != nil {
				t.Fatal(err)
			}
			e.logEnd.moveTo(c.before)
			var resp raft.AppendEntriesResponse
			done := make(chan error, 1)
			go func() { done <- e.AppendEntries("b", "b", &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7}, &resp) }()
			c.during(e, lazy)
			select {
			case err = <-done:
			case <-time.After(30 * time.Second):
				t.Fatal("the ping still waits")
			}
			if err != nil || resp.LastLog != c.lastLog {
				t.Errorf("got %+v, %v", resp, err)
			}
		})
	}
}
