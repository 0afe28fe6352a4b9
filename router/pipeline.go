package router

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/replybuf"
	"millrace/internal/base/sizes"
	"millrace/internal/protocol/command"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/intake"
	"millrace/router/internal/socket"
)

// A pipeline is the list of a connection's requests, in the order of their commands. The reader
// appends to it, any goroutine may finish a request, and the writer takes finished requests off its
// head. The pipeline holds the reader back while the list is too long or too large, and it decides
// when the connection ends. It knows nothing about users or commands.
type pipeline struct {
	*shared
	sock *socket.Socket

	lastSeen atomic.Int64  // now() of the last command or reply
	heldUpAt atomic.Int64  // the latest HeldUpAt of a serial request's job; rises under mu
	stage    atomic.Uint32 // a stop.Stage; rises under mu
	midBatch atomic.Bool   // a command is being dispatched, or further input has been read; set under mu
	habits   habits
	// recentReply is the size of the latest replies that have ended by themselves. A large one counts half as much with each later one.
	recentReply atomic.Int64
	unblock     atomic.Pointer[unblocker] // of the blocking call that runs
	gone        chan struct{}             // closed once the client has left, or the reader has ended
	ending      chan struct{}             // closed once the connection is drained or dead

	mu   sync.Mutex
	work sync.Cond // wakes the writer: a reply is ready, or a job may be sent
	room sync.Cond // wakes the reader: there is room for another request

	// Guarded by mu.
	head, tail *request
	inFlight   int // requests in the list
	mem        memUsage
	throttled  int                // how many of reader and writer wait for the large-rate or the intake
	guarded    *request           // the serial request during which the reader watches the client; nil: none
	turn       *intake.Turn       // at the intake; may be nil
	turnOf     *request           // whose end releases turn; nil while its command or transaction is being read
	settling   bool               // the rerouter waits for all jobs, so none is paused
	oversize   int                // bytes of waiting replies that the hard output limit does not count; see reply_room.go
	sendsFirst bool               // the client sends its pipeline before it reads; see outbox.go
	draining   bool               // no more commands are read
	inputEnded bool               // the reader has seen the end of the input behind a serial request
	readerDone bool               // no more requests come
	dead       bool               // nothing is sent any more
	calls      *dispatch.Pipeline // takes the jobs of the requests to their shards

	buffers map[*request][]*replybuf.Buffer // the holds of requests in the list; guarded by mu; see buffers.go
}

func newPipeline(b *budget, sock *socket.Socket, d *dispatch.Dispatcher, authed bool) *pipeline {
	p := &pipeline{
		shared: b.shared, sock: sock, mem: memUsage{budget: b, preAuth: !authed}, gone: make(chan struct{}), ending: make(chan struct{}),
	}
	p.work.L, p.room.L = &p.mu, &p.mu
	p.calls = d.NewPipeline(&p.mu, p.work.Signal)
	p.lastSeen.Store(p.now())
	p.recentReply.Store(int64(p.replyRoom())) // a new client may have a backlog
	return p
}

// preAuthInFlight and preAuthOutput replace InFlight and OutputSoftBytes for a client that
// has not authenticated, because it needs no more than a few refusals.
const (
	preAuthInFlight = 16
	preAuthOutput   = 1 << 10
)

// waitRoom waits until another command may be read, and reports whether one should be.
func (p *pipeline) waitRoom() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.dead && !p.draining {
		if p.hasRoom() {
			return true
		}
		if p.calls.Pending() || p.needsRerouter() {
			p.work.Signal() // the held jobs go out, so that there will be room
		}
		p.room.Wait()
	}
	return false
}

// hasRoom reports whether another command may be read. p.mu is held.
func (p *pipeline) hasRoom() bool {
	inFlight, input := p.lim.InFlight, p.lim.InFlightBytes
	if p.mem.preAuth {
		inFlight = min(inFlight, preAuthInFlight)
	}
	if p.mem.budget.account.Busy() {
		input = min(input, sizes.Large)
	}
	return p.inFlight < inFlight && p.mem.inBytes < input && !p.outputFull()
}

