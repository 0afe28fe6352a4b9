package dispatch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"millrace/internal/protocol/call"
)

// A Pipeline carries the jobs of one caller, such as a client's connection.
//
// The caller's own mutex guards it and its jobs, so that an answer takes a single lock. That
// mutex must be held for every method. Nothing is submitted before Flush, so that jobs that
// are added together reach their shard together.
type Pipeline struct {
	d    *Dispatcher
	mu   *sync.Mutex
	wake func()

	lanes   map[uint32]*lane    // of the ordered jobs, by shard
	flagged []*lane             // lanes that Flush has to pump
	written map[uint32]struct{} // shards that got a job that may write
	seq     uint64              // of the last job
	paused  bool                // a lane waits for Resume
	closed  bool

	changing int           // attempts in flight for which mayChange holds, abandoned ones too
	settled  chan struct{} // closed when changing comes to zero; nil while nobody waits for that

	floors       map[uint32]*floor // see stale.go; nil until another node has answered
	expectsStale bool

	coldKeys map[string]bool // see cold.go; nil until a write has needed cold entries
}

// NewPipeline returns a Pipeline that mu guards. An answer arrives on a goroutine of a shard,
// which must not be held up by sending. So when an answer lets further jobs be sent, the
// pipeline calls wake, with mu held, and a goroutine of the caller has to call Flush.
func (d *Dispatcher) NewPipeline(mu *sync.Mutex, wake func()) *Pipeline {
	return &Pipeline{d: d, mu: mu, wake: wake, lanes: make(map[uint32]*lane, 2), written: make(map[uint32]struct{}, 2)}
}

// Add queues a Read or a Write behind the jobs that were added for its shard before. Its retry
// timeout counts from arrived.
func (p *Pipeline) Add(j *Job, arrived int64) {
	p.admit(j, arrived)
	l := p.laneTo(j.Shard)
	if l.left || l.empty() && p.d.cfg.WasSplit(j.Shard) { // the caller has looked at an older map
		if shard, ok := p.d.cfg.Locate(j.Cmds); ok {
			l = p.laneTo(shard)
		}
	}
	l.push(j)
	l.flag()
}

func (p *Pipeline) admit(j *Job, arrived int64) {
	p.seq++
	j.seq, j.retryUntil = p.seq, arrived+int64(p.d.cfg.RetryTimeout)
	if mayChange(j.Kind) {
		p.written[j.Shard] = struct{}{}
	}
}

// mayChange reports whether a call of a kind may change the state of its shard.
func mayChange(kind call.Kind) bool { return kind == call.Write || kind == call.Block }

// laneTo returns the lane of the ordered jobs for a shard.
func (p *Pipeline) laneTo(shard uint32) *lane {
	l := p.lanes[shard]
	if l == nil {
		l = &lane{p: p, shard: shard, id: newLaneID(), window: maxWindow, answerAt: never, limits: Limits{Deadline: Forever}}
		l.holdBehindParents()
		p.lanes[shard] = l
	}
	return l
}

// Limits are the times of a job that is given to Start. Deadline and BlockUntil may be Forever.
type Limits struct {
	// Deadline is when the job is not sent again, even if its retry timeout lasts longer.
	// A blocking job is sent again until then, unless its leader stays busy for a retry timeout.
	Deadline int64
	// BlockUntil is when the leader answers a Block or Wait that it could not serve.
	BlockUntil int64
	// Grace, unless it is zero, moves Deadline to so long after the leader was last seen working; see [Job.Postponed].
	Grace time.Duration
	// RecallUntil replaces an earlier Deadline while a tracked attempt is in flight, and after its recall; see recall.go.
	// An attempt that follows a recall has AnswerTime in any case.
	RecallUntil int64
}

// Start queues a job that keeps no order with any other job, in a lane of its own. If
// SendAhead has taken the job, Start lifts its hold, and the limits stay as they were.
func (p *Pipeline) Start(j *Job, limits Limits) {
	if j.lane == nil {
		p.newSoloLane(j, limits)
	}
	j.lane.leaveCarrier()
	j.lane.flag()
}

