package courier

import (
	"cmp"
	"sync"
	"time"

	"millrace/internal/format/intent"
	"millrace/resp"
	"millrace/router/fanout"
)

// A Board lets the couriers of one router share the delivery of intents with conditional keys. Without it, each of the n open
// transactions of a key would load and deliver all before it. It only saves work: a courier that finds no claim on a
// predecessor delivers it by itself. Any goroutine may use it. The zero value is empty.
type Board struct {
	mu            sync.Mutex
	recent, older map[intent.ID]*claim
}

const (
	// maxRecentClaims bounds a Board, which keeps twice as many. It is above the open intents that one key may have.
	maxRecentClaims = 4096
	// claimPatience is how long a courier waits for another one, whose client may be slow, before it takes the claim over.
	claimPatience = 5 * time.Second
)

// A Wait pauses for d, or until wake is closed. It returns false if the caller must give up.
type Wait func(d time.Duration, wake <-chan struct{}) bool

// Deliver is [Deliver], but waits for the predecessors that another courier of b is delivering. It calls hold with each one that it
// loads, and keeps these in memory until it returns.
func (b *Board) Deliver(c fanout.Cluster, wait Wait, hold func(*intent.Intent), in *intent.Intent) (replies [][]resp.Value, end fanout.Call, err error) {
	d, t := newDriver(c, clientPatience), newTrip(in)
	if len(in.Keys) > 0 {
		d.board, d.wait, d.hold = b, wait, hold
		t.held, _ = b.claim(in.ID, nil) // it needs the replies, so it does not wait for one that was faster
	}
	return d.deliver(t)
}

// claim says that a courier is delivering an intent, or how that has ended.
type claim struct {
	done chan struct{} // closed once the other fields are set

	delivered bool
	causeMS   int64 // as in trip, if it was delivered
	stuck     bool  // it was not, because a shard fails
}

func (c *claim) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// claim returns either a new claim on an intent, which the caller must release, or that of another courier. It replaces
// the claim stale, and one that has failed.
func (b *Board) claim(id intent.ID, stale *claim) (held, other *claim) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := cmp.Or(b.recent[id], b.older[id]); c != nil {
		if done := c.isDone(); done && c.delivered || !done && c != stale {
			return nil, c
		}
	}
	if b.recent == nil || len(b.recent) >= maxRecentClaims {
		b.recent, b.older = make(map[intent.ID]*claim), b.recent
	}
	held = &claim{done: make(chan struct{})}
	b.recent[id] = held
	return held, nil
}

// release tells the couriers that wait for t how far it has come.
func (d *driver) release(t *trip) {
	if c := t.held; c != nil {
		c.delivered, c.causeMS = t.delivered(), t.causeMS
		c.stuck = !c.delivered && !d.interrupted
		close(c.done)
		t.held = nil
	}
}

// await waits for one of the trips that other couriers have claimed, and reports whether there was any. It takes the oldest. The
// holder of that claim can then only be waiting for a still older one, so couriers that can deliver never wait in a circle.
func (d *driver) await(trips []*trip) bool {
	var oldest *trip
	for _, t := range trips {
		if t.awaited != nil && (oldest == nil || t.id.Seq < oldest.id.Seq) {
			oldest = t
		}
	}
	if oldest == nil {
		return false
	}
	c := oldest.awaited
	if oldest.awaited = nil; !c.isDone() && !d.wait(claimPatience, c.done) {
		d.interrupted = true
	}
	switch done := c.isDone(); {
	case done && c.delivered:
		oldest.ended, oldest.causeMS = true, c.causeMS
	case done && c.stuck, d.interrupted:
		oldest.err = errBehind
	default:
		oldest.held, oldest.awaited = d.board.claim(oldest.id, c)
	}
	return true
}