// outputFull reports whether so many replies wait for the client that no further command may be read. p.mu is held.
func (p *pipeline) outputFull() bool {
	output := p.outputRoom()
	if p.mem.preAuth {
		output = min(output, preAuthOutput)
	}
	if p.mem.budget.account.Busy() {
		output = min(output, sizes.Large)
	}
	return p.mem.outBytes >= output
}

// outputRoom returns how many bytes of replies may wait for the client before its commands wait. Clients that send
// first stop short of making the account busy, because that would hold up the large reads of all others. p.mu is held.
func (p *pipeline) outputRoom() int {
	if a := p.mem.budget.account; p.sendsFirst && p.lim.softByDefault && a.Used() < a.Limit()/8*3 {
		return p.outputHard() / 2
	}
	return p.outputPause()
}

// setSendsFirst says whether the client goes on sending although it does not read, and lets all that wait for room look again.
func (p *pipeline) setSendsFirst(yes bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sendsFirst = yes
	p.calls.Resume()
	p.room.Signal()
	p.work.Signal()
}

// admit waits until the input that is being read, a command or a transaction, may grow by so many bytes. The wait counts
// neither as idle time nor against the retry timeout of commands. Only the reader calls it.
func (p *pipeline) admit(more int) {
	in := p.mem.budget.intake
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dead || p.turnOf == nil && in.Holds(p.turn) || in.HasRoom(more) {
		return
	}
	p.calls.Flush() // the commands before it need not wait
	p.work.Signal()
	p.throttled++
	p.mu.Unlock()
	t := in.Await(more, p.ending)
	p.lastSeen.Store(p.now())
	p.mu.Lock()
	p.throttled--
	p.calls.Extend()
	if t != nil {
		p.releaseTurn()
		p.turn = t
	}
	if p.dead {
		p.releaseTurn()
	}
}

// endInput notes that q completes the input that was admitted. The turn then lasts until q is answered.
func (p *pipeline) endInput(q *request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.turn == nil || p.turnOf != nil:
	case q.done:
		p.releaseTurn()
	default:
		p.turnOf = q
		if q.cmd != nil && !q.cmd.Is(command.Blocking) {
			p.mem.budget.intake.Sent(p.turn, p.mem.inBytes+p.mem.keptBytes)
		}
	}
}

// releaseTurn lets the next connection pass the intake. p.mu is held.
func (p *pipeline) releaseTurn() {
	p.mem.budget.intake.Release(p.turn)
	p.turn, p.turnOf = nil, nil
}

// link puts q at the end of the list, unless it has its place and waits for its launch. p.mu is held.
func (p *pipeline) link(q *request) {
	if q.unlaunched() {
		q.retry.waits = false
		return
	}
	if p.tail == nil {
		p.head = q
	} else {
		p.tail.next = q
	}
	p.tail = q
	p.inFlight++
	p.mem.inBytes += q.memory
	p.mem.report()
}

// addDone appends q with its reply or its error.
func (p *pipeline) addDone(q *request, reply []byte, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.link(q)
	p.finish(q, reply, err)
}

// addSerial appends q, whose reply the writer makes with fn once q is at the head.
func (p *pipeline) addSerial(q *request, fn func() ([]byte, error)) {
	q.serial = fn
	p.mu.Lock()
	defer p.mu.Unlock()
	p.link(q)
	p.work.Signal()
}

// monitorBacklog is how many lines may wait for a monitor, beside the bytes of
// Limits.OutputHardBytes; a slower one is closed.
const monitorBacklog = 1 << 16

