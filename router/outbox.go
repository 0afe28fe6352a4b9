package router

import (
	"sync/atomic"
	"time"

	"millrace/internal/base/wake"
	"millrace/internal/state/pop"
)

// Many clients send a whole pipeline before they read its first reply. Once the buffers of the socket are full, the writer
// waits for such a client, the reader for the writer, and the client for the reader. The sweeper ends that deadlock:
//
//  1. It finds the writer in the same send twice, while commands wait to be read.
//  2. It starts a second writer, which puts its replies into the outbox. The first one only sends from then on.
//  3. While the client goes on sending, its replies may take half of the hard output limit; see pipeline.outputRoom.
//
// All other connections do without the third goroutine and the copy.

// output is replies on their way to the socket.
type output struct {
	parts  [][]byte
	freed  int                // bytes of memUsage.outBytes
	leases []pop.Confirmation // to confirm once the parts are sent
	last   bool               // the connection ends behind them,
	pause  time.Duration      // after this time
}

// add appends more to o. It copies the small parts, so that they keep no other memory alive.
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

	// Guarded by the pipeline's mutex.
	pending output
	unsent  int // bytes of pending, and of the output that is being sent

	lastSeen int64 // pipeline.lastSeen at the last sweep; owned by the sweeper
}

// sweep starts the second writer if the client does not read because it is still sending. Only the sweeper calls it.
func (w *writer) sweep() {
	p, b := w.pipe, &w.box
	switch b.state.Load() {
	case writerSends:
		b.state.CompareAndSwap(writerSends, writerStalled)
	case writerStalled:
		if !hasInput(p.sock.nc) {
			return
		}
		b.filled, b.ended = wake.NewSignal(), make(chan struct{})
		if b.state.CompareAndSwap(writerStalled, writerRelieved) {
			go w.relieve() // the first writer waits for it in drain
		}
	case writerRelieved:
		seen := p.lastSeen.Load()
		advanced := seen != b.lastSeen
		if b.lastSeen = seen; advanced {
			p.sock.extendWrite(w.stall())
		}
		p.setSendsFirst(advanced || hasInput(p.sock.nc))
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
// client is too far behind.
func (w *writer) post(o *output) bool {
	p, b := w.pipe, &w.box
	p.mu.Lock()
	defer p.mu.Unlock()
	b.pending.add(o)
	b.unsent += o.freed
	b.filled.Send()
	p.room.Signal()
	for !p.dead && b.unsent >= p.outputRoom() {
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
	<-b.ended
}
