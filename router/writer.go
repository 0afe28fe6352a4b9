package router

import (
	"errors"
	"sync"
	"time"

	"millrace/internal/base/sizes"
)

const (
	// writeBuffer is how many bytes of replies are collected before they are sent;
	// a single reply from that size on is sent from where it is.
	writeBuffer = 32 << 10
)

// writeBuffers are lent to writers for one round each, so that idle connections hold none.
var writeBuffers = sync.Pool{New: func() any { b := make([]byte, 0, writeBuffer); return &b }}

// A writer sends the replies of a connection in the order of its pipeline. It belongs to the
// goroutine that runs it.
type writer struct {
	pipe     *pipeline
	large    *largeLimiter
	routes   *rerouter
	confirms *confirmer
	// observe counts a command and its reply, before the reply is sent.
	observe func(q *request, reply []byte)
}

// run sends replies, submits the jobs that became ready, and runs serial requests. It ends the
// connection when a write fails, or when the reader has ended and every request is answered.
func (w *writer) run() {
	p := w.pipe
	var done []*request // of one round, reused
	for {
		p.mu.Lock()
		for !p.hasWork() {
			p.work.Wait()
		}
		if p.dead || p.readerDone && p.head == nil {
			orderly := !p.dead
			p.mu.Unlock()
			if orderly {
				p.sock.sayGoodbye()
			}
			break
		}
		p.calls.Flush()
		if q := p.head; p.needsRerouter() {
			p.mu.Unlock()
			w.routes.step(q)
			p.mu.Lock()
		} else if q != nil && !q.done && q.serial != nil && !q.parked {
			q.parked = true // before it runs, so that no event is lost
			p.mu.Unlock()
			reply, err := q.run(q.serial)
			p.mu.Lock()
			if !errors.Is(err, errWaits) {
				p.mem.gathered = 0
				p.finish(q, reply, err)
			}
		}
		done = p.takeDone(done[:0])
		w.routes.reopen(false)
		p.mu.Unlock()
		if len(done) > 0 && !w.flush(done) {
			break
		}
		clear(done)
	}
	p.kill() // not deferred, because a panic may hold the mutex
	w.routes.reopen(true)
}

// flush sends the replies of done, and reports whether the connection goes on.
func (w *writer) flush(done []*request) bool {
	held := writeBuffers.Get().(*[]byte)
	defer writeBuffers.Put(held)
	buf := (*held)[:0]
	freed, last, pause := 0, false, time.Duration(0)
	var leased *request // at most one, because a pop is serial
	for _, q := range done {
		if q.frames != nil {
			for _, frame := range *q.frames {
				if freed += frameBytes + len(frame); !w.collect(&buf, frame) {
					return false
				}
			}
		}
		freed += q.outBytes()
		reply := q.reply
		if q.join != nil {
			reply = q.joined()
		}
		if !q.pushed {
			w.observe(q, reply)
		}
		if withheld := q.withheld(reply); withheld != nil {
			w.pipe.halt(q, withheld)
			last, pause = true, closePause
			break
		}
		last = last || q.last
		if q.confirmation != nil && q.code == nil {
			leased = q
		}
		if !q.mute && !w.collect(&buf, reply) {
			return false
		}
	}
	if !w.put(buf) {
		return false
	}
	if leased != nil {
		w.confirms.add(*leased.confirmation)
	}
	if last {
		time.Sleep(pause)
		w.pipe.sock.sayGoodbye()
		return false
	}
	w.pipe.sent(freed)
	return true
}

// collect adds reply to buf, or sends both if they do not fit. It reports whether the connection goes on.
func (w *writer) collect(buf *[]byte, reply []byte) bool {
	if len(*buf)+len(reply) > writeBuffer {
		if !w.put(*buf) {
			return false
		}
		*buf = (*buf)[:0]
	}
	if len(reply) >= writeBuffer {
		return w.put(reply)
	}
	*buf = append(*buf, reply...)
	return true
}

// put writes b to the client, which may take the time of stall for each chunk of it.
func (w *writer) put(b []byte) bool {
	large := len(b) > sizes.Large // only a single reply is that long
	for len(b) > 0 {
		chunk := b[:min(len(b), sizes.Burst)] // the client has WriteStall for each
		if large && w.large.on() {
			w.large.wait(len(chunk))
		}
		if !w.pipe.sock.write(chunk, w.stall()) {
			return false
		}
		b = b[len(chunk):]
	}
	return true
}

// stall is how long the client may take for a chunk: less if it holds memory that others
// wait for.
func (w *writer) stall() time.Duration {
	p := w.pipe
	if p.mem.budget.account.Busy() {
		if m, _ := p.usage(); m.held() > sizes.Large {
			return p.lim.WriteStall / 10
		}
	}
	return p.lim.WriteStall
}
