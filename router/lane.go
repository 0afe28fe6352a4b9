package router

import (
	"cmp"
	"errors"
	"math/rand/v2"

	"millrace/call"
	"millrace/internal/mutant"
)

// A lane is one connection's line to one shard. It keeps the connection's commands
// on that shard in order while many of them are on their way at once:
//
//   - Writes follow each other without waiting. A read waits for the writes ahead of
//     it, and a write for the reads ahead of it.
//   - Reads that follow each other share one call, which runs them in order. Further reads
//     wait for its answer, so that none sees an older state than the one before it.
//   - All calls on their way were sent to one node under one term. A shard that
//     refused one call under a term accepts no later one under that term. So once
//     every call has been answered, the refused jobs can be sent again, in order.
//   - Other refusals (overload, a broken connection) do not promise that. So a job is
//     sent again only if no later job of the lane was accepted; otherwise its client
//     is told that it was not done. For example, of the writes 1, 2, 3 and 4 an
//     overloaded shard refuses 1, 3 and 4: then 3 and 4 are sent again, and 1 is not.
//   - A job whose outcome is unknown counts as accepted, and is never sent again.
//
// All fields are guarded by c.pipe.mu.
type lane struct {
	route
	c     *conn
	id    uint32 // random; tells the shard which calls must stay in order
	state laneState

	queue    []*job       // not sent yet, in order
	spare    []*job       // empty: the array in which queue grows after it was empty
	refused  []*job       // sent and refused, in order
	batch    []*call.Call // submitted together; owned by the goroutine that pumps
	writes   int          // on their way
	reads    int          // on their way
	upTo     uint64       // greatest seq of a write that was accepted or is in doubt
	pumping  bool         // a goroutine is submitting jobs
	flagged  bool         // in c.pipe.pumps
	patient  int64        // in r.now() time: no queued job is given up before; see waitsForClient
	lastErr  error        // of the last answer
	follower *errands     // its call goes with that of the last queued job; see sendAhead

	heirs []*lane // are held until this lane is empty; see moved.go
	held  int     // number of lanes with l among their heirs
	left  bool    // the shard was split, and the jobs have left for its heirs
}

func newLane(c *conn, shard uint32) *lane {
	return &lane{route: route{r: c.r, shard: shard}, c: c, id: rand.Uint32()}
}

// laneState says whether a lane may send.
type laneState uint8

const (
	laneOpen     laneState = iota // jobs may be sent
	laneDraining                  // a job was refused; waits for the answers of all sent jobs
	laneSeeking                   // waits for a leader, or for an overload to pass
)

// push queues j at the end.
func (l *lane) push(j *job) {
	j.lane = l
	if len(l.queue) == 0 {
		l.queue = append(l.spare[:0], j)
		l.spare = l.queue[:0]
		return
	}
	l.queue = append(l.queue, j)
}

// ready reports whether the first queued job may be sent now.
func (l *lane) ready() bool {
	if l.state != laneOpen || l.held > 0 && !mutant.HeirsOvertake || len(l.queue) == 0 || l.choked() {
		return false
	}
	return l.reads == 0 && (l.writes == 0 || l.queue[0].kind == call.Write)
}

// choked reports whether the first queued job has to wait until the client has taken replies.
// While many replies wait for the client, only the request is sent that the client waits for next.
// So a pipeline of large reads costs the memory of a few. A shard that was split sends no replies, and other
// lanes may wait until its lane is empty.
func (l *lane) choked() bool {
	if l.c.pipe.mem.outBytes < l.c.r.outputPause() || l.queue[0].req == l.c.pipe.head || l.c.r.gone(l.shard) {
		return false
	}
	l.c.pipe.choked = true
	l.waitsForClient()
	return true
}

// waitsForClient notes that the queued jobs have waited for their own client, which has not taken
// its replies or has sent commands that take long. So their patience begins now.
func (l *lane) waitsForClient() { l.patient = l.c.r.now() + int64(l.c.r.lim.Patience) }

// pump submits the jobs that may be sent. Calls have to be submitted in order, so one
// goroutine at a time pumps; it also sees the jobs that are queued meanwhile. c.pipe.mu must
// not be held, because Submit may answer at once.
func (l *lane) pump() {
	l.c.pipe.mu.Lock()
	defer l.c.pipe.mu.Unlock()
	if l.pumping {
		return
	}
	l.pumping = true
	for {
		node := l.next()
		if len(l.batch) == 0 {
			l.pumping = false
			return
		}
		l.c.pipe.mu.Unlock()
		l.c.r.backend.Submit(node, l.batch...)
		l.c.pipe.mu.Lock()
		clear(l.batch)
	}
}

// maxTogether bounds the calls that a lane submits together.
const maxTogether = 256

