package dispatch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/protocol/call"
)

// A stale read never shows a pipeline an older state than an earlier answer did. The replica of this node never
// goes back, so only an answer from another node matters, to a read or to a write. Such an answer does not name its
// index. Instead, a check that begins after it asks the leader where its log ends, and waits until the replica of this
// node has applied that record. Until a check has passed, the stale reads of that pipeline go to the leader:
//
//	the leader answers XLEN at index 600    the replica is at 300
//	check 1: the log ends at 602            stale reads go to the leader
//	the replica applies 602                 stale reads go to the replica
//
// But each read at the leader needs another check, so a caller that reads without a pause would never return. After
// holdEvery at the leader, its lane therefore holds the reads back until a check has passed.

const (
	// checkTimeout bounds a check. A replica that needs longer is too far behind to return to.
	checkTimeout = 250 * time.Millisecond
	// checkPoll is the time between two looks at the applied index.
	checkPoll = 2 * time.Millisecond
	// checkPause follows a check that has failed.
	checkPause = 100 * time.Millisecond
	// holdEvery is how long the stale reads of a pipeline go to the leader before they wait for a check. A caller
	// that writes and reads in turn, without a pause, waits that often, usually for 10 to 40 ms.
	holdEvery = time.Second
)

// A checker runs the checks of one shard for all pipelines, one at a time and only on request. They are numbered from 1.
type checker struct {
	d      *Dispatcher
	shard  uint32
	passed atomic.Uint64 // the last check that has passed

	mu      sync.Mutex
	begun   uint64   // guarded by mu, as all below
	again   bool     // a check is to follow the one that has begun
	running bool     // the goroutine of run exists
	failing bool     // the last check has failed
	waiters []func() // are called when the next check that begins has ended; at most one for each lane
}

// checkerOf returns the checker of a shard.
func (d *Dispatcher) checkerOf(shard uint32) *checker {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.checkers[shard]
	if c == nil {
		c = &checker{d: d, shard: shard}
		d.checkers[shard] = c
	}
	return c
}

// request returns the number of a check that has yet to begin.
func (c *checker) request() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wantLocked()
	return c.begun + 1
}

// await reports whether another check is likely to pass. If so, ended is called after it, without locks held.
// That takes at most two checks and a pause.
func (c *checker) await(ended func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failing || !c.wantLocked() {
		return false
	}
	c.waiters = append(c.waiters, ended)
	return true
}

// wantLocked asks for another check. It reports false if the Dispatcher is closed.
func (c *checker) wantLocked() bool {
	if c.again = true; c.running {
		return true
	}
	c.d.mu.Lock()
	defer c.d.mu.Unlock()
	if c.running = !c.d.closed; c.running {
		c.d.running.Go(c.run)
	}
	return c.running
}

// run checks until no check is wanted any more.
func (c *checker) run() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.again {
		c.begun++
		number, waiters := c.begun, c.waiters
		c.again, c.waiters = false, nil
		c.mu.Unlock()
		ok := c.check()
		if ok {
			c.passed.Store(number)
		}
		c.mu.Lock()
		c.failing = !ok
		c.mu.Unlock()
		for _, ended := range waiters {
			ended()
		}
		if !ok {
			tick.Sleep(c.d.ctx, checkPause)
		}
		c.mu.Lock()
	}
	c.running = false
}

// check reports whether the replica of this node reaches, in time, the present end of the leader's log. The believed
// term never falls. So that leader is no older than any that has answered before, and its log has all that they committed.
func (c *checker) check() bool {
	cfg := &c.d.cfg
	ctx, cancel := context.WithTimeout(c.d.ctx, checkTimeout)
	defer cancel()
	own, err := cfg.Probe(ctx, cfg.Self, c.shard)
	node, term := c.d.Leader(c.shard)
	if err != nil || !own.Hosted || own.Halted || term == 0 {
		return false
	}
	leader, err := cfg.Probe(ctx, node, c.shard)
	if err != nil || leader.Leader != node || leader.Term < term {
		return false
	}
	for {
		if own, err = cfg.Probe(ctx, cfg.Self, c.shard); err == nil && own.Applied >= leader.LastIndex {
			return true
		}
		if !tick.Sleep(ctx, checkPoll) {
			return false
		}
	}
}

// floor is what the replica of this node must reach before it answers a pipeline, which has had an answer of that
// shard from another node. The mutex of the Pipeline guards it.
type floor struct {
	checker *checker
	check   uint64 // this check or a later one must pass; 0: none was requested since the last answer
	holdAt  int64  // when reads that go to the leader wait for a check instead; 0: none has gone there
}

func (f *floor) reached() bool { return f.check != 0 && f.checker.passed.Load() >= f.check }

// ExpectStale says whether stale reads are likely. While they are, each answer from another node requests a
// check at once, so that the next stale read needs no leader.
func (p *Pipeline) ExpectStale(yes bool) {
	p.expectsStale = yes
	for _, f := range p.floors {
		if yes && f.check == 0 {
			f.check = f.checker.request()
		}
	}
}

// raiseFloor notes that the leader of l has answered j.
func (l *lane) raiseFloor(j *Job) {
	p := l.p
	if p.d.cfg.Probe == nil || l.node == p.d.cfg.Self {
		return
	}
	f := p.floors[l.shard]
	if f == nil {
		if p.floors == nil {
			p.floors = make(map[uint32]*floor, 2)
		}
		f = &floor{checker: p.d.checkerOf(l.shard)}
		p.floors[l.shard] = f
	}
	if j.Kind != call.Read && f.reached() { // the caller leaves the replica anew
		f.holdAt = 0
	}
	if f.check = 0; p.expectsStale {
		f.check = f.checker.request()
	}
}

// guardStale keeps the stale reads at the head of the queue from a replica that has not reached the floor. It gives
// them to the leader, or holds the lane and reports false. A child shard needs no floor of its parent, because each of
// its replicas begins with the parent's last state.
func (l *lane) guardStale() bool {
	f := l.p.floors[l.shard]
	if f == nil {
		return true
	}
	if f.reached() {
		f.holdAt = 0
		return true
	}
	if now := l.p.d.cfg.Now(); now >= f.holdAt {
		due := f.holdAt != 0
		f.holdAt, f.check = now+int64(holdEvery), f.checker.request()
		if due && f.checker.await(l.unhold) {
			l.state = laneHolding
			return false
		}
	}
	for _, j := range l.queue {
		if !j.Stale {
			break
		}
		j.Stale = false
	}
	return true
}

// unhold opens a lane that has waited for a check.
func (l *lane) unhold() {
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	l.state = laneOpen
	l.flagAndWake()
}
