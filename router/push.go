package router

import (
	"millrace/internal/protocol/acl"
	"millrace/router/internal/pubsub"
)

// Published messages join a connection's pipeline as requests that are done, so they keep their order with its replies. Such a
// request has a frame for each message. Other subscribers share their bytes, but they count as the memory of each.

// frameBytes is about the memory of a frame without its bytes.
const frameBytes = 64

// messageSink is the pubsub.Sink of a connection.
type messageSink struct{ p *pipeline }

// Push implements pubsub.Sink. It closes a client beyond the output limit.
func (s messageSink) Push(frames [][]byte) {
	p := s.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dead || p.readerDone { // otherwise messages could keep the writer from ending
		return
	}
	q := p.tail
	if q == nil || q.frames == nil {
		q = &request{pushed: true, done: true, memory: requestBytes, frames: new(make([][]byte, 0, len(frames)))}
		p.link(q)
	}
	for _, frame := range frames {
		*q.frames = append(*q.frames, frame)
		p.mem.outBytes += frameBytes + len(frame)
	}
	p.mem.report()
	if p.mem.outBytes > p.outputHardOf(pubsubClients) {
		p.closeSlow("the hard limit of client-output-buffer-limit pubsub")
	}
	p.work.Signal()
}

// Close implements pubsub.Sink.
func (s messageSink) Close() { s.p.kill() }

// pushBehindBlocked returns the first push that waits behind a blocked call, or nil. It need not wait, because a client
// of RESP3 tells pushes from replies. p.mu is held.
func (p *pipeline) pushBehindBlocked() *request {
	if q := p.head; q != nil && q.blocks && !q.done && q.next != nil && q.next.frames != nil {
		return q.next
	}
	return nil
}

// takePushes moves the pushes behind a blocked call to done. p.mu is held.
func (p *pipeline) takePushes(done []*request) []*request {
	for q := p.pushBehindBlocked(); q != nil; q = p.pushBehindBlocked() {
		if p.head.next, q.next = q.next, nil; p.tail == q {
			p.tail = p.head
		}
		p.inFlight--
		p.mem.inBytes -= q.memory
		done = append(done, q)
	}
	return done
}

// endAfter ends the connection after the reply to the serial request q, without the pushes behind it.
func (p *pipeline) endAfter(q *request) {
	p.mu.Lock()
	if !p.dead {
		q.next, p.tail = nil, q
	}
	p.mu.Unlock()
	p.drain()
}

// endIfRevoked ends the connection if it has a subscription that the rules of u do not allow. u may be nil. A client that
// has changed the rules itself gets its reply first.
func (c *conn) endIfRevoked(u *acl.User) {
	s, hub := c.session.subscriber.Load(), c.hub()
	if u == nil || u.Unlimited() || !hub.Holds(s, func(k pubsub.Kind, name []byte) bool { return !u.MayHear(name, k == pubsub.Pattern) }) {
		return
	}
	if !c.pipe.runs("acl|setuser") {
		c.pipe.kill()
		return
	}
	c.pipe.drain()
	hub.Leave(s)
}

// runs reports whether the request at the head is the command with a name.
func (p *pipeline) runs(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.head != nil && p.head.cmd != nil && p.head.cmd.Name == name
}
