package peer

import (
	"testing"
	"time"
)

// A ping that is stuck in a link counts before its answer comes.
func TestRoundTripOfOpenPing(t *testing.T) {
	n := newNet(t, 2, func(i int, c *Config) {
		fastPings(i, c)
		c.Limits.PingMisses = 1 << 20
	})
	a, b := n.nodes[0], n.nodes[1]
	p := newProxy(t, b.Addr().String())
	n.setAddr(b.id, p.addr())
	connect(t, a, b)
	eventually(t, "a round trip measured", func() bool { return a.RoundTrips()[b.id] > 0 })
	p.freeze(true)
	defer p.freeze(false)
	eventually(t, "it grows without an answer", func() bool { return a.RoundTrips()[b.id] > a.Stats()[0].RTT+100*time.Millisecond })
}

func TestJam(t *testing.T) {
	for _, tc := range []struct {
		why                     string
		open                    uint64
		resumed, lastByte, want time.Duration // the ping was sent at 10
	}{
		{"bytes arrive while the ping waits", 1, 0, 13, 3},
		{"also after an earlier silence", 1, 9, 13, 3},
		{"the link is silent", 1, 0, 9, 0},
		{"the ping has outlasted a silence", 1, 12, 13, 0},
		{"it is answered", 0, 0, 13, 0},
	} {
		since := time.Unix(1e9, 0)
		c := &conn{since: since, pingOpen: tc.open, pingSent: since.Add(10)}
		c.resumed.Store(int64(tc.resumed))
		c.lastByte.Store(int64(tc.lastByte))
		if got := c.jam(); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.why, got, tc.want)
		}
	}
}