// next takes the first queued jobs that may be sent, puts their calls into l.batch, and
// returns the node to send them to. The batch is empty if there are none.
func (l *lane) next() (node string) {
	l.batch = l.batch[:0]
	l.endOvertaken()
	if !l.ready() || l.c.pipe.dead {
		return ""
	}
	if l.writes+l.reads == 0 {
		l.refresh()
	}
	local := l.queue[0].local
	if l.term == 0 && !local {
		l.wait(nil)
		return ""
	}
	for l.ready() && l.queue[0].local == local && len(l.batch) < maxTogether {
		var a *attempt
		node, a = l.prepare()
		l.batch = append(l.batch, &a.call)
	}
	if l.follower != nil && len(l.queue) == 0 && l.reads == 0 {
		l.batch = append(l.batch, l.follower.follow(l))
		l.follower = nil
	}
	return node
}

// prepare makes the next attempt of the first queued job, and of the reads that may share its call.
func (l *lane) prepare() (node string, a *attempt) {
	r := l.c.r
	now := r.now()
	j := l.queue[0]
	if a = &j.first; j.tries > 0 {
		a = new(attempt)
	}
	a.one[0] = j
	a.jobs = a.one[:]
	l.take(j, a, now)
	node, kind, cmds := l.node, j.kind, j.cmds
	if j.local {
		node, kind = r.self, call.ReadStale
	}
	size := j.req.memory
	if n := min(1+len(l.queue), r.lim.ReadAhead); n > 1 && l.shares(j, size) {
		a.jobs = append(make([]*job, 0, n), j)
		cmds = append(make([][][]byte, 0, n), cmds...)
	}
	for l.shares(j, size) && len(a.jobs) < r.lim.ReadAhead {
		next := l.queue[0]
		size += next.req.memory
		a.jobs = append(a.jobs, next)
		cmds = append(cmds, next.cmds[0])
		l.take(next, a, now)
	}
	a.call = call.Call{
		Shard: l.shard, Term: l.term, Kind: kind, Cmds: cmds, Multi: j.multi, Proto: j.proto,
		TimeoutMS: millis(j.deadline - now), Lane: l.id, Done: a.done,
	}
	if span := j.req.span; span != nil {
		a.call.Trace = new(span.Trace)
	}
	return node, a
}

// take takes j, the first queued job, for the attempt a.
func (l *lane) take(j *job, a *attempt, now int64) {
	l.queue[0] = nil
	l.queue = l.queue[1:]
	j.deadline = max(j.deadline, l.patient)
	j.tries++
	j.cur, j.sentAt = a, now
	if j.kind == call.Write {
		l.writes++
	} else {
		l.reads++
	}
}

// readTogether bounds the memory of the reads that share a call.
const readTogether = 256 << 10

// shares reports whether the next queued job may share the call of the read j. size is the memory
// of the reads in that call.
func (l *lane) shares(j *job, size int) bool {
	if j.kind != call.Read || j.multi || len(l.queue) == 0 || l.choked() {
		return false
	}
	next := l.queue[0]
	return next.kind == call.Read && !next.multi && next.local == j.local && next.proto == j.proto &&
		size+next.req.memory <= readTogether
}

// answered takes the answer of j's current attempt.
func (l *lane) answered(j *job, res call.Result) {
	if j.kind == call.Write {
		l.writes--
	} else {
		l.reads--
	}
	if !j.local {
		l.c.r.noteAnswer(l.shard, res.Err)
		l.lastErr = res.Err
	}
	switch out := judge(j.kind, res.Err); {
	case res.Err == errLeft: //nolint:errorlint // our own value
		j.tries--
		l.waitsForClient()
		l.refuse(j, nil)
	case out == outcomeDone:
		if j.kind == call.Write && j.seq > l.upTo {
			l.upTo = j.seq
		}
		l.hops = 0
		l.finish(j, res)
	case out == outcomeInDoubt:
		if j.seq > l.upTo {
			l.upTo = j.seq
		}
		l.finish(j, res)
	case out == outcomeFinal || l.c.pipe.dead:
		l.finish(j, res)
	case j.local: // the replica of this node is gone: ask the leader
		j.local = false
		l.refuse(j, nil)
	default:
		l.refuse(j, res.Err)
	}
	if l.state == laneDraining && l.writes == 0 && l.reads == 0 {
		l.drained()
	}
	l.release()
	l.flag()
}

// refuse keeps j, which was refused, in the order of seq.
func (l *lane) refuse(j *job, err error) {
	j.err = err
	l.state = laneDraining
	i := len(l.refused)
	for i > 0 && l.refused[i-1].seq > j.seq {
		i--
	}
	l.refused = append(l.refused, nil)
	copy(l.refused[i+1:], l.refused[i:])
	l.refused[i] = j
}

