package peer

import (
	"encoding/binary"
	"fmt"
	"net"
	"runtime"

	"millrace/internal/mutant"
	"millrace/internal/tick"
)

// A connection has two send queues, so that Raft's frames never wait behind
// megabytes of replies. The writer takes from both in turn, Raft first, and at most
// one burst from each while the other has frames too. Each queue keeps its order.
// Beside each is a largeQueue, from which the writer takes one part at a time. So a small
// frame passes large ones, but a call stays behind those of its lane. A large frame passes none.
const (
	raftQueue  = iota // Raft RPCs, probes, pings, and the answers to them
	callQueue         // forwarded calls, cancellations, replies
	queueCount        // the number of queues
)

const (
	raftBurst = 1 << 20
	callBurst = frameSize + partSize
)

// mostAhead is the most by which a send queue grows beyond the bytes that it needs.
const mostAhead = 4 << 20

// keepBuffer is the largest buffer that a send queue keeps once it is empty. A larger
// one is exchanged for one of this size, so that the queue does not grow from nothing again.
const keepBuffer = 256 << 10

// sendQueue holds encoded frames. Senders append to in while the writer empties out;
// once out is empty the two change places. The connection's mutex guards all of it
// except the bytes that cut has returned.
type sendQueue struct {
	in, out []byte
	off     int // out[:off] was handed to the socket
	// total counts all bytes ever queued, handed the bytes given to the socket. A frame
	// that was queued when total was 900 has not left this process while handed ≤ 900.
	total, handed uint64
}

// waiting returns how many bytes the socket has yet to be given.
func (q *sendQueue) waiting() int { return int(q.total - q.handed) }

// cut takes the next whole frames: as many as fit in burst bytes, but at least one. The
// bytes are valid until the next cut.
func (q *sendQueue) cut(burst int) []byte {
	if q.off == len(q.out) {
		if cap(q.out) > keepBuffer {
			releaseBuffer(q.out)
			q.out = takeBuffer(keepBuffer)
		}
		q.in, q.out, q.off = q.out[:0], q.in, 0
	}
	b := q.out[q.off:]
	if len(b) > burst {
		n := 0
		for n < len(b) {
			next := n + lengthSize + int(binary.BigEndian.Uint32(b[n:]))
			if n > 0 && next > burst {
				break
			}
			n = next
		}
		b = b[:n]
	}
	q.off += len(b)
	q.handed += uint64(len(b))
	return b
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
	// lane is the lane of a call.
	lane uint32
	// last says that the frame must not pass the large ones of its queue.
	last bool
	// lazy frames wait for the clock's next multiple of Limits.LazyFor, or for a frame
	// that is not lazy.
	lazy bool
}

// prepare encodes f if it is large, and returns nil otherwise. It is called before the connection is locked, because to copy
// megabytes would keep heartbeats waiting for the lock. The head is left to sendPrepared.
func (f *outFrame) prepare() (large []byte) {
	if !hasParts(f.typ, f.size) {
		return nil
	}
	return f.payload(takeBuffer(frameSize + f.size)[:frameSize])
}

// send appends f to a send queue, or to that of large frames beside it, and wakes the writer,
// unless f is lazy. The caller holds mu and has seen that the connection is alive.
func (c *conn) send(queue int, f outFrame) { c.sendPrepared(queue, f, nil) }

// sendPrepared is send with the result of f.prepare, which it takes over. That is no field of f, because the
// queue keeps it, and the compiler would then allocate the payload function of every frame.
func (c *conn) sendPrepared(queue int, f outFrame, large []byte) {
	q := &c.queues[queue]
	if large == nil {
		n := q.append(&f)
		if c.staysBehind(queue, &f) || hasParts(f.typ, n-frameSize) {
			large = append(takeBuffer(n), q.in[len(q.in)-n:]...)
			q.in = q.in[:len(q.in)-n]
			q.total -= uint64(n)
		}
	}
	if large != nil {
		appendHead(large[:0], f.typ, f.shard, f.request, len(large)-frameSize)
		c.large[queue].push(largeFrame{large, f.lane, q.total})
	}
	c.settle()
	switch {
	case c.flush:
	case !f.lazy:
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
	if c.waiting(queue) > 2*c.p.cfg.Limits.QueueBytes+maxReplyPayload && !c.choked {
		c.choked = true
		c.nc.Close() // the reader notices and ends the connection
	}
}

// append encodes f at the end of the queue, and returns the number of its bytes.
func (q *sendQueue) append(f *outFrame) int {
	start := len(q.in)
	if need := start + frameSize + f.size; need > cap(q.in) {
		grown := append(takeBuffer(max(need, min(2*cap(q.in), cap(q.in)+mostAhead), 4<<10)), q.in...)
		releaseBuffer(q.in)
		q.in = grown
	}
	q.in = appendHead(q.in, f.typ, f.shard, f.request, 0)
	if f.payload != nil {
		q.in = f.payload(q.in)
	}
	n := len(q.in) - start
	putLength(q.in[start:], n-lengthSize)
	q.total += uint64(n)
	return n
}

// staysBehind reports whether f must not pass the large frames that wait. The caller holds mu.
func (c *conn) staysBehind(queue int, f *outFrame) bool {
	q := &c.large[queue]
	return f.last && len(q.frames) > 0 || f.lane != 0 && q.lanes[f.lane] > 0 && !mutant.CallsOvertake
}

// waiting returns how many bytes of a queue, large frames included, the socket has yet to be given. The
// caller holds mu.
func (c *conn) waiting(queue int) int { return c.queues[queue].waiting() + c.large[queue].waiting() }

// settle reports to the node's account how many bytes of calls and replies wait for the socket.
// The caller holds mu.
func (c *conn) settle() { c.share.Set(c.p.cfg.Account, c.waiting(callQueue)) }

// flushLazy writes the lazy frames that were queued until this tick.
func (c *conn) flushLazy() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idling = false
	if c.waiting(raftQueue) > 0 {
		c.flush = true
		c.wake.Signal()
	}
}

// full reports whether a send queue is at its bound. The caller holds mu.
func (c *conn) full(queue int) bool { return c.waiting(queue) >= c.p.cfg.Limits.QueueBytes }

// awaitFrames waits for a frame that is to be written now, or for the end of the connection. Then it lets the
// goroutines run that are ready, because their frames can share the write. The caller holds mu.
func (c *conn) awaitFrames() {
	for c.cause == nil && !c.flush {
		c.wake.Wait()
	}
	c.mu.Unlock()
	runtime.Gosched()
	c.mu.Lock()
}

// write empties the send queues into the socket until the connection ends.
func (c *conn) write() {
	var parts [2 * queueCount][]byte
	for {
		c.mu.Lock()
		c.flush = c.flush && c.waiting(raftQueue)+c.waiting(callQueue) > 0
		if c.cause == nil && !c.flush {
			c.awaitFrames()
		}
		if c.cause != nil {
			c.mu.Unlock()
			return
		}
		bufs := net.Buffers(parts[:0])
		raft, calls := c.queues[raftQueue].cut(raftBurst), c.queues[callQueue].cut(callBurst)
		for _, b := range [...][]byte{
			raft, calls,
			c.large[raftQueue].cut(raftQueue, c.queues[raftQueue].handed), c.large[callQueue].cut(callQueue, c.queues[callQueue].handed),
		} {
			if len(b) > 0 {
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