// push sends a line that is not the reply to a command.
func (p *pipeline) push(reply []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.dead:
	case p.inFlight >= monitorBacklog:
		p.log.Warn("client closed: it does not read what MONITOR sends", "client", p.sock.Addr, "lines", p.inFlight)
		p.stats.outputLimit.Add(1)
		p.killLocked()
	default:
		q := &request{pushed: true}
		p.link(q)
		p.finish(q, reply, nil)
	}
}

// finish ends q, which is in the list, with a reply or an error, or with neither if join makes the
// reply. A redirect leaves q to the rerouter. p.mu is held.
func (p *pipeline) finish(q *request, reply []byte, err error) {
	if q.noteRedirect(err) {
		p.work.Signal()
		return
	}
	if q.retry != nil && q.next != nil && errors.Is(err, errGone) {
		// It was done again, and has requests behind it. Without a reply, the client would take theirs for its own.
		err = fanout.AfterChanges(q.writes(), errStopping)
	}
	hard := p.outputHard()
	if reply = q.conclude(reply, err); len(reply) > p.mostReply(q) {
		reply = q.conclude(nil, q.tooLarge())
		q.one[0].res.Reply = reply // otherwise the job would keep the large one
	}
	q.reply = reply
	q.done = true
	if q.code != nil && q.closesFor(*q.code) || q.isTried() && q.withheld(reply) != nil {
		p.drainLocked() // the replies to further commands would never be sent
	}
	q.end = p.now()
	p.noteTake(q)
	p.mem.outBytes += len(reply)
	p.mem.report()
	if q.passesOutputLimit() {
		p.oversize += len(reply)
	} else if len(reply) > hard {
		p.oversize = max(p.oversize, len(reply))
	}
	if endsOwnReply(q.cmd) {
		p.recentReply.Store(max(int64(q.outBytes()), p.recentReply.Load()/2))
	}
	if p.mem.outBytes-p.oversize > hard && !p.dead {
		p.closeSlow("the hard limit of client-output-buffer-limit, " + inMiB(hard))
	}
	if p.head == q || p.settling {
		p.work.Signal()
	}
	if q.retry != nil && q.retry.guarded != nil {
		q = q.retry.guarded
		q.done = true
	}
	if q == p.guarded { // not for a serial request before it, which the rerouter has launched
		p.sock.Interrupt()
		p.room.Signal()
	}
}

// hasWork reports whether the writer has anything to do. p.mu is held.
func (p *pipeline) hasWork() bool {
	if p.dead || p.calls.Pending() || p.needsRerouter() {
		return true
	}
	if p.head == nil {
		return p.readerDone
	}
	return p.head.done || p.head.serial != nil && !p.head.parked || p.pushBehindBlocked() != nil
}

// takeDone moves the finished requests at the head of the list to done. p.mu is held.
func (p *pipeline) takeDone(done []*request) []*request {
	taken := len(done)
	for q := p.head; q != nil && q.done; q = p.head {
		p.head = q.next
		if p.head == nil {
			p.tail = nil
		}
		q.next = nil
		p.inFlight--
		p.mem.inBytes -= q.memory
		if q == p.turnOf {
			p.releaseTurn()
		}
		done = append(done, q)
	}
	done = p.takePushes(done)
	if len(done) > taken {
		p.lastSeen.Store(p.now()) // the time in which a call was blocked is not idle time
		p.calls.Resume()
	}
	return done
}

// sent notes that the client has taken so many bytes of replies.
func (p *pipeline) sent(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mem.outBytes -= bytes
	p.oversize = min(p.oversize, p.mem.outBytes)
	if p.mem.behindSince != 0 {
		p.mem.noteBehind(p.now())
	}
	p.mem.report()
	p.calls.Resume()
	p.room.Signal()
}

// submit sends the jobs that were queued.
func (p *pipeline) submit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls.Flush()
	if p.needsRerouter() {
		p.work.Signal()
	}
}

// unpark tells the serial request that runs, or is parked, of an event that it may wait for. p.mu is held.
func (p *pipeline) unpark() {
	if p.head != nil {
		p.head.parked = false
	}
	p.work.Signal()
}