func (p *Pipeline) newSoloLane(j *Job, limits Limits) *lane {
	now := p.d.cfg.Now()
	p.admit(j, now)
	l := &lane{p: p, shard: j.Shard, solo: true, startedAt: now, answerAt: never, limits: limits}
	l.push(j)
	return l
}

// Cancel withdraws a job that was given to Start or SendAhead, and never sends it again. If no
// attempt is in flight, the job ends at once with its last refusal. Otherwise the next Flush asks
// the leader to drop the call, and the job ends with the answer: the reply, if the leader was faster.
func (p *Pipeline) Cancel(j *Job) {
	l := j.lane
	if l == nil || l.canceled {
		return
	}
	l.canceled = true
	l.leaveCarrier()
	switch {
	case j.cur != nil:
		l.withdraw = &j.cur.call
		l.flag()
	case len(l.queue) > 0:
		p.d.endSearch(l.shard, l.search)
		l.queue, l.state = nil, laneOpen
		j.Owner.Complete(call.Result{Err: cmp.Or(j.err, errNoLeader)})
	}
}

// Abandon stops waiting for the attempt of j that is in flight. A write ends in doubt. A read
// counts as refused with call.ErrTimeout, and its retry timeout is over. A job that was given
// to Start is canceled too, so it has ended when Abandon returns.
func (p *Pipeline) Abandon(j *Job) {
	l := j.lane
	if l.solo {
		p.Cancel(j)
	}
	if j.cur == nil {
		return
	}
	j.err, j.retryUntil = call.ErrTimeout, 0
	if j.Kind != call.Read {
		j.err = fmt.Errorf("%w: no answer in time from node %.8s", call.ErrInDoubt, l.node)
	}
	l.answered(j, call.Result{Err: j.err})
}

// Pending reports whether Flush has anything to do.
func (p *Pipeline) Pending() bool { return len(p.flagged) > 0 }

// Flush submits the jobs that may be sent. It releases the mutex while it calls the Backend,
// which may answer at once.
func (p *Pipeline) Flush() {
	lanes := p.flagged
	p.flagged = nil
	for _, l := range lanes {
		l.flagged = false
	}
	for _, l := range lanes {
		l.pump()
	}
}

// unlocked calls f without the mutex. It holds the mutex again even if f panics, so that a caller can recover.
func (p *Pipeline) unlocked(f func()) {
	p.mu.Unlock()
	defer p.mu.Lock()
	f()
}

// Resume asks the owners of paused jobs again. The pause does not count against any retry timeout.
func (p *Pipeline) Resume() {
	if !p.paused {
		return
	}
	p.paused = false
	for _, l := range p.lanes {
		l.extend()
		l.flagAndWake()
	}
}

// Extend lets the retry timeouts of the queued ordered jobs begin now, because the caller
// itself has held them up.
func (p *Pipeline) Extend() {
	for _, l := range p.lanes {
		l.extend()
	}
}

// Written returns the shards that were given a Write or a Block, in no order.
func (p *Pipeline) Written() []uint32 { return slices.Collect(maps.Keys(p.written)) }

// Close stops all sending. Cancel and Flush still withdraw calls.
func (p *Pipeline) Close() { p.closed = true }

// Settled returns a channel that is closed once every Write and Block call that was submitted has its answer. After
// Close, no call of the pipeline changes anything from then on. Settled returns nil if there is no such call.
func (p *Pipeline) Settled() <-chan struct{} {
	if p.changing > 0 && p.settled == nil {
		p.settled = make(chan struct{})
	}
	return p.settled
}

// endChange notes the answer to a Write or Block call.
func (p *Pipeline) endChange() {
	if p.changing--; p.changing == 0 && p.settled != nil {
		close(p.settled)
		p.settled = nil
	}
}
