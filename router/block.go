package router

import (
	"errors"
	"math"
	"slices"
	"time"

	"millrace/internal/protocol/call"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
)

// A blockedRead is an XREAD or XREADGROUP with BLOCK, or a blocking pop. It waits as jobs in the connection's
// pipeline, and holds no goroutine meanwhile: the writer calls step when the request comes to the
// head of the list, and again after each event, such as an answer, a timer or CLIENT UNBLOCK.
//
// If all keys are on one shard, a single Block job takes the command to that shard's leader.
// Otherwise a Wait job goes to each shard, and when one of them has an entry, the command reads
// from all without blocking. So an entry is never delivered to a call that has already returned.
//
// The fields belong to the reader until the request is in the list, and then to the writer.
type blockedRead struct {
	*xread
	admitted bool       // it counts in Router.blocked
	end      int64      // of the BLOCK time; zero until that has begun
	unblock  *unblocker // nil before the first step
	isFinal  bool       // the client's input had ended by that step

	jobs    round
	since   int64       // when the jobs were started; zero: not yet
	until   int64       // when the wait for them ends
	timer   *time.Timer // causes a step at until
	stopped ending      // why the Block job was canceled
	rounds  int         // of reading and waiting, over several shards

	coldUntil int64 // see outwaitsCold; zero until it has lacked cold entries

	mixed *mixedWait // nil while all names are taken for ordinary streams
	pop   [][]byte   // the words of _POP; nil unless it is a pop
}

// ending is a reason why a blocked read ends without an answer; zero is none.
type ending uint8

const (
	endGone      ending = iota + 1 // the client has left, or the router closes
	endDrained                     // the connection is drained, or being closed
	endTime                        // the time has passed
	endUnblocked                   // CLIENT UNBLOCK, or HoldForSwitch
	endError                       // CLIENT UNBLOCK with ERROR
)

// byUnblock reports whether the reason is CLIENT UNBLOCK.
func (e ending) byUnblock() bool { return e == endUnblocked || e == endError }

// A blocked read ends within its BLOCK time plus two seconds. Some have longer; see limits. A call whose command has yet
// to run behind other work of its shard waits for it, because null would be a guess and an error would refuse it.
const (
	// blockGrace is the time by which a leader's null may be late. Even with a short BLOCK time, a shard
	// checks the streams once. So a null means that there were no entries, and not that the shard was busy
	// or had no leader.
	blockGrace = time.Second
	// progressGrace is how long after its leader was last seen working such a call is given up. It covers a late probe.
	progressGrace = 1250 * time.Millisecond
	// settleTime bounds the wait for the answer to a canceled call, which may carry delivered entries.
	settleTime = 500 * time.Millisecond
	// maxBlockMS is the BLOCK time from which on a call waits for ever: 146 years.
	maxBlockMS = math.MaxInt64 / 2_000_000
)

// graceBegins returns the end of a BLOCK time, or the last time that a leader was seen working while it had a call of the connection, if that is later.
// So a read that has outwaited a script on one shard still has time for its next calls, which would otherwise be abandoned at once and end in doubt.
func (q *request) graceBegins(end int64) int64 { return max(end, q.c.pipe.heldUpAt.Load()) }

// graced returns the deadline for the calls of q, whose BLOCK time lasts until end.
func (q *request) graced(end int64) int64 { return extended(q.graceBegins(end), blockGrace) }

// extended adds d to a time, up to forever.
func extended(end int64, d time.Duration) int64 { return min(end, forever-int64(d)) + int64(d) }

// limits returns when the jobs are given up, if the BLOCK time lasts until end. A pop waits for a leader as long as a write does,
// and so does each read in a numbered database: workers block for a second or less, and would otherwise lose their connection in an election.
func (b *blockedRead) limits(end int64) dispatch.Limits {
	var patience time.Duration
	if b.pop != nil || b.q.db != 0 {
		patience = b.r.lim.Patience
	}
	return dispatch.Limits{
		Deadline: extended(end, max(blockGrace, patience)), BlockUntil: end, Grace: max(progressGrace, patience),
		RecallUntil: extended(end, recallGrace-settleTime),
	}
}

