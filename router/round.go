package router

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/dispatch"
	"millrace/router/fanout"
)

// A round is the jobs for some calls that are made at once, in the order of the calls. All calls of a request to shards are rounds:
//
//   - A handler that needs one round gives it to conn.send, with a function that joins the results. The round keeps its
//     place in the pipeline, and nobody waits for it. conn.single is the same for one call whose reply is the client's.
//   - A serial request makes one round after another with request.do, and waits for each in the writer.
//   - A blocked read starts its round itself, and is parked.
type round []job

// A joinFunc makes the reply to q from the results of a round.
type joinFunc func(q *request, r round) ([]byte, error)

// newRound returns the jobs for calls. It does not start them.
func (q *request) newRound(calls ...fanout.Call) round {
	r := make(round, len(calls))
	for i, c := range calls {
		r[i].init(q, c)
	}
	return r
}

// all iterates over the jobs, which must not be copied.
func (r round) all(yield func(int, *job) bool) {
	for i := range r {
		if !yield(i, &r[i]) {
			return
		}
	}
}

// firstErr returns the first failure of a round that has ended, or nil.
func (r round) firstErr() error {
	for _, j := range r.all {
		if err := j.err(); err != nil {
			return err
		}
	}
	return nil
}

// err is firstErr, except that a write in doubt comes first.
func (r round) err() error {
	for _, j := range r.all {
		if j.Kind == call.Write && errors.Is(j.res.Err, call.ErrInDoubt) {
			return j.res.Err
		}
	}
	return r.firstErr()
}

// anyDone reports whether a job has a proper reply.
func (r round) anyDone() bool {
	for _, j := range r.all {
		if j.err() == nil {
			return true
		}
	}
	return false
}

// sum adds up the replies that are numbers, even if another job has failed.
func (r round) sum() (sum int64, err error) {
	err = r.err()
	for _, j := range r.all {
		n, failure := j.integer()
		sum, err = sum+n, cmp.Or(err, failure)
	}
	return sum, err
}

// send makes calls as the round of q, behind the connection's earlier calls to the same shards. Once all have
// ended, join makes the reply. join may be nil if there is one call, whose reply is the client's.
func (c *conn) send(q *request, join joinFunc, calls ...fanout.Call) {
	if err := q.oversized(calls); err != nil {
		c.fail(q, err)
		return
	}
	switch len(calls) {
	case 0:
		reply, err := join(q, nil)
		c.finish(q, reply, err)
		return
	case 1:
		q.round = q.one[:]
		q.one[0].init(q, calls[0])
	default:
		q.round = q.newRound(calls...)
	}
	q.join, q.waiting = join, int32(len(calls))
	c.pipe.mu.Lock()
	defer c.pipe.mu.Unlock()
	c.pipe.link(q)
	for i := range q.round {
		c.addJob(q, &q.round[i])
	}
}

// single sends argv to one shard. Its answer is the reply.
func (c *conn) single(q *request, shard uint32, kind call.Kind, argv [][]byte) {
	q.kind = kind
	c.send(q, nil, q.onlyCall(shard, kind, argv))
}

// onlyCall is newCall for the only call of a pipelined request. It allocates nothing.
func (q *request) onlyCall(shard uint32, kind call.Kind, argv [][]byte) fanout.Call {
	j := &q.one[0]
	j.one[0] = argv
	return fanout.Call{Shard: shard, Kind: kind, Cmds: j.one[:]}
}

// addJob queues a job of q behind the connection's other jobs on its shard. The reader submits it: see reader.run. c.pipe.mu is held.
func (c *conn) addJob(q *request, j *job) {
	j.pipelined, j.SizeBytes = true, int32(min(q.memory, math.MaxInt32))
	j.Stale = c.session.readOnly && j.Kind == call.Read && !j.Multi && c.r.hosts(j.Shard)
	if q.span != nil {
		j.Trace = &q.span.Trace
	}
	arrived := q.start
	if q.retry != nil { // the replica of this node may lag behind the layout
		j.Stale, arrived = false, c.r.now()
	}
	if j != &q.round[0] && c.r.isColdPart(&j.Job) {
		c.pipe.calls.AddBeside(&j.Job, arrived)
		return
	}
	c.pipe.calls.Add(&j.Job, arrived)
}

// do makes calls that do not block as a round of the serial request q, and waits until all have ended. end is the end of the
// request's BLOCK time, or forever. The error is that of round.err, or errGone with a nil round if the client has left.
func (q *request) do(end int64, calls ...fanout.Call) (round, error) {
	r := q.newRound(calls...)
	if err := q.oversized(calls); err != nil {
		for _, j := range r.all {
			j.done, j.res.Reply = true, resp.Encode(resp.Err(err.Error()), int(j.Proto))
		}
		return r, err
	}
	if !q.c.pipe.await(r, dispatch.Limits{Deadline: q.graced(end), Grace: progressGrace, RecallUntil: q.recallUntil(end)}) {
		return nil, errGone
	}
	return r, r.err()
}

