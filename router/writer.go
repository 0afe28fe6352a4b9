package router

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/sizes"
	"millrace/router/internal/confirm"
	"millrace/router/internal/stop"
)

const (
	// writeBuffer is how many bytes of replies are collected before they are sent;
	// a single reply from that size on is sent from where it is.
	writeBuffer = 32 << 10
	// leastVectorPart is the least average size of the replies in a vectored write. Smaller ones are cheaper to copy.
	leastVectorPart = 1 << 10
)

// writeBuffers are lent to writers for one round each, so that idle connections hold none.
var writeBuffers = sync.Pool{New: func() any { b := make([]byte, 0, writeBuffer); return &b }}

// A writer sends the replies of a connection in the order of its pipeline. It belongs to the
// goroutine that runs it, unless the client reads nothing while it sends; see outbox.go.
type writer struct {
	pipe     *pipeline
	spool    *spool
	large    *largeLimiter
	routes   *rerouter
	confirms *confirm.Confirmer
	// observe counts a command and its reply, before the reply is sent.
	observe func(q *request, reply []byte)
	box     outbox
	early   []byte // replies that wait for the next one; see request.withNext
}

// run sends replies until a write fails, or the reader has ended and every request is answered. Then it ends the connection.
func (w *writer) run() {
	relieved, goesOn := false, false
	orderly := w.serve(func(o *output) bool {
		w.box.state.Store(writerSends)
		goesOn = w.send(o)
		relieved = !w.box.state.CompareAndSwap(writerSends, writerBusy) && !w.box.state.CompareAndSwap(writerStalled, writerBusy)
		return goesOn && !relieved
	})
	if relieved {
		w.drain(goesOn)
	} else if orderly {
		w.pipe.sock.SayGoodbye()
		if w.pipe.stopStage() != stop.Serving {
			w.pipe.sock.Linger(stop.SilentTime, stop.StageTime)
		}
	}
	w.pipe.kill() // not deferred, because a panic may hold the mutex
	w.routes.reopen(true)
}

// serve submits the jobs that became ready, runs serial requests, and gives the replies to deliver, until that returns false or
// the connection ends. It reports whether the reader has ended and every request is answered.
func (w *writer) serve(deliver func(*output) bool) (orderly bool) {
	p := w.pipe
	var done []*request // of one round, reused
	var out output      // likewise
	for {
		p.mu.Lock()
		for !p.hasWork() {
			p.work.Wait()
		}
		if p.dead || p.readerDone && p.head == nil {
			orderly = !p.dead
			p.mu.Unlock()
			return orderly
		}
		p.calls.Flush()
		if q := p.head; p.needsRerouter() {
			p.mu.Unlock()
			w.routes.step(q)
			p.mu.Lock()
		} else if q != nil && !q.done && q.serial != nil && !q.parked {
			q.parked = true // before it runs, so that no event is lost
			p.mu.Unlock()
			reply, err := q.runSerial()
			p.mu.Lock()
			if !errors.Is(err, errWaits) {
				p.mem.gathered = 0
				p.finish(q, reply, err)
			}
		}
		done = p.takeDone(done[:0])
		held := out.held[:0]
		joinsExec := p.head != nil && p.head.sendsAcks && len(done) <= maxJoinedAcks && !slices.ContainsFunc(done, isNoAck)
		for _, q := range done {
			q.withNext = q.withNext || joinsExec
			if q.join == nil {
				held = p.takeBuffer(held, q, q.reply)
			}
		}
		w.routes.reopen(false)
		p.mu.Unlock()
		if len(done) == 0 {
			continue
		}
		out = w.render(done, output{parts: out.parts[:0], held: held})
		clear(done)
		if !deliver(&out) {
			return false
		}
		clear(out.parts)
		clear(out.held)
	}
}

// maxJoinedAcks bounds the replies to MULTI and its commands that wait for the reply to their EXEC; see request.sendsAcks.
const maxJoinedAcks = 32

// isNoAck reports whether the reply of q says more than that a transaction was begun, or a command queued.
func isNoAck(q *request) bool {
	return !bytes.Equal(q.reply, replyQueued) && (q.cmd == nil || q.cmd.Name != "multi" || q.code != nil)
}

// render returns o with the replies of done.
func (w *writer) render(done []*request, o output) output {
	for _, q := range done {
		o.freed += q.outBytes()
		reply := q.reply
		if q.join != nil {
			reply = q.joined()
			w.pipe.locked(func() { o.held = w.pipe.takeBuffer(o.held, q, reply) })
		}
		if !q.pushed {
			w.observe(q, reply)
		}
		if withheld := q.withheld(reply); withheld != nil {
			w.pipe.halt(q, withheld)
			o.last, o.pause = true, closePause
			break
		}
		o.last = o.last || q.last
		if q.confirmation != nil && q.code == nil {
			o.leases = append(o.leases, *q.confirmation)
		}
		if q.withNext && !q.mute {
			w.early = append(w.early, reply...)
			continue
		}
		if w.early != nil {
			o.parts, w.early = append(o.parts, w.early), nil
		}
		if q.frames != nil {
			for _, frame := range *q.frames {
				o.parts, o.freed = append(o.parts, frame), o.freed+frameBytes+len(frame)
			}
		}
		if !q.mute {
			o.parts = append(o.parts, reply)
		}
	}
	return o
}

// send writes o to the client, and reports whether the connection goes on.
func (w *writer) send(o *output) bool {
	if !w.putAll(o.parts) {
		return false
	}
	for _, b := range o.held {
		b.Release()
	}
	for _, lease := range o.leases {
		w.confirms.Add(lease)
	}
	if o.last {
		time.Sleep(o.pause)
		w.pipe.sock.SayGoodbye()
		return false
	}
	w.pipe.sent(o.freed)
	return true
}

// putAll writes parts to the client, and reports whether the connection goes on. It may change the elements of parts.
func (w *writer) putAll(parts [][]byte) bool {
	sock := w.pipe.sock
	for n := vectorLen(parts); n > 0 && sock.HasVectors(); n = vectorLen(parts) {
		if !w.survives(sock.WriteVector(parts[:n], w.stall())) {
			return false
		}
		parts = parts[n:]
	}
	held := writeBuffers.Get().(*[]byte)
	defer writeBuffers.Put(held)
	buf := (*held)[:0]
	for _, part := range parts {
		if !w.collect(&buf, part) {
			return false
		}
	}
	return w.put(buf)
}

// vectorLen returns how many of the first parts to send from where they are, in one write. It returns zero if they are
// better collected. A large reply is never among them, because it may have to wait for the large-rate.
func vectorLen(parts [][]byte) int {
	n, size := 0, 0
	for _, part := range parts {
		if len(part) > sizes.Large || size+len(part) > sizes.Burst {
			break
		}
		n, size = n+1, size+len(part)
	}
	if size <= writeBuffer || size < n*leastVectorPart {
		return 0
	}
	return n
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
		if !w.survives(w.pipe.sock.Write(chunk, w.stall())) {
			return false
		}
		b = b[len(chunk):]
	}
	return true
}

// survives reports whether the connection goes on after a write that returned err.
func (w *writer) survives(err error) bool {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		w.closeStalled()
	}
	return err == nil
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