// enterBlocked counts a blocked client, and reports whether there is room for it.
func (r *Router) enterBlocked() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.blocked >= r.lim.Blocked {
		return false
	}
	r.blocked++
	return true
}

func (r *Router) leaveBlocked() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blocked--
}

// block queues x as a blocked read. m is nil unless x names a partitioned stream.
func (x *xread) block(m *mixedRead) {
	b, c := &blockedRead{xread: x}, x.q.c
	x.q.blocks, c.blocked = true, b
	if m != nil {
		b.mix(m)
		m.sendAhead(b.admit)
	} else {
		b.sendAhead()
	}
	c.serially(x.q, b.step)
}

// sendAhead lets an XREADGROUP travel with the XACKs before it, so that both need one record. Only
// an XACK may be overtaken like this, because its effect and that of a read of new entries are independent.
func (b *blockedRead) sendAhead() {
	p := b.q.c.pipe
	if !b.Grouped || len(b.parts) != 1 || !b.readsNewOnly() || !p.onlyAcks() || !b.admit() {
		return
	}
	b.jobs = b.newJobs(call.Block)
	end := b.blockEnd()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.calls.SendAhead(&b.jobs[0].Job, b.limits(end)) {
		b.end = end
	}
}

// readsNewOnly reports whether an XREADGROUP reads nothing but new entries.
func (x *xread) readsNewOnly() bool {
	return !x.Claims && !slices.ContainsFunc(x.IDs, func(id []byte) bool { return !isNew(id) })
}

// onlyAcks reports whether there are commands without an answer, and all of them are XACKs.
func (p *pipeline) onlyAcks() (some bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for q := p.head; q != nil; q = q.next {
		if !q.done && (q.cmd == nil || q.cmd.Name != "xack") {
			return false
		}
		some = some || !q.done
	}
	return some
}

func (b *blockedRead) admit() bool {
	b.admitted = b.admitted || b.r.enterBlocked()
	return b.admitted
}

// blockEnd returns when the BLOCK time ends if it begins now.
func (x *xread) blockEnd() int64 {
	if x.BlockMS > 0 && x.BlockMS < maxBlockMS {
		return x.r.now() + x.BlockMS*1e6
	}
	return forever
}

// step takes the read as far as it can go. The error is errWaits if the read waits.
func (b *blockedRead) step() (reply []byte, err error) {
	defer func() {
		if errors.Is(err, errDismissed) {
			reply, err = b.dismissed()
		}
		if b.isFinal && encoded.IsNull(reply) { // its BLOCK time is not over, so neither null nor the commands behind it may follow
			b.q.c.pipe.locked(b.q.c.pipe.drainLocked)
			reply, err = nil, errGone
		}
		if !errors.Is(err, errWaits) { // also after a panic
			b.close()
		}
	}()
	if b.unblock == nil {
		if !b.admit() {
			return nil, errManyBlocked(b.r.lim.Blocked)
		}
		b.begin()
		if !b.q.c.session.stillPermits(b.q) { // Router.review sees the read only from now on
			b.q.c.pipe.kill()
			return nil, errGone
		}
	}
	if b.pop != nil {
		return b.stepPop()
	}
	if b.mixed == nil {
		reply, err = b.placed(b.advance)
		if err == nil {
			b.catchUp(b.end)
		}
		if redirectIn(err) == nil && !isUnchecked(err) {
			return reply, err
		}
		b.mix(b.xread.mixed())
	}
	return b.onPartitions()
}

// begin marks the connection as blocked, and starts the BLOCK time, now that the commands that were pipelined before have ended.
//
// A client whose input has ended is most likely dead. So its read gets the entries that are ready, as in Redis, but waits for no others.
func (b *blockedRead) begin() {
	p := b.q.c.pipe
	p.mu.Lock()
	defer p.mu.Unlock()
	wasSentAhead := b.end != 0
	if p.inputEnded && !wasSentAhead {
		b.isFinal = true
		b.unblock = &unblocker{} // the reader would end a blocked connection before the reply
		b.end = b.r.now()
		return
	}
	b.unblock = p.beginBlocking()
	if !wasSentAhead {
		b.end = b.blockEnd()
	}
	if p.inputEnded {
		p.room.Broadcast() // the reader ends it
	}
}

