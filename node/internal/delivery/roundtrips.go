package delivery

import (
	"sync"
	"time"

	"millrace/node/internal/peer"
)

const (
	// tripsInterval is the least time between two looks at the pings, which come once a second.
	tripsInterval = 250 * time.Millisecond
	// tripsKnownAfter is the age from which a connection has had enough pings.
	tripsKnownAfter = 5 * time.Second
)

// roundTrips keeps the fastest ping of each connection to another node. Pings also wait for processors and behind large
// frames, so a busy short link would look like a long one by the last ping or by the mean. Any goroutine may use it.
type roundTrips struct {
	links func() []peer.LinkStats

	mu      sync.Mutex
	looked  time.Time              // guarded by mu
	fastest map[string]fastestPing // of the connected nodes; guarded by mu
}

type fastestPing struct {
	since time.Time // of the connection
	took  time.Duration
}

// to returns the round trip to a node, and false while it is unknown.
func (r *roundTrips) to(node string, now time.Time) (time.Duration, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.looked) >= tripsInterval {
		r.looked = now
		r.lookLocked()
	}
	p, connected := r.fastest[node]
	return p.took, connected && now.Sub(p.since) >= tripsKnownAfter
}

func (r *roundTrips) lookLocked() {
	before := r.fastest
	r.fastest = make(map[string]fastestPing, len(before))
	for _, l := range r.links() {
		if !l.Connected || l.RTT == 0 {
			continue
		}
		p := fastestPing{l.Since, l.RTT}
		if old := before[l.Node]; old.since.Equal(l.Since) {
			p.took = min(p.took, old.took)
		}
		r.fastest[l.Node] = p
	}
}
