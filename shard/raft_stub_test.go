package shard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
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
	if bytes > mostWindow && len(m.Entries) > 1 {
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

func TestAppendIsCut(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		name  string
		sizes []int
		want  int
	}{
		{"all fit", []int{mib, mib, mib}, 3},
		{"the fourth does not", []int{mib, mib, mib, mib, 10}, 3},
		{"one larger than the bound goes alone", []int{6 * mib, 10}, 1},
	} {
		var m raft.AppendEntriesRequest
		for _, size := range tc.sizes {
			m.Entries = append(m.Entries, &raft.Log{Data: make([]byte, size)})
		}
		if err := new(watchedLog).load(&m); err != nil || len(m.Entries) != tc.want {
			t.Errorf("%s: %d records are left, want %d; %v", tc.name, len(m.Entries), tc.want, err)
		}
	}
}