// advance is step for one placement of the keys on shards.
func (b *blockedRead) advance() (reply []byte, err error) {
	if b.jobs == nil {
		if err = b.pin(b.end); err != nil {
			return nil, err
		}
	}
	if len(b.parts) == 1 {
		reply, err = b.onOneShard()
	} else {
		reply, err = b.onShards()
	}
	if !errors.Is(err, errWaits) {
		b.dropJobs()
		b.rounds = 0
	}
	return reply, err
}

// close gives back all that the read holds, also if its connection has ended while it waited.
func (b *blockedRead) close() {
	b.dropJobs()
	b.q.c.pipe.endBlocking()
	b.q.c.blocked = nil
	if b.mixed != nil {
		b.r.groups.queues.Leave(&b.mixed.queued, false)
	}
	if b.admitted {
		b.r.leaveBlocked()
	}
}

// newJobs returns a job for each part.
func (b *blockedRead) newJobs(kind call.Kind) round {
	if b.pop != nil {
		return b.q.newRound(newCall(b.parts[0].shard, kind, b.pop))
	}
	return b.q.newRound(b.calls(kind, true)...)
}

// startJobs starts the jobs unless they run, and waits for them until a time. The pipeline's mutex is held.
func (b *blockedRead) startJobs(until int64) {
	if b.since != 0 {
		return
	}
	p := b.q.c.pipe
	if !b.Grouped { // the pages of earlier rounds must not pile up
		delete(p.buffers, b.q)
	}
	p.start(b.jobs, b.limits(b.end))
	b.since = b.r.now()
	b.waitUntil(until)
	p.calls.Flush()
}

func (b *blockedRead) dropJobs() {
	if b.jobs == nil && b.since == 0 {
		return
	}
	p := b.q.c.pipe
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drop(b.jobs)
	b.waitUntil(forever)
	b.jobs, b.since, b.stopped = nil, 0, 0
}

func (b *blockedRead) waitUntil(until int64) {
	if b.timer != nil {
		b.timer.Stop()
	}
	if b.until = until; until != forever {
		b.timer = time.AfterFunc(time.Duration(until-b.r.now()), b.q.c.pipe.wake)
	}
}

// interrupted returns the reason to stop waiting, if there is one. The pipeline's mutex is held.
func (b *blockedRead) interrupted() ending {
	switch p := b.q.c.pipe; {
	case p.dead, p.readerDone && !p.draining:
		return endGone
	case b.r.now() >= b.until:
		return endTime
	case p.readerDone, b.isSentAway():
		return endDrained
	case b.delaysSwitch():
		b.noteWithheld()
		return endUnblocked
	case len(b.unblock.mode) == 0:
		return 0
	case <-b.unblock.mode == unblockError:
		return endError
	}
	return endUnblocked
}

// endReply returns the reply of a read that has ended without entries.
func (b *blockedRead) endReply(why ending) ([]byte, error) {
	if why.byUnblock() {
		b.unblock.result = unblockDone
	}
	switch why {
	case endGone:
		return nil, errGone
	case endDrained:
		return nil, errDismissed
	case endError:
		return nil, fanout.Refusal(textUnblocked)
	}
	return b.null(), nil
}

