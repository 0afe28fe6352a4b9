package peer

import (
	"errors"
	"net"
	"testing"
	"time"

	"millrace/node/internal/membership"
)

// Only a node that has the accepter's secret, and misses a member of another cluster, gets its report through.
func TestSearchNeedsTheSecret(t *testing.T) {
	report := membership.Search{Led: true, Silent: time.Minute}
	for _, c := range []struct {
		story, secret, cluster string
		isMember, want         bool
	}{
		{"a member of another cluster is missed", "ours", "other", true, true},
		{"the caller has another secret", "theirs", "other", true, false},
		{"the caller has no secret", "", "other", true, false},
		{"the caller's map lacks the node", "ours", "other", false, false},
		{"the caller is of the same cluster", "ours", "own", true, false},
	} {
		shakerOf := func(i int, secret, cluster string) *shaker {
			cfg := &Config{NodeID: nodeID(i), Secret: []byte(secret), ClusterID: func() string { return cluster }, Limits: Limits{HandshakeTimeout: 10 * time.Second}}
			return newShaker(cfg, func() string { return "" })
		}
		dialler := shakerOf(0, c.secret, c.cluster)
		dialler.searchFor = func(string) (membership.Search, bool) { return report, c.isMember }
		here, there := net.Pipe()
		go func() { // accept returns only after its last message, or its Close
			defer there.Close()
			_, _ = dialler.dial(there, purposePeer, nodeID(2))
		}()
		_, who, err := shakerOf(1, "ours", "own").accept(here, nil)
		if got := who.search != nil && *who.search == report; got != c.want || !errors.Is(err, ErrWrongNode) {
			t.Errorf("%s: the report is %+v: %v", c.story, who.search, err)
		}
	}
}