// ask is do for one command. It returns the encoded reply.
func (q *request) ask(shard uint32, kind call.Kind, argv [][]byte, end int64) ([]byte, error) {
	r, err := q.do(end, newCall(shard, kind, argv))
	if err != nil {
		return nil, err
	}
	return r[0].res.Reply, nil
}

// requestCluster is the fanout.Cluster of a serial request, for the packages merged and courier. Their errors go through errorOf.
type requestCluster struct {
	q   *request
	end int64 // as for request.do
}

// ShardOf implements fanout.Cluster.
func (c requestCluster) ShardOf(slot uint16) (uint32, bool) {
	shard, err := c.q.c.r.locateSlot(slot)
	return shard, err == nil
}

// Do implements fanout.Cluster, which knows only call.ErrInDoubt for a write that may have been done.
func (c requestCluster) Do(calls []fanout.Call) []call.Result {
	r, err := c.q.do(c.end, calls...)
	if r == nil {
		return slices.Repeat([]call.Result{{Err: errors.Join(err, call.ErrInDoubt)}}, len(calls))
	}
	results := make([]call.Result, len(r))
	for i, j := range r.all {
		if results[i] = j.res.ofCall(); j.Kind == call.Write && errors.Is(j.res.Err, errOutput) {
			results[i].Err = errors.Join(errOutput, call.ErrInDoubt)
		}
	}
	return results
}

// Sleep implements fanout.Cluster.
func (c requestCluster) Sleep(d time.Duration) bool { return c.q.c.pipe.sleep(d, nil) }

// start starts the round of a serial request. A job that was not done is sent again within limits. p.mu is held.
func (p *pipeline) start(r round, limits dispatch.Limits) {
	for _, j := range r.all {
		p.calls.Start(&j.Job, limits)
	}
}

// begin starts a round that does not block. It ends a delivery as not done if there is no time left to hear its answer.
func (p *pipeline) begin(r round, limits dispatch.Limits) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mem.gathered = 0 // the request itself counts what it keeps of earlier answers
	p.mem.report()
	p.start(r, limits)
	if isLate := p.now() >= max(limits.Deadline, limits.RecallUntil-int64(dispatch.AnswerTime)); isLate {
		for _, j := range r.all {
			if j.delivers() {
				p.calls.Cancel(&j.Job)
			}
		}
	}
}

// await starts a round and waits until it has ended. It abandons a job at the deadline of limits, or if its
// shard makes no progress. It reports false if the client has left before.
func (p *pipeline) await(r round, limits dispatch.Limits) bool {
	began, longest := p.now(), int64(p.lim.Patience+p.lim.Answer)
	until := min(began+longest, limits.Deadline)
	timer := time.AfterFunc(time.Duration(until-began), p.wake)
	defer timer.Stop()
	p.begin(r, limits)
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(r) > 0 {
		switch {
		case p.calls.Pending():
			p.calls.Flush()
		case r[0].done:
			r = r[1:]
		case p.dead || p.readerDone:
			p.drop(r)
			return false
		case p.now() < until:
			p.work.Wait()
		default:
			later := min(max(r[0].LastProgress(), began)+longest, r[0].Postponed(limits.Deadline, limits.Grace))
			if left := time.Duration(later - p.now()); left > 0 {
				timer.Reset(left)
				p.work.Wait()
			} else {
				p.abandon(&r[0])
			}
		}
	}
	return true
}

// awaitAny waits until another job of a round has ended, and returns its index, or -1 from the time until on, which
// grace postpones as in dispatch.Limits. The error is errGone if the client has left. A drain
// does not end the wait, because a job may deliver entries.
func (p *pipeline) awaitAny(r round, until int64, grace time.Duration) (int, error) {
	timer := time.AfterFunc(time.Duration(until-p.now()), p.wake)
	defer timer.Stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		for p.calls.Pending() {
			p.calls.Flush()
		}
		for i, j := range r.all {
			if j.done && !j.seen {
				j.seen = true
				return i, nil
			}
			if !j.done {
				until = j.Postponed(until, grace)
			}
		}
		switch {
		case p.dead, p.readerDone && !p.draining:
			p.drop(r)
			return -1, errGone
		case p.now() >= until:
			return -1, nil
		}
		timer.Reset(time.Duration(until - p.now()))
		p.work.Wait()
	}
}

// abandon ends a job without waiting for its answer any longer. p.mu is held.
func (p *pipeline) abandon(j *job) {
	if !j.done {
		p.stats.abandoned.Add(1)
		p.calls.Abandon(&j.Job)
	}
}

// drop cancels the jobs that are not done, and ignores their answers. It forgets the results of the others, because a call that is
// still under way keeps the whole round in memory. p.mu is held.
func (p *pipeline) drop(r round) {
	for _, j := range r.all {
		if !j.done {
			j.done = true
			p.noteHeldUp(j)
			p.calls.Cancel(&j.Job)
		}
		j.res = result{}
	}
	p.calls.Flush()
}

// noteHeldUp lets the later calls of a serial request gain the time that j has waited behind work; see request.graceBegins. p.mu is held.
func (p *pipeline) noteHeldUp(j *job) { p.heldUpAt.Store(max(p.heldUpAt.Load(), j.HeldUpAt())) }

// locked calls f with p.mu held.
func (p *pipeline) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}
