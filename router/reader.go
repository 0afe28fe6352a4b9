package router

import (
	"errors"
	"io"
	"os"
	"time"

	"millrace/internal/base/sizes"
	"millrace/resp"
	"millrace/router/internal/socket"
)

// A reader takes the commands of a connection off its socket while the pipeline has room for them.
// It belongs to the goroutine that runs it.
type reader struct {
	pipe  *pipeline
	large *largeLimiter
	rd    *resp.Reader

	readBytes, keptBytes int  // the memory of rd, and of the session, when they were last admitted
	admitted             bool // the input that is being read has been to the intake
	tooManyArgs          bool // the last command was passed over for the number of its arguments
}

func newReader(p *pipeline, in *spool, large *largeLimiter, authed bool) *reader {
	r := &reader{pipe: p, large: large, rd: resp.NewReader(in, p.inputLimits(authed))}
	r.rd.NoteSize(r.reserve)
	return r
}

func (r *reader) setLimits(authed bool) { r.rd.SetLimits(r.pipe.inputLimits(authed)) }

// maxHeld is the number of commands after which their jobs are submitted even if the client has sent
// more.
const maxHeld = 64

// run passes commands to handle, which appends their requests to the pipeline, until the connection
// is to end or a read fails. It returns the error of that read. Commands that have arrived together
// are handled before their jobs are submitted, so that a shard gets them together. handle gets nil in place of a command
// that was too large to be kept, and reports whether the request runs alone.
//
// The end of the reader ends all serial work. So run first waits for the answers to pipelined requests, which may be redirected.
func (r *reader) run(handle func(argv [][]byte, beginsBatch bool) (q *request, alone bool)) error {
	held := 0
	for r.pipe.waitRoom() {
		argv, err := r.rd.ReadCommand()
		switch {
		case err == nil, errors.Is(err, resp.ErrTooLarge):
			r.tooManyArgs = errors.Is(err, resp.ErrTooManyArgs)
			open, beginsBatch := true, false
			if !r.pipe.midBatch.Load() {
				open, beginsBatch = r.pipe.enterBatch()
			}
			if !open {
				continue
			}
			q, alone := handle(argv, beginsBatch)
			if !r.hasMore() {
				r.pipe.midBatch.Store(false)
			}
			if held++; held == maxHeld || !r.rd.HasCommand() {
				r.pipe.submit()
				held = 0
			}
			if alone && (q.last || !r.guard(q)) {
				return nil
			}
			if q.last {
				r.pipe.awaitAnswers()
				return nil
			}
			if q.isTried() { // if its script is undone, the commands behind it must not run
				r.pipe.awaitAnswers()
			}
		case !errors.Is(err, os.ErrDeadlineExceeded): // waitRoom knows the reason for an interrupt
			r.pipe.awaitAnswers()
			return err
		}
	}
	r.pipe.awaitAnswers()
	return nil
}

// hasMore reports whether input has been read behind the last command. An empty line does not count.
func (r *reader) hasMore() bool { return r.rd.Buffered() > len("\r\n") }

// awaitMore reports whether further input arrives within a time. Earlier commands go on meanwhile.
func (r *reader) awaitMore(limit time.Duration) bool {
	p := r.pipe
	p.submit()
	readUntil := func(deadline time.Time) {
		p.locked(func() {
			if !p.draining { // otherwise reads stay interrupted
				p.sock.Conn.SetReadDeadline(deadline)
			}
		})
	}
	readUntil(time.Now().Add(limit))
	defer readUntil(time.Time{})
	for !r.hasMore() {
		if _, err := r.rd.Fill(sizes.Large); err != nil {
			return false // the next read meets a lasting error again
		}
	}
	return true
}