// drained runs in state laneDraining, once every call that was sent is answered. The refused
// jobs return to the head of the queue, in order. But a refused write is ended if a later write
// was accepted or is in doubt, because it would come after that one. The lane opens at once if
// nothing is left to send or a newer leader is known. Otherwise the shard's seeker looks for a
// leader first.
func (l *lane) drained() {
	var why error
	again := l.refused[:0:0]
	for _, j := range l.refused {
		if j.kind == call.Write && j.seq < l.upTo {
			if !busy(j.err) {
				j.err = errOvertaken
			}
			l.finish(j, call.Result{Err: j.err})
			continue
		}
		if why == nil {
			why = j.err
		}
		again = append(again, j)
	}
	l.refused = nil
	l.queue = append(again, l.queue...)
	l.expire()
	if len(l.queue) == 0 || why == nil {
		l.state = laneOpen
		return
	}
	if l.c.r.gone(l.shard) {
		l.leave()
		return
	}
	if l.follow(why) {
		l.state = laneOpen
		return
	}
	l.wait(why)
}

// wait begins a search for another leader than the one that refused because of why, or
// for the time to try that one again. The seeker then calls resume.
func (l *lane) wait(why error) {
	l.state = laneSeeking
	s := l.newSearch(why, max(l.queue[0].deadline, l.patient)-l.c.r.patienceCut(l.shard))
	s.found = l.resume
	l.begin(s)
}

// resume opens the lane to a leader. A zero term means that patience has ended for the
// first job. The seeker calls resume without locks held.
func (l *lane) resume(node string, term uint64) {
	l.c.pipe.mu.Lock()
	defer l.c.pipe.mu.Unlock()
	if l.c.pipe.dead || l.state != laneSeeking {
		return
	}
	if l.c.r.gone(l.shard) {
		l.leave()
		return
	}
	l.expire()
	l.node, l.term = node, term
	if len(l.queue) > 0 && term == 0 {
		l.wait(nil)
		return
	}
	l.state = laneOpen
	l.release()
	l.flag()
}

// expire answers the queued jobs whose patience has ended. Deadlines rise along the
// queue.
func (l *lane) expire() {
	now := l.c.r.now() + l.c.r.patienceCut(l.shard)
	for len(l.queue) > 0 && max(l.queue[0].deadline, l.patient) <= now {
		j := l.queue[0]
		l.queue[0] = nil
		l.queue = l.queue[1:]
		// A job that was never sent may have waited behind one that a busy leader has refused.
		l.c.r.noteOutage(l.shard, j.kind, cmp.Or(j.err, l.lastErr, errNoLeader))
		if j.err == nil && errors.Is(l.lastErr, call.ErrOverloaded) {
			j.err = l.lastErr
		}
		j.err = orNoLeader(j.err)
		l.finish(j, call.Result{Err: j.err})
	}
}

// errNoLeader ends a job that was never sent, because no leader was found in time.
var errNoLeader = errors.New("router: no leader is known")

// abandon gives up on the answer of j, which has been on its way for too long.
func (l *lane) abandon(j *job) {
	j.cur = nil
	err := call.ErrTimeout
	if j.kind == call.Write {
		err = call.ErrInDoubt
	}
	j.deadline = 0
	l.answered(j, call.Result{Err: err})
}

// finish ends j with an answer.
func (l *lane) finish(j *job, res call.Result) {
	j.settled = true
	l.c.pipe.finishJob(j, res)
}

// flag leaves it to the writer to pump the lane, if a job may be sent. An answer comes on a
// goroutine of a shard, which must not be held up.
func (l *lane) flag() {
	if l.hold() {
		l.c.pipe.work.Signal()
	}
}

// hold notes that the lane is to be pumped, if a job may be sent and it is not noted yet. The
// reader pumps it when it has read all that the client has sent, so that a pipeline is submitted
// as a whole.
func (l *lane) hold() bool {
	if l.flagged || l.pumping || !l.ready() {
		return false
	}
	l.flagged = true
	l.c.pipe.pumps = append(l.c.pipe.pumps, l)
	return true
}

// rouse lets the lanes look again for jobs that may be sent, because the client has taken replies.
// p.mu is held.
func (p *pipeline) rouse() {
	if !p.choked {
		return
	}
	p.choked = false
	for _, l := range p.lanes {
		l.waitsForClient()
		l.flag()
	}
}

// millis returns ns in milliseconds, at least 1, and at most a number that fits a call.
func millis(ns int64) uint32 {
	ms := ns / 1e6
	return uint32(max(1, min(ms, 1<<31)))
}
