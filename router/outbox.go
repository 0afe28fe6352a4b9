package router

import (
	"fmt"
	"sync/atomic"
	"time"

	"millrace/internal/base/account"
	"millrace/internal/base/replybuf"
	"millrace/internal/base/wake"
	"millrace/router/internal/socket"
	"millrace/state/pop"
)

// Many clients send a whole pipeline before they read its first reply. Once the buffers of the socket are full, the writer
// waits for such a client, the reader for the writer, and the client for the reader. The sweeper ends that deadlock:
//
//  1. It finds the writer in the same send twice, while commands wait to be read.
//  2. It starts a second writer, which puts its replies into the outbox. The first one only sends from then on.
//  3. While the client goes on sending, its replies may take half of the hard output limit; see pipeline.outputRoom.
//     That is enough for large commands with small replies.
//  4. Beyond that, a spooler reads the client's input into memory without running it; see spool.go. That is enough for
//     small commands with large replies.
//  5. If the spool is full too, the client has a tenth of Limits.WriteStall to read. Then it is closed.
//
// All other connections do without the two further goroutines and the copies.

// output is replies on their way to the socket.
type output struct {
	parts  [][]byte
	held   []*replybuf.Buffer // to release once the parts are sent
	freed  int                // bytes of memUsage.outBytes
	leases []pop.Confirmation // to confirm once the parts are sent
	last   bool               // the connection ends behind them,
	pause  time.Duration      // after this time
}

// add appends more to o. It copies the small parts, so that they keep no other memory alive.
// It leaves the buffers of more to the garbage collector.
func (o *output) add(more *output) {
	for _, part := range more.parts {
		switch n := len(o.parts) - 1; {
		case len(part) >= writeBuffer:
			o.parts = append(o.parts, part)
		case n >= 0 && len(o.parts[n])+len(part) < writeBuffer:
			o.parts[n] = append(o.parts[n], part...)
		default:
			o.parts = append(o.parts, append([]byte(nil), part...))
		}
	}
	o.freed, o.leases = o.freed+more.freed, append(o.leases, more.leases...)
	o.last, o.pause = more.last, more.pause
}

// The states of a connection's first writer.
const (
	writerBusy     int32 = iota // it does not send
	writerSends                 // it sends
	writerStalled               // it has been in one send since the last sweep
	writerRelieved              // a second writer has taken over all but the sending
)

// An outbox carries replies from the second writer of a connection to the first.
type outbox struct {
	state  atomic.Int32
	filled wake.Signal   // there is more in pending; made with the second writer, like ended
	ended  chan struct{} // closed when the second writer has ended
	stuck  wake.Signal   // asks the spooler to read; made with the second writer, like stop
	stop   chan struct{} // the spooler ends when it receives from it
	// spoolFull says that the spooler has found no room the last time that it looked.
	spoolFull atomic.Bool

	// Guarded by the pipeline's mutex.
	pending output
	unsent  int // bytes of pending, and of the output that is being sent

	lastSeen int64 // pipeline.lastSeen at the last sweep; owned by the sweeper
	// lastSent is socket.bytesOut at the last sweep.
	lastSent atomic.Int64
}

// sweep starts the second writer if the client does not read because it is still sending. Only the sweeper calls it.
func (w *writer) sweep() {
	p, b := w.pipe, &w.box
	switch b.state.Load() {
	case writerSends:
		b.state.CompareAndSwap(writerSends, writerStalled)
	case writerStalled:
		if !socket.HasInput(p.sock.Conn) {
			return
		}
		b.filled, b.ended = wake.NewSignal(), make(chan struct{})
		b.stuck, b.stop = wake.NewSignal(), make(chan struct{})
		if b.state.CompareAndSwap(writerStalled, writerRelieved) {
			go w.relieve() // the first writer waits for both in drain
			go w.runSpooler()
		}
	case writerRelieved:
		seen := p.lastSeen.Load()
		advanced := seen != b.lastSeen
		if b.lastSeen = seen; advanced {
			p.sock.ExtendWrite(w.stall())
		}
		sends := socket.HasInput(p.sock.Conn)
		p.setSendsFirst(advanced || sends)
		if sent := p.sock.BytesOut.Load(); b.lastSent.Swap(sent) == sent && sends {
			b.stuck.Send()
		}
	}
}