// reserve accounts for the memory of the commands that are being read, and reports whether the reader
// may have it. It runs before the memory is allocated, and waits until clients that hold more have been
// closed.
func (r *reader) reserve(bytes int) bool {
	p, b := r.pipe, r.pipe.mem.budget
	if p.guarded == nil { // bytes that guard reads ahead are paid for later
		r.large.reading(bytes)
		r.grow(bytes, r.keptBytes)
	}
	p.mu.Lock()
	p.mem.readBytes = bytes
	p.mem.report()
	if p.mem.preAuthBytes > preAuthShare && b.preAuthBytes.Load() > preAuthTotal && p.killLocked() {
		p.stats.crowdedOut.Add(1)
	}
	alive := !p.dead
	p.mu.Unlock()
	if b.account.Over() {
		b.evict()
	}
	return alive
}

// grow waits until the connection may have so much memory for the command that is being read, and for its transaction.
func (r *reader) grow(readBytes, keptBytes int) {
	more := readBytes - r.readBytes + keptBytes - r.keptBytes
	r.readBytes, r.keptBytes = readBytes, keptBytes
	if more > 0 && readBytes+keptBytes >= sizes.Bulk {
		r.admitted = true
		r.pipe.admit(more)
	}
}

// keeps is grow for the memory of the transaction and the watched keys.
func (r *reader) keeps(bytes int) { r.grow(r.readBytes, bytes) }

// complete notes that q ends a command or a transaction.
func (r *reader) complete(q *request) {
	if r.admitted {
		r.admitted = false
		r.pipe.endInput(q)
	}
}

// hangUpPause is the pause between two checks whether a client with a full buffer has left.
const hangUpPause = time.Second

// guard watches the client while the serial request q runs in the writer, so that q ends
// if it blocks and the client leaves. It buffers at most readsAhead bytes of pipelined commands.
// Once the client has sent more, nothing is read before q ends, and guard asks the system
// whether the client is still there. The system knows it at once while its own buffer has
// room. Otherwise the end of the connection cannot reach this machine, and is noticed after some minutes, when
// the other machine gives up. guard reports whether to go on reading.
//
// While the connection is drained, guard waits for the reply to q, unless q may block for as long as its
// client likes.
func (r *reader) guard(q *request) bool {
	p := r.pipe
	p.mu.Lock()
	p.guarded = q
	for !q.done && !p.dead {
		if p.draining {
			if q.blocks {
				break
			}
			p.room.Wait()
			continue
		}
		p.mu.Unlock()
		_, err := r.rd.Fill(r.readsAhead())
		p.mu.Lock()
		p.midBatch.Store(r.hasMore())
		switch {
		case err == nil, errors.Is(err, os.ErrDeadlineExceeded):
		case r.mayGoOn(err):
			p.inputEnded = errors.Is(err, io.EOF)
			if !q.done && !p.dead && !p.draining {
				wake := time.AfterFunc(hangUpPause, p.room.Broadcast)
				p.room.Wait()
				wake.Stop()
			}
		default:
			p.guarded = nil
			p.mu.Unlock()
			return false
		}
	}
	p.guarded = nil
	ok := !p.dead && !p.draining
	if ok {
		p.sock.Resume()
	}
	p.mu.Unlock()
	return ok
}

// mayGoOn reports whether guard should wait although Fill has failed with err. A client that will
// send nothing more may still wait for its replies. But a call that blocks would take entries that
// nobody reads, so it ends. One that has yet to begin does not wait; see blockedRead.begin.
func (r *reader) mayGoOn(err error) bool {
	ended := errors.Is(err, io.EOF)
	if !ended && !errors.Is(err, resp.ErrBufferFull) {
		return false
	}
	return r.pipe.unblock.Load() == nil || !ended && !socket.HungUp(r.pipe.sock.Conn)
}

// readsAhead returns how many bytes of pipelined commands are buffered while a serial request runs. Only behind
// a call that blocks they are many, because a client that leaves is noticed at the end of its bytes.
func (r *reader) readsAhead() int {
	if r.pipe.unblock.Load() == nil || r.pipe.mem.budget.account.Busy() {
		return sizes.Large
	}
	return r.pipe.lim.InFlightBytes
}
