package delivery

import (
	"testing"
	"time"

	"millrace/node/internal/peer"
)

func TestRoundTrips(t *testing.T) {
	var link peer.LinkStats
	r := roundTrips{links: func() []peer.LinkStats { return []peer.LinkStats{link} }}
	for _, c := range []struct {
		what               string
		now, since, pingMS int64 // since is 0 without a connection
		wantMS             int64 // 0 if it is unknown
	}{
		{"no ping yet", 1, 1, 0, 0},
		{"too few pings", 2, 1, 2, 0},
		{"a slow ping hides no fast one", 6, 1, 80, 2},
		{"a faster one", 7, 1, 1, 1},
		{"no connection", 8, 0, 0, 0},
		{"a new connection", 9, 9, 60, 0},
		{"which may be longer", 14, 9, 61, 60},
	} {
		link = peer.LinkStats{Node: "b", Connected: c.since > 0, Since: time.Unix(c.since, 0), RTT: time.Duration(c.pingMS) * time.Millisecond}
		got, known := r.to("b", time.Unix(c.now, 0))
		if known != (c.wantMS > 0) || known && got.Milliseconds() != c.wantMS {
			t.Errorf("%s: %v, %t", c.what, got, known)
		}
	}
}