// spoolStep is how many bytes of spooled input count as progress, like a command. So a client that sends
// a byte now and then does not keep its memory.
const spoolStep = 1 << 20

// runSpooler fills the spool whenever the client is stuck, until drain stops it.
func (w *writer) runSpooler() {
	p, b := w.pipe, &w.box
	for step := 0; ; {
		select {
		case <-b.stuck:
		case <-b.stop:
			return
		}
		var buf []byte
		for w.isStuck() {
			if !w.spool.hasRoom() {
				if !b.spoolFull.Swap(true) {
					p.sock.ExtendWrite(p.lim.WriteStall / 10)
				}
				break
			}
			b.spoolFull.Store(false)
			if buf == nil {
				buf = make([]byte, account.Step)
			}
			n := w.spool.fill(buf)
			if n == 0 {
				break
			}
			if step += n; step >= spoolStep {
				step = 0
				p.lastSeen.Store(p.now())
			}
		}
	}
}

// isStuck reports whether as many replies wait for the client as may, and it has taken none since the last sweep.
func (w *writer) isStuck() bool {
	p := w.pipe
	if !p.sock.Writing.Load() || p.sock.BytesOut.Load() != w.box.lastSent.Load() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.dead && !p.mem.preAuth && p.outputFull()
}

// closeStalled closes a client that has taken no reply in time.
func (w *writer) closeStalled() {
	p := w.pipe
	p.mu.Lock()
	defer p.mu.Unlock()
	switch a := p.mem.budget.account; {
	case p.dead:
	case w.box.spoolFull.Load() && socket.HasInput(p.sock.Conn):
		p.log.Warn("client closed: it reads no replies, and the rest of its pipeline does not fit into memory", "client", p.sock.Addr,
			"reply_bytes", p.mem.outBytes, "command_bytes", p.mem.spooledBytes, "limit", spoolLimit(a),
			"all_clients_bytes", a.Used(), "maxmemory_clients", a.Limit(), "setting", "--memory")
		p.stats.outputLimit.Add(1)
		p.killLocked()
	default:
		p.closeSlow(fmt.Sprintf("%v without reading, or %v while memory is scarce", p.lim.WriteStall, p.lim.WriteStall/10))
	}
}

// relieve is the second writer.
func (w *writer) relieve() {
	defer close(w.box.ended)
	if w.serve(w.post) {
		w.post(&output{last: true})
	}
}

// post puts replies into the outbox, and reports whether more may follow. Like a write to the socket, it waits while the
// client is too far behind. All replies of the connection count for that, also those that wait behind an unanswered request.
// An empty outbox ends the wait, because then only that request can make room.
func (w *writer) post(o *output) bool {
	p, b := w.pipe, &w.box
	p.mu.Lock()
	defer p.mu.Unlock()
	b.pending.add(o)
	b.unsent += o.freed
	b.filled.Send()
	p.room.Signal()
	for !p.dead && b.unsent > 0 && p.mem.outBytes >= p.outputRoom() {
		p.work.Wait()
	}
	return !o.last
}

// drain is the work of the first writer once it was relieved: it sends the replies in the outbox until the connection ends.
// goesOn is the result of its last send.
func (w *writer) drain(goesOn bool) {
	p, b := w.pipe, &w.box
	for goesOn {
		select {
		case <-b.filled:
		case <-b.ended:
			goesOn = false
		}
		var o output
		p.locked(func() { o, b.pending = b.pending, output{} })
		goesOn = w.send(&o) && goesOn
		p.locked(func() {
			b.unsent -= o.freed
			p.work.Signal()
		})
	}
	p.kill()
	b.stop <- struct{}{}
	<-b.ended
}
