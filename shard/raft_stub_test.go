package shard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/call"
)

// weighingEndpoint fails the test if it is handed more records than a message takes.
type weighingEndpoint struct {
	*testEndpoint
	t *testing.T
}

func (e weighingEndpoint) AppendEntries(id raft.ServerID, to raft.ServerAddress, m *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	bytes := 0
	for _, l := range m.Entries {
		bytes += len(l.Data)
	}
	if bytes > 2*mostWindow { // the newest records may be loaded before Raft has applied them
		e.t.Errorf("%d records with %d bytes were loaded for one message", len(m.Entries), bytes)
	}
	return e.testEndpoint.AppendEntries(id, to, m, resp)
}

// A follower that lacks small and large records gets them all, and the leader loads only one message at a time.
func TestCatchUpLoadsOneMessage(t *testing.T) { onFakeClock(t, testCatchUpLoadsOneMessage) }

func testCatchUpLoadsOneMessage(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.tune = func(id string, cfg *Config) {
		cfg.Transport = func() raft.Transport { return weighingEndpoint{c.net.endpoint(id).(*testEndpoint), t} }
	}
	c.startAll()
	n := c.leader()
	away := c.others(n.id)[0]
	c.stop(away)
	for i := range 12 {
		n.mustDo(t, call.Write, "APPEND", "small", fmt.Sprint(i))
		n.mustDo(t, call.Write, "APPEND", fmt.Sprint("large", i), strings.Repeat("x", 1<<20))
	}
	s := c.start(away)
	c.converge()
	if got := s.Status().SnapshotsStaged; got != 0 {
		t.Errorf("the follower got %d snapshots in place of the records", got)
	}
}
