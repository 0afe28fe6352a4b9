package node

import (
	"strings"
	"testing"
)

// TestReachItself shows that a node notices a wrong address of its own, and one that leads to
// another node.
func TestReachItself(t *testing.T) {
	n, other := runNode(t, testConfig(t.TempDir())), runNode(t, testConfig(t.TempDir()))
	own := n.members.Addrs.Peer
	if err := n.members.ReachItself(t.Context(), own); err != nil {
		t.Error(err)
	}
	for _, tc := range []struct{ addr, want string }{
		{other.members.Addrs.Peer, "cluster"}, // another node, of another cluster
		{strings.Replace(own, "127.0.0.1", "127.0.0.99", 1), "refused"},
	} {
		if err := n.members.ReachItself(t.Context(), tc.addr); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.addr, err, tc.want)
		}
	}
	for _, r := range []*running{n, other} {
		if err := r.end(t); err != nil {
			t.Error(err)
		}
	}
}

func TestUnknownAdvertise(t *testing.T) {
	c := testConfig(t.TempDir())
	c.Advertise = "no-such-host.invalid"
	if _, err := Open(c); err == nil || !strings.HasPrefix(err.Error(), "advertise: ") {
		t.Error(err)
	}
}
