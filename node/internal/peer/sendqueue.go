package peer

import (
	"fmt"
	"net"
	"runtime"
	"slices"

	"millrace/internal/base/sizes"
	"millrace/internal/base/tick"
)

// A connection has several send queues, so that a heartbeat never waits behind megabytes.
// Each queue keeps its order. Each write takes at most one burst from every queue.
const (
	raftQueue   = iota // Raft RPCs, probes, pings, and the answers to them
	callQueue          // forwarded calls, cancellations, replies
	appendQueue        // AppendEntries that are sent in parts; Raft allows others to pass them
	queueCount         // the number of queues
)

// burst is the most that one write takes from a queue, and the size of the first part of a large frame.
const burst = frameSize + partSize

// raftBurst replaces burst and keepBuffer for raftQueue. Its frames are never sent in parts, and a heartbeat
// waits behind them, so it gets the greater share of each write.
const raftBurst = 4 * partSize

// maxSenderWrite is the most bytes that the sender of a Raft frame writes itself.
const maxSenderWrite = 16 << 10

// keepBuffer is the largest buffer that a send queue keeps once it is empty. A larger
// one is exchanged for one of this size, so that the queue does not grow from nothing again.
const keepBuffer = sizes.Burst

// sendQueue holds encoded frames. Senders append to in while the writer empties out and then the buffers
// in filled. After that, in and out change places. The connection's mutex guards all of it
// except the bytes that cut has returned.
type sendQueue struct {
	in, out frameBuffer
	filled  []frameBuffer
	off     int    // out[:off] was handed to the socket
	left    int    // bytes of a frame in out whose first part was handed to the socket
	channel uint32 // of that frame's parts
	wide    int    // raftBurst for raftQueue, otherwise 0
	// total counts all bytes ever queued, handed the bytes given to the socket. A frame
	// that was queued when total was 900 has not left this process while handed ≤ 900.
	total, handed uint64
}

// waiting returns how many bytes the socket has yet to be given.
func (q *sendQueue) waiting() int { return int(q.total - q.handed) }

// append encodes f at the end of the queue. Only a small buffer grows, so that a long queue is never copied.
func (q *sendQueue) append(f *outFrame) {
	keep := max(keepBuffer, q.wide)
	need := len(q.in.frames) + frameSize + f.size
	if room := cap(q.in.frames); need > max(room, keep) {
		q.startBuffer(newFrameBuffer(max(frameSize+f.size, keep)))
	} else if need > room {
		grown := newFrameBuffer(max(need, min(2*room, keep), 4<<10))
		grown.frames = append(grown.frames, q.in.frames...)
		q.in.release()
		q.in = grown
	}
	start := len(q.in.frames)
	q.in.frames = f.encode(q.in.frames)
	q.total += uint64(len(q.in.frames) - start)
}

// startBuffer makes b, which may hold whole frames, the last buffer of the queue.
func (q *sendQueue) startBuffer(b frameBuffer) {
	if len(q.in.frames) > 0 {
		q.filled = append(q.filled, q.in)
	} else {
		q.in.release()
	}
	q.in = b
	q.total += uint64(len(b.frames))
}

// cut takes the next whole frames, as many as fit in a burst, or the next part of a large frame. The head
// of a further part replaces the last bytes of the part before, which were sent. The bytes are valid until the next cut.
func (q *sendQueue) cut() []byte {
	if q.off == len(q.out.frames) {
		q.nextBuffer()
	}
	b, n := q.out.frames[q.off:], 0
	switch {
	case q.left > 0:
		n = min(q.left, partSize)
		q.left -= n
		b = q.out.frames[q.off-frameSize : q.off+n]
		appendHead(b[:0], typePart, q.channel, 0, n)
	case len(b) <= max(burst, q.wide):
		n = len(b)
	default:
		for n+frameLength(b[n:]) <= burst {
			n += frameLength(b[n:])
		}
		if n == 0 {
			n = burst
			q.left, q.channel = frameLength(b)-burst, partChannel(frameType(b[lengthSize]))
		}
		b = b[:n]
	}
	q.off += n
	q.handed += uint64(n)
	return b
}

// nextBuffer replaces out, which was written, by the oldest buffer that waits.
func (q *sendQueue) nextBuffer() {
	q.off = 0
	if len(q.filled) > 0 {
		q.out.release()
		q.out = q.filled[0]
		q.filled = slices.Delete(q.filled, 0, 1)
		return
	}
	if cap(q.out.frames) > max(keepBuffer, q.wide) {
		q.out.release()
		q.out = newFrameBuffer(keepBuffer)
	}
	q.out.frames = q.out.frames[:0]
	q.in, q.out = q.out, q.in
}

// outFrame is a frame to be sent.
type outFrame struct {
	typ     frameType
	shard   uint32
	request uint64
	// size is the expected length of the payload. It only avoids growing the buffer
	// twice; 0 is allowed.
	size int
	// payload appends the payload to the queue's buffer; nil for an empty payload.
	payload func([]byte) []byte
	// lazy frames wait for the clock's next multiple of Limits.LazyFor, or for a frame
	// that is not lazy.
	lazy bool
}

