package router

import (
	"time"

	"millrace/resp"
)

const (
	// writeBuffer is how many bytes of replies are collected before they are sent;
	// a single reply from that size on is sent from where it is.
	writeBuffer = 32 << 10
	// writeChunk is what one write hands over: a client has WriteStall for each.
	writeChunk = 256 << 10
)

// write sends replies in the order of the requests, pumps the lanes that became ready,
// and runs serial requests. It ends when the connection is dead, or when the reader has
// ended and every request is answered.
func (c *conn) write() {
	defer c.kill()
	var done []*request // of one round, reused
	for {
		c.mu.Lock()
		for !c.hasWork() {
			c.work.Wait()
		}
		if c.dead || c.readerDone && c.head == nil {
			orderly := !c.dead
			c.mu.Unlock()
			if orderly {
				c.sayGoodbye()
			}
			return
		}
		if pumps := c.takePumps(); len(pumps) > 0 {
			c.mu.Unlock()
			for _, l := range pumps {
				l.pump()
			}
			c.mu.Lock()
		}
		if q := c.head; q != nil && !q.done && q.serial != nil {
			c.mu.Unlock()
			reply := q.run(q.serial)
			c.mu.Lock()
			c.gathered = 0
			c.finish(q, reply)
		}
		done = c.takeDone(done[:0])
		c.mu.Unlock()
		if len(done) > 0 && !c.flush(done) {
			return
		}
		clear(done)
	}
}

// takePumps takes the lanes that have jobs to be sent. c.mu is held.
func (c *conn) takePumps() []*lane {
	pumps := c.pumps
	c.pumps = nil
	for _, l := range pumps {
		l.flagged = false
	}
	return pumps
}

// hasWork reports whether the writer has anything to do. c.mu is held.
func (c *conn) hasWork() bool {
	if c.dead || len(c.pumps) > 0 {
		return true
	}
	if c.head == nil {
		return c.readerDone
	}
	return c.head.done || c.head.serial != nil
}

// takeDone moves the finished requests at the head of the list to done. c.mu is held.
func (c *conn) takeDone(done []*request) []*request {
	taken := len(done)
	for q := c.head; q != nil && q.done; q = c.head {
		c.head = q.next
		if c.head == nil {
			c.tail = nil
		}
		q.next = nil
		c.inFlight--
		c.inBytes -= q.memory
		done = append(done, q)
	}
	if len(done) > taken {
		c.lastSeen.Store(c.r.now()) // the time in which a call was blocked is not idle time
		c.rouse()
	}
	return done
}

// flush sends the replies of done, and reports whether the connection goes on.
func (c *conn) flush(done []*request) bool {
	held := c.r.buffers.Get().(*[]byte)
	buf := (*held)[:0]
	defer func() {
		*held = buf[:0]
		c.r.buffers.Put(held)
	}()
	freed, last := 0, false
	for _, q := range done {
		freed += len(q.reply)
		reply := q.reply
		if q.build != nil {
			for i := range q.parts {
				freed += len(q.parts[i].reply)
			}
			reply = q.run(func() []byte { return q.build(q) })
			q.parts = nil
		}
		q.failed = q.failed || len(reply) > 0 && reply[0] == '-'
		if !q.pushed {
			c.r.stats.answered(q, reply)
			c.r.noteTime(q)
			if q.span != nil {
				q.span.End(reply, time.Duration(c.r.now()-q.end))
			}
			if q.quota != nil {
				q.quota.TakeReply(c.r.now(), len(reply))
			}
		}
		last = last || q.last
		if q.mute {
			continue
		}
		if len(reply) >= writeBuffer {
			if !c.put(buf) || !c.put(reply) {
				return false
			}
			buf = buf[:0]
			continue
		}
		if len(buf)+len(reply) > cap(buf) {
			if !c.put(buf) {
				return false
			}
			buf = buf[:0]
		}
		buf = append(buf, reply...)
	}
	if !c.put(buf) {
		return false
	}
	if last {
		c.sayGoodbye()
		return false
	}
	c.mu.Lock()
	c.outBytes -= freed
	if c.behindSince != 0 {
		c.noteBehind(c.r.now())
	}
	c.settle()
	c.rouse()
	c.room.Signal()
	c.mu.Unlock()
	return true
}

// put writes b to the client, which may take the time of writeStall for each chunk of it.
func (c *conn) put(b []byte) bool {
	large := len(b) > largeBytes // only a single reply is that long
	for len(b) > 0 {
		chunk := b[:min(len(b), writeChunk)]
		if large && c.r.large.On() {
			c.throttle(len(chunk))
		}
		if err := c.nc.SetWriteDeadline(time.Now().Add(c.writeStall())); err != nil {
			return false
		}
		n, err := c.nc.Write(chunk)
		c.r.stats.writes.Add(1)
		c.r.stats.bytesOut.Add(int64(n))
		c.totals.out.Add(int64(n))
		if err != nil {
			return false
		}
		b = b[n:]
	}
	return true
}

// writeStall is how long the client may take for a chunk: less if it holds memory that others
// wait for.
func (c *conn) writeStall() time.Duration {
	if c.r.account.Busy() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.held() > smallShare {
			return c.r.lim.WriteStall / 10
		}
	}
	return c.r.lim.WriteStall
}

// errorReply encodes an error; errors look the same in both protocol versions.
func errorReply(text string) []byte { return encode(resp.Err(text), 2) }
