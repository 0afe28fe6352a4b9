package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/base/tick"
)

// Every planned closing of connections goes through the same stages. A worker takes a job with one command and keeps it with
// another, and few libraries repeat a command that was on its way. So taking stops before keeping:
//
//	stage        a command that takes a job      any other command               the stage ends
//	stopsTaking  closes its connection, not run  is served                       keepTime after the last take
//	closing      the same                        is served; then its connection  for each connection when it is silent,
//	                                             closes                          and after closingTime at most
//	drained      is not read                     is not read                     when the running commands are answered
//
// A connection closes together with a reply, or while it is silent, because then no command is likely to be on its way. Most
// libraries notice that before they send, and connect again without an error. A polling worker gets the same; see poller.
// A waiting read ends without a reply, as when a Redis stops. Cluster-aware clients are redirected instead; see dismiss_redirect.go.

// A stage says how far the planned closing of a connection has come. It falls only if a CloseSome is not followed up.
type stage = uint32

const (
	serving stage = iota
	stopsTaking
	closing
)

const (
	// takeTime bounds the wait for the takes that were under way. It covers the election of a leader.
	takeTime = 3 * time.Second
	// keepTime is how long a client has to keep the last job that it took.
	keepTime = 2 * time.Second
	// closingTime bounds the stage closing. It is above the second for which many workers and schedulers sleep.
	closingTime = 1500 * time.Millisecond
	// silentTime is the time without a command or a reply after which a client counts as silent; see conn.isSilent.
	silentTime = 100 * time.Millisecond
	// abandonTime is the time without a CloseSome after which the connections that it has left take jobs again. It is longer than a call.
	abandonTime = 10 * time.Second
	// dismissTick is the time between two looks at the connections.
	dismissTick = 5 * time.Millisecond
)

// errDismissed ends a waiting read whose connection is to be closed. It never becomes a reply; see conn.endWait.
var errDismissed = errors.New("router: the client is sent away")

// Drain stops accepting clients, sends those that it has away, and closes their connections once their commands are
// answered. It returns nil once no connection is left and all pops are confirmed, or an error if ctx ends first.
func (r *Router) Drain(ctx context.Context) error {
	r.refuseNew()
	r.pausing.stop()
	all := r.clients()
	r.stopTaking(ctx, all)
	r.closeInOrder(ctx, all)
	for {
		left, unconfirmed := len(r.clients()), r.UnconfirmedPops()
		switch {
		case left == 0 && unconfirmed == 0:
			return nil
		case tick.Sleep(ctx, dismissTick):
		case left == 0:
			return fmt.Errorf("router: %d pops are not confirmed, so their elements will return: %w", unconfirmed, ctx.Err())
		default:
			return fmt.Errorf("router: %d clients are still connected: %w", left, ctx.Err())
		}
	}
}

// CloseSome sends the oldest clients away as Drain does, at most most of them, and returns how many others are left.
// Taking stops on all connections, because a worker may take its jobs on one and keep them on another. With zero, it only counts.
func (r *Router) CloseSome(most int) (left int) {
	r.lastClosing.Store(r.now())
	all := stillRead(r.clients())
	slices.SortFunc(all, func(a, b *conn) int { return cmp.Compare(a.session.id, b.session.id) })
	oldest := all[:min(most, len(all))]
	if slices.ContainsFunc(oldest, func(c *conn) bool { return c.pipe.stage.Load() == serving }) { // otherwise an earlier call has waited
		r.stopTaking(r.ctx, all)
	}
	r.closeInOrder(r.ctx, oldest)
	r.lastClosing.Store(r.now())
	return len(stillRead(r.clients()))
}

// resumeTaking undoes the stage stopsTaking if the operator has given up closing the clients.
func (r *Router) resumeTaking() {
	last := r.lastClosing.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	abandoned := last != 0 && r.now()-last > int64(abandonTime) && !r.draining
	if abandoned && r.lastClosing.CompareAndSwap(last, 0) {
		for _, c := range r.conns {
			c.pipe.stage.CompareAndSwap(stopsTaking, serving)
		}
	}
}

// stillRead returns the connections whose commands are still read. It changes the elements of conns.
func stillRead(conns []*conn) []*conn {
	return slices.DeleteFunc(conns, func(c *conn) bool { return c.pipe.isEnding() })
}

// stopTaking is the stage stopsTaking. It does not wait if no job was taken lately.
func (r *Router) stopTaking(ctx context.Context, conns []*conn) {
	r.prepareRedirects(ctx, conns)
	began := r.now()
	for _, c := range conns {
		c.pipe.advance(stopsTaking)
	}
	conns = slices.Clone(conns)
	r.pollUntil(ctx, began+int64(takeTime), func() bool {
		return !slices.ContainsFunc(conns, func(c *conn) bool { return c.pipe.awaitsTake(began) })
	})
	last := r.lastTake.Load()
	takenLately := last != 0 && r.now() < last+int64(keepTime)
	r.hadWorkers.Store(takenLately)
	if takenLately {
		r.pollUntil(ctx, last+int64(keepTime), func() bool {
			conns = stillRead(conns)
			return len(conns) == 0
		})
	}
}