// encode appends the frame to b.
func (f *outFrame) encode(b []byte) []byte {
	start := len(b)
	b = appendHead(b, f.typ, f.shard, f.request, 0)
	if f.payload != nil {
		b = f.payload(b)
	}
	putLength(b[start:], len(b)-start-lengthSize)
	return b
}

// send appends f to a send queue and wakes the writer, unless f is lazy. The caller holds mu
// and has seen that the connection is alive.
func (c *conn) send(queue int, f outFrame) {
	c.queues[queue].append(&f)
	c.queued(queue, f.lazy)
}

// sendRaft is send for raftQueue. If the writer is idle and the frame is small, the caller writes it, which
// saves waking the writer. That write never waits for the other node: the writer takes over the bytes
// that do not fit into the socket. The caller holds mu, which sendRaft releases during the write.
func (c *conn) sendRaft(f outFrame) {
	q := &c.queues[raftQueue]
	q.append(&f)
	idle := !c.flush && !c.sending // flush stays set until the writer has written everything
	if f.lazy || !idle || c.socket == nil || q.waiting() > maxSenderWrite {
		c.queued(raftQueue, f.lazy)
		return
	}
	b := q.cut()
	c.sending, c.flush = true, q.waiting() > 0
	c.mu.Unlock()

	complete := c.socket.tryWrite(c.nc, b)
	c.bytesOut.Add(uint64(len(b)))
	c.writes.Add(1)

	c.mu.Lock()
	c.sending, c.unfinished = false, !complete
	if c.flush = c.flush || c.unfinished; c.flush {
		c.wake.Signal()
	}
}

// sendEncoded is send for a large frame that was encoded before its request number was known. If encoded is the zero value, f is encoded now.
func (c *conn) sendEncoded(queue int, f outFrame, encoded frameBuffer) {
	if encoded.memory == nil {
		c.send(queue, f)
		return
	}
	appendHead(encoded.frames[:0], f.typ, f.shard, f.request, len(encoded.frames)-frameSize)
	c.queues[queue].startBuffer(encoded)
	c.queued(queue, f.lazy)
}

// queued has a frame written that was just added to a queue. The caller holds mu.
func (c *conn) queued(queue int, lazy bool) {
	c.settle()
	switch {
	case c.flush:
	case !lazy:
		c.flush = true
		c.wake.Signal()
	case !c.idling:
		c.idling = true
		// Raft sends a heartbeat for every shard and follower, each at a moment of its
		// own. Written one by one, they would be most of the work of idle nodes.
		c.idle.Reset(tick.Until(c.p.cfg.Limits.LazyFor))
	}
	// Requests are refused at QueueBytes. Answers are bounded only by the number of
	// requests that the other node may have open. A node that breaks that bound without
	// reading its answers is cut off here.
	if c.queues[queue].waiting() > 2*c.p.cfg.Limits.QueueBytes+maxReplyPayload && !c.choked {
		c.choked = true
		c.nc.Close() // the reader notices and ends the connection
	}
}

// settle reports to the node's account how many bytes of calls and replies wait for the socket.
// The caller holds mu.
func (c *conn) settle() { c.share.Set(c.p.cfg.Account, c.queues[callQueue].waiting()) }

// flushLazy writes the lazy frames that were queued until this tick.
func (c *conn) flushLazy() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idling = false
	if c.queues[raftQueue].waiting() > 0 {
		c.flush = true
		c.wake.Signal()
	}
}

// full reports whether a send queue is at its bound. The caller holds mu.
func (c *conn) full(queue int) bool { return c.queues[queue].waiting() >= c.p.cfg.Limits.QueueBytes }

// awaitFrames waits for a frame that is to be written now, or for the end of the connection. Then it lets the
// goroutines run that are ready, because their frames can share the write. The caller holds mu.
func (c *conn) awaitFrames() {
	for c.cause == nil && (!c.flush || c.sending) {
		c.wake.Wait()
	}
	c.mu.Unlock()
	runtime.Gosched()
	c.mu.Lock()
}

// write empties the send queues into the socket until the connection ends.
func (c *conn) write() {
	var parts [queueCount][]byte
	for {
		c.mu.Lock()
		waiting := c.queues[raftQueue].waiting() + c.queues[callQueue].waiting() + c.queues[appendQueue].waiting()
		c.flush = c.flush && (waiting > 0 || c.unfinished)
		if c.cause == nil && (!c.flush || c.sending) {
			c.awaitFrames()
		}
		if c.cause != nil {
			c.mu.Unlock()
			return
		}
		if c.unfinished {
			c.unfinished = false
			c.mu.Unlock()
			if err := c.socket.drain(); err != nil {
				c.fail(fmt.Errorf("write: %w", err))
				return
			}
			continue
		}
		bufs := net.Buffers(parts[:0])
		for i := range c.queues {
			if b := c.queues[i].cut(); len(b) > 0 {
				bufs = append(bufs, b)
			}
		}
		c.settle()
		c.mu.Unlock()

		var n int64
		var err error
		if len(bufs) == 1 {
			var m int
			m, err = c.nc.Write(bufs[0])
			n = int64(m)
		} else {
			n, err = bufs.WriteTo(c.nc) // one writev, unless TLS is used
		}
		c.bytesOut.Add(uint64(n))
		c.writes.Add(1)
		if err != nil {
			c.fail(fmt.Errorf("write: %w", err))
			return
		}
	}
}