// onOneShard leaves the command to one shard, wherever its leader goes. If the read is interrupted, it
// cancels the job and waits for the answer, so that entries that were just delivered are not thrown away.
func (b *blockedRead) onOneShard() ([]byte, error) {
	if b.jobs == nil {
		b.jobs = b.newJobs(call.Block)
	}
	p, j := b.q.c.pipe, &b.jobs[0]
	p.mu.Lock()
	defer p.mu.Unlock()
	limits := b.limits(b.end)
	b.startJobs(limits.Deadline)
	if !j.done && b.stopped == 0 {
		if b.r.now() >= b.until {
			b.waitUntil(j.Postponed(b.until, limits.Grace))
		}
		switch b.stopped = b.interrupted(); b.stopped {
		case 0:
			return nil, errWaits
		case endGone:
			return nil, errGone
		}
		j.canceled = true
		b.waitUntil(b.settleEnd())
		p.calls.Cancel(&j.Job)
		p.calls.Flush()
	}
	err, interrupted := j.err(), b.stopped != 0 && b.stopped != endTime
	switch {
	case !j.done && b.r.now() < b.until:
		return nil, errWaits
	case interrupted && redirectIn(err) != nil:
		return b.endReply(b.stopped)
	case j.done && j.res.Err == nil, errors.Is(j.res.Err, errOutput): // the shard has answered
		return j.res.Reply, err
	case b.takes() && j.MayHaveRun(): // entries may have been delivered
		if b.stopped == endDrained && !p.habits.before.Wrote { // after a close, too, the outcome is unknown, but libraries go on
			p.drainLocked()
			return nil, errGone
		}
		if b.stopped.byUnblock() {
			b.unblock.result = unblockInDoubt
			if j.done {
				b.unblock.result = unblockDone
			}
		}
		return nil, call.ErrInDoubt
	case interrupted:
		return b.endReply(b.stopped)
	case !j.done:
		return nil, call.ErrTimeout
	}
	return nil, err
}

// takes reports whether the call takes the entries or elements that it finds.
func (b *blockedRead) takes() bool { return b.Grouped || b.pop != nil }

// settleEnd returns until when the answer to a call is awaited that is canceled now. CLIENT UNBLOCK has to tell
// whether the call has taken anything, so it may use the time that the call had left.
func (b *blockedRead) settleEnd() int64 {
	now := b.r.now()
	if b.stopped.byUnblock() && b.takes() {
		return max(now+int64(settleTime), min(now+int64(b.r.lim.Patience), b.until))
	}
	return now + int64(settleTime)
}

// eagerRounds is how many rounds of onShards follow each other without a pause.
const eagerRounds = 4

// onShards reads from all shards, and waits on all if none has an entry. As in Redis, an XREAD
// that has waited leaves out keys that hold another type by then.
func (b *blockedRead) onShards() ([]byte, error) {
	for waitedNS := int64(0); ; b.rounds++ {
		if b.jobs == nil {
			began := b.r.now()
			reply, err := b.readAll(b.end, b.rounds > 0)
			if goesOn := encoded.IsNull(reply) && b.r.now() < b.end || b.outwaitsCold(err); !goesOn {
				return reply, err
			}
			// If reading takes longer than waiting, a group is working through entries that it passes over.
			if behind := b.Grouped && waitedNS < b.r.now()-began; b.rounds > eagerRounds && !behind && err == nil {
				// Other calls took the entries each time, or a shard reports entries that no read finds.
				b.q.c.pipe.sleep(dispatch.Backoff(b.rounds-eagerRounds), nil)
			}
			b.jobs = b.newJobs(call.Wait)
		}
		if reply, err := b.awaitEntry(); reply != nil || err != nil {
			return reply, err
		}
		waitedNS = b.r.now() - b.since
		b.dropJobs()
	}
}

// awaitEntry checks the Wait jobs. It returns neither a reply nor an error if it is time to read again.
func (b *blockedRead) awaitEntry() ([]byte, error) {
	p := b.q.c.pipe
	p.mu.Lock()
	defer p.mu.Unlock()
	b.startJobs(b.end)
	inTime, ended, ready := b.r.now() < b.end, false, false
	for _, j := range b.jobs.all {
		switch ended = ended || j.done; {
		case !j.done:
		case j.res.Err == nil:
			ready = ready || !encoded.IsNull(j.res.Reply)
		case inTime: // otherwise there was no leader until the end
			return nil, j.err()
		}
	}
	if !ended {
		if why := b.interrupted(); why != 0 {
			return b.endReply(why)
		}
		return nil, errWaits
	}
	if !ready && !inTime {
		return b.endReply(endTime)
	}
	return nil, nil
}