// closeInOrder is the stage closing. Among workers, it first closes the connections that fall asleep. It leaves all drained.
func (r *Router) closeInOrder(ctx context.Context, conns []*conn) {
	conns = slices.Clone(conns)
	if r.hadWorkers.Load() {
		conns = r.drainWhen(ctx, conns, (*conn).hasFallenAsleep)
	}
	for _, c := range conns {
		c.pipe.advance(closing)
	}
	for _, c := range r.drainWhen(ctx, conns, (*conn).isSilent) {
		c.pipe.drain()
	}
}

// drainWhen drains each connection when it is due, and returns those that are left after closingTime.
func (r *Router) drainWhen(ctx context.Context, conns []*conn, isDue func(*conn) bool) []*conn {
	r.pollUntil(ctx, r.now()+int64(closingTime), func() bool {
		for _, c := range conns {
			if isDue(c) {
				c.pipe.drain()
			}
		}
		conns = stillRead(conns)
		return len(conns) == 0
	})
	return conns
}

// hasFallenAsleep reports whether a plain client has only just become silent, or has long been so. A scheduler that wakes each
// second then has the most time to notice the close, even behind a proxy. Any goroutine may call it.
func (c *conn) hasFallenAsleep() bool {
	silence := time.Duration(c.r.now() - c.pipe.lastSeen.Load())
	justNow := silence >= silentTime && silence < 3*silentTime
	return silence >= closingTime || justNow && c.routing() == routesNothing
}

// pollUntil waits until done returns true, the router's time reaches end, or ctx ends.
func (r *Router) pollUntil(ctx context.Context, end int64, done func() bool) {
	for r.now() < end && !done() {
		if !tick.Sleep(ctx, dismissTick) {
			return
		}
	}
}

// isSilent reports whether the client is unlikely to send a command now. Any goroutine may call it.
func (c *conn) isSilent() bool {
	if c.session.subscriber.Load().Active() {
		return true // its messages count as replies, so it may never look silent
	}
	// It is worth waiting for the next command of a client that may need a redirection, or that polls.
	needed := silentTime
	if c.pipe.poller.polls() || c.routing() != routesNothing {
		needed = closingTime
	}
	return c.r.now()-c.pipe.lastSeen.Load() >= int64(needed)
}

// turnsAway answers a command that must not run on a connection that is being closed, and reports whether it did.
// If only the run of a script can tell, the shard is told to refuse a take, and the connection closes in place of that refusal.
func (c *conn) turnsAway(q *request) bool {
	at := c.pipe.stage.Load()
	if c.taking = takesNothing; at == serving {
		return false
	}
	c.taking = c.session.takingOf(q.cmd)
	if c.taking == takesOnly && c.pipe.poller.hasJustLooked(q.start) {
		c.taking = takesOrKeeps
	}
	shardCanRefuse := c.r.level == nil || c.r.level() >= level.TakingStopsFirst
	switch text, closes := c.redirection(q, c.taking == takesOnly || at == closing); {
	case text != "":
		q.last = closes
		c.reject(q, []byte(text))
		return true
	case c.taking == takesOnly:
		q.last, q.cmd = true, nil
		c.finish(q, nil, nil)
		return true
	case c.taking == takesInScript && shardCanRefuse:
		q.closes = true
	case c.taking == takesInScript:
		c.taking = takesOrKeeps
	}
	return false
}

// closesWithReply reports whether a connection that is being closed ends with the reply to q, which is about to run.
// It does not while the client is in the middle of a pipeline or of a transaction, or may have a job to keep.
func (c *conn) closesWithReply(q *request) bool {
	at := c.pipe.stage.Load()
	if at == serving {
		return false
	}
	var inTransaction bool
	switch q.cmd.Name {
	case "exec", "discard":
	case "multi", "watch":
		inTransaction = true
	default:
		inTransaction = c.session.tx != nil || len(c.session.watched.list) > 0
	}
	isLast := !inTransaction && c.in.rd.Buffered() == 0
	isDue := at == closing || c.pipe.poller.beginsRound(q.cmd)
	return isLast && isDue && c.taking != takesOrKeeps
}

// endWait returns the result of a waiting read that has ended with errDismissed.
func (c *conn) endWait(q *request) ([]byte, error) {
	text, closes := "", true
	if c.pipe.stage.Load() != serving {
		text, closes = c.redirection(q, true)
	}
	if closes || text == "" {
		c.pipe.drain()
	}
	if text == "" {
		return nil, errGone
	}
	return errorReply(text), nil
}

// refusesTake reports whether an error in the reply to q is probably the refusal that turnsAway has asked for, and so no news.
func (q *request) refusesTake() bool { return q.closes && q.c.pipe.stage.Load() != serving }

// advance takes the connection to a stage, and lets a waiting read see it.
func (p *pipeline) advance(to stage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stage.Store(max(p.stage.Load(), to))
	p.unpark()
}