// wake is unpark for a caller that does not hold p.mu.
func (p *pipeline) wake() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unpark()
}

// sleep holds the reader, or a serial request, for d, or until wake is closed. Earlier commands go on meanwhile. It returns
// false if the client has left.
func (p *pipeline) sleep(d time.Duration, wake <-chan struct{}) bool {
	if d == 0 {
		return true
	}
	p.submit()
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-wake:
	case <-p.gone:
		return false
	}
	return true
}

// account changes the connection's usage of memory, and reports it to the node's budget.
func (p *pipeline) account(change func(*memUsage)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.mem)
	p.mem.report()
}

// usage returns a copy of the connection's usage of memory, and the number of its requests.
func (p *pipeline) usage() (m memUsage, inFlight int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mem, p.inFlight
}

// blocked returns the request of the blocking call that runs, or nil.
func (p *pipeline) blocked() *request {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unblock.Load() == nil || p.head == nil || p.head.cmd == nil {
		return nil
	}
	return p.head
}

// written returns the shards that writes were sent to.
func (p *pipeline) written() []uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.calls.Written()
}

// expectStale says whether the connection is READONLY; see dispatch.Pipeline.ExpectStale.
func (p *pipeline) expectStale(yes bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls.ExpectStale(yes)
}

// sweep closes the connection if it has been idle for more than idle nanoseconds (zero: no limit),
// or behind with its replies for too long. Otherwise it gives up on overdue calls.
func (p *pipeline) sweep(now, idle int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.head == nil && idle > 0 && p.throttled == 0 && now-p.lastSeen.Load() > idle:
		p.killLocked()
		return
	case p.mem.noteBehind(now):
		p.closeSlow("the soft limit of client-output-buffer-limit")
		return
	}
	for q := p.head; q != nil; q = q.next {
		if now-q.start < int64(p.lim.Patience+p.lim.Answer) {
			return // those behind it are younger
		}
		if q.done || q.unlaunched() || q.serial != nil {
			continue
		}
		for _, j := range q.round.all {
			if j.StalledSince() < now-int64(p.lim.Answer) {
				p.abandon(j)
			}
		}
	}
}

// closeInput notes that the reader has ended. A blocking call then ends, and the writer ends after
// the last reply.
func (p *pipeline) closeInput() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.dead {
		close(p.gone)
	}
	p.readerDone = true
	p.unpark()
}

// drain ends the connection once the running commands are answered. A waiting read gets no reply.
func (p *pipeline) drain() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drainLocked()
}

func (p *pipeline) drainLocked() {
	if !p.draining && !p.dead {
		close(p.ending)
	}
	p.draining = true
	p.sock.Interrupt()
	p.room.Broadcast()
}

// isEnding reports whether no more commands are read.
func (p *pipeline) isEnding() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.draining || p.readerDone || p.dead
}

func (p *pipeline) isDead() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dead
}

// closeSlow closes a client beyond an output limit, which the log names. p.mu is held.
func (p *pipeline) closeSlow(limit string) {
	p.log.Warn("client closed: it does not read its replies", "client", p.sock.Addr, "bytes", p.mem.outBytes, "limit", limit)
	p.stats.outputLimit.Add(1)
	p.killLocked()
}

// kill ends the connection now, and reports whether it had not ended before.
func (p *pipeline) kill() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.killLocked()
}

func (p *pipeline) killLocked() bool {
	if p.dead {
		return false
	}
	if !p.draining {
		close(p.ending)
	}
	p.dead, p.mem.released = true, true
	p.releaseTurn()
	p.calls.Close()
	p.head, p.tail, p.buffers = nil, nil, nil // otherwise the calls under way would keep all replies
	p.mem.report()
	if !p.readerDone {
		close(p.gone)
	}
	p.sock.Conn.Close() // an error would tell nothing new
	p.work.Broadcast()
	p.room.Broadcast()
	return true
}
