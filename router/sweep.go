package router

import (
	"time"

	"millrace/internal/tick"
)

// sweepEvery is the time between two sweeps. The bounds that they watch over are in seconds.
const sweepEvery = 250 * time.Millisecond

// sweep closes clients that are idle, did not authenticate in time or hold too much memory, and
// gives up on calls without an answer.
func (r *Router) sweep() {
	users, mapped := r.users(), false
	next := time.NewTimer(tick.Until(sweepEvery))
	defer next.Stop()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-r.crowded:
			r.relieve()
		case <-next.C:
			next.Reset(tick.Until(sweepEvery))
			r.stats.sample(r.now())
			if now, first := r.users(), !mapped && r.topology().Version() > 0; first || now != users {
				users, mapped = now, mapped || first
				r.review()
			}
			r.logins.forget(time.Now())
			for _, c := range r.clients() {
				c.sweep()
			}
		}
	}
}

// sweep closes the connection if it is overdue, or gives up on its overdue calls.
func (c *conn) sweep() {
	lim := &c.r.lim
	now := c.r.now()
	idle := c.r.settings.idle.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case (!c.authed || c.stranger) && now-c.unauthedSince > int64(lim.AuthTimeout):
		c.r.stats.authTimeouts.Add(1)
		c.killLocked()
		return
	case c.head == nil && idle > 0 && !c.monitor && c.throttled == 0 && now-c.lastSeen.Load() > idle:
		c.killLocked()
		return
	case c.trickles(now):
		if c.killLocked() {
			c.r.stats.evicted.Add(1)
		}
		return
	case c.noteBehind(now):
		c.closeSlow()
		return
	}
	for q := c.head; q != nil; q = q.next {
		if now-q.start < int64(lim.Patience+lim.Answer) {
			return // those behind it are younger
		}
		if q.done || q.serial != nil {
			continue
		}
		for _, j := range q.jobs() {
			if j.cur != nil && now-j.sentAt > int64(lim.Answer) {
				c.r.stats.abandoned.Add(1)
				j.lane.abandon(j)
			}
		}
	}
}
