package router

import (
	"errors"
	"slices"

	"millrace/call"
	"millrace/stream"
)

// A consumer sends an XREADGROUP with BLOCK behind the XACK of the entries that it has handled:
//
//	XACK s g 1-1 …   XREADGROUP GROUP g c BLOCK 0 STREAMS s >
//
// A serial request begins when everything before it is answered. So the two commands would need two
// records, one after the other. Instead the call of the XREADGROUP goes ahead: the lane submits it with
// the last XACK, and one record has both.
//
// The order of the two holds. An XACK that the shard refuses is sent again, unless the shard may have taken
// the XREADGROUP nevertheless. Then the client is told that the XACK was not done; see endOvertaken.

// sendAhead lets the call of q go ahead, if it may. The reader calls it before q is in the list.
func (c *conn) sendAhead(q *request, x *xread) {
	if !x.Grouped || len(x.parts) != 1 || !x.readsNewOnly() {
		return
	}
	shard := x.parts[0].shard
	c.pipe.mu.Lock()
	l := c.pipe.lanes[shard]
	ok := l != nil && len(l.queue) > 0 && c.onlyAcks()
	c.pipe.mu.Unlock()
	if !ok || !c.r.enterBlocked() {
		return
	}
	x.end = c.r.blockEnd(x)
	es := newErrands(c, q.proto, c.blockErrand(x, x.end))
	c.pipe.mu.Lock()
	c.pipe.ahead, l.follower = es, es
	c.pipe.mu.Unlock()
}

// readsNewOnly reports whether an XREADGROUP reads nothing but new entries.
func (x *xread) readsNewOnly() bool {
	for _, id := range x.IDs {
		if stream.ReadIDRefusal(id, true) != nil || !stream.ReadsNew(id) {
			return false
		}
	}
	return !x.Claims
}

// onlyAcks reports whether all commands without an answer are XACKs. c.pipe.mu is held.
func (c *conn) onlyAcks() bool {
	for q := c.pipe.head; q != nil; q = q.next {
		if !q.done && (q.cmd == nil || q.cmd.Name != "xack") {
			return false
		}
	}
	return true
}

// follow returns the call of a single errand that goes with the calls of l. c.pipe.mu is held.
func (es *errands) follow(l *lane) *call.Call {
	e := es.list[0]
	e.node, e.term = l.node, l.term
	es.c.pipe.wrote[e.shard] = struct{}{}
	c := es.prepare(e)
	c.Lane = l.id // it stays behind the XACK also if the shard postpones that
	return c
}

// endOvertaken ends the queued jobs that a leader has refused while it may have accepted the call that
// went ahead. A replica that does not lead has refused both. c.pipe.mu is held.
func (l *lane) endOvertaken() {
	es := l.c.pipe.ahead
	if es == nil || es.list[0].shard != l.shard || es.list[0].cur == nil || es.refused() {
		return
	}
	l.queue = slices.DeleteFunc(l.queue, func(j *job) bool {
		var moved *call.NotLeader
		if j.tries == 0 || errors.As(j.err, &moved) {
			return false
		}
		if !busy(j.err) {
			j.err = errOvertaken
		}
		l.finish(j, call.Result{Err: j.err})
		return true
	})
}

// refused reports whether the only call of es is known to have been refused.
func (es *errands) refused() bool {
	es.mu.Lock()
	defer es.mu.Unlock()
	return len(es.mail) > 0 && judge(call.Block, es.mail[0].res.Err) == outcomeRefused && !errors.Is(es.mail[0].res.Err, call.ErrInDoubt)
}

// takeAhead returns the errand of the blocking request that begins, if its call was to go ahead. It
// may not have been sent yet.
func (c *conn) takeAhead() *errands {
	c.pipe.mu.Lock()
	defer c.pipe.mu.Unlock()
	es := c.pipe.ahead
	if es != nil {
		c.pipe.ahead = nil
		c.pipe.lanes[es.list[0].shard].follower = nil
	}
	return es
}

// dropAhead withdraws a call that has gone ahead of a request that never began.
func (c *conn) dropAhead() {
	if es := c.takeAhead(); es != nil {
		es.cancel()
		c.r.leaveBlocked()
	}
}
