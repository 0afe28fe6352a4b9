package router

import (
	"context"
	"slices"
	"strings"
	"time"

	"millrace/internal/base/tick"
	"millrace/router/internal/socket"
	"millrace/router/internal/stop"
)

// When go-redis hears that a name has moved, it closes its connections to the old master, also in the middle of a batch, and
// sends that batch to the new one. So the old master holds the writes of go-redis back while a planned switch is published.

// maxHold bounds the time for which a write is held back. Half of it may go to the writes that were under way.
const maxHold = 600 * time.Millisecond

// HoldForSwitch calls publish once no write of go-redis is under way. Further writes wait until the clients have had time to hear
// of the switch, and are not done if their client has left by then. Only one goroutine at a time may call it.
func (r *Router) HoldForSwitch(publish func()) {
	conns := slices.DeleteFunc(r.clients(), func(c *conn) bool { return !c.isGoRedis() })
	if len(conns) == 0 {
		publish()
		return
	}
	hold, release := context.WithTimeout(r.ctx, maxHold)
	defer release()
	r.switchHold.Store(&hold)
	for _, c := range conns {
		c.pipe.wake() // see blockedRead.delaysSwitch
	}
	r.pollUntil(hold, r.now()+int64(maxHold/2), func() bool { return !slices.ContainsFunc(conns, (*conn).hasWriteUnderWay) })
	publish()
	tick.Sleep(hold, stop.SilentTime)
}

// holdEnd returns a channel that is closed when the present hold ends, or nil if there is none.
func (r *Router) holdEnd() <-chan struct{} {
	if hold := r.switchHold.Load(); hold != nil && (*hold).Err() == nil {
		return (*hold).Done()
	}
	return nil
}

// isGoRedis reports whether the client has named go-redis as its library. Any goroutine may call it.
func (c *conn) isGoRedis() bool {
	c.session.mu.Lock()
	defer c.session.mu.Unlock()
	return strings.HasPrefix(c.session.libName, goRedis)
}

// hasWriteUnderWay reports whether a batch has begun to write, and is not yet answered. Any goroutine may call it.
func (c *conn) hasWriteUnderWay() bool {
	p := c.pipe
	p.mu.Lock()
	defer p.mu.Unlock()
	waitsAlone := p.unblock.Load() != nil && !p.habits.followsWrite.Load()
	return (p.midBatch.Load() || p.head != nil) && !p.habits.isHeld.Load() && !waitsAlone
}

// awaitSwitch holds the first write of a batch back during HoldForSwitch, and reports whether its client has left meanwhile.
// It leaves the rerouter's gate as awaitPause does.
func (c *conn) awaitSwitch(q *request, argv [][]byte) (left bool) {
	h, ended := &c.pipe.habits, c.r.holdEnd()
	h.followsWrite.Store(h.batch.Wrote)
	queued := c.session.tx != nil && !runsInMulti[q.cmd.Name]
	if ended == nil || h.batch.Wrote || queued || !c.session.writes(q.cmd) || !c.isGoRedis() {
		return false
	}
	h.isHeld.Store(true)
	defer h.isHeld.Store(false)
	c.routes.gate.Unlock()
	alive := c.pipe.sleep(maxHold, ended)
	c.routes.enter(argv)
	return !alive || socket.HungUp(c.sock.Conn)
}

// delaysSwitch reports whether the wait keeps a batch that has written from being answered before a switch. It then ends as empty.
func (b *blockedRead) delaysSwitch() bool {
	c := b.q.c
	return b.r.holdEnd() != nil && c.pipe.habits.followsWrite.Load() && strings.HasPrefix(c.session.libName, goRedis)
}
