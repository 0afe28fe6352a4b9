package sentinel

import "time"

const (
	// releaseEvery is the time between two releases of clients, and releases is their number in one outage. A client may come
	// back after the first, because the other nodes have yet to move the name. More than these would disturb only other clients.
	releaseEvery = 3 * time.Second
	releases     = 4
)

// An outage tells when a node that is cut off lets its clients go. The zero outage is that of a node that is well.
type outage struct {
	released int
	next     time.Time
}

// releaseDue notes whether the node is cut off now, and reports whether its clients should go.
func (o *outage) releaseDue(cutOff bool, now time.Time) bool {
	if !cutOff {
		*o = outage{}
		return false
	}
	if o.released == releases || now.Before(o.next) {
		return false
	}
	o.released++
	o.next = now.Add(releaseEvery)
	return true
}
