package dispatch

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"slices"

	"millrace/internal/base/mutant"
	"millrace/internal/base/sizes"
	"millrace/internal/protocol/call"
)

// A lane takes jobs to the leader of one shard. It keeps them in order while many of them are
// in flight:
//
//   - Writes follow each other without waiting. A read waits for the writes ahead of
//     it, and a write for the reads ahead of it.
//   - Reads that follow each other share one call, which runs them in order. Further reads
//     wait for its answer, so that none sees an older state than the one before it.
//   - All calls in flight were sent to one node under one term. A shard that
//     refused one call under a term accepts no later one under that term. So once
//     every call has been answered, the refused jobs can be sent again, in order.
//   - Other refusals (overload, a broken connection) do not promise that. So a write is
//     sent again only if no later job of the lane was accepted; otherwise it ends as not
//     done. For example, of the writes 1, 2, 3 and 4 an overloaded shard refuses
//     1, 3 and 4: then 3 and 4 are sent again, and 1 is not. A full queue does not do that: it refuses
//     all further writes with the lane's id, and the lane repeats them with a new one.
//   - A write whose outcome is unknown counts as accepted, and is never sent again.
//
// The mutex of the Pipeline guards all fields.
type lane struct {
	p      *Pipeline
	shard  uint32
	id     uint32 // tells the shard which calls must stay in order; zero in a solo lane
	limits Limits
	state  laneState

	node   string  // where calls are sent
	term   uint64  // in which node is believed to lead; zero: no leader is known
	hops   int     // refusals in a row that were followed by another leader or a search
	search *search // in state laneSearching

	monitor *monitor // of the shard; nil until something is sent

	queue    []*Job       // not sent yet, in order
	spare    []*Job       // empty: the array in which queue grows after it was empty
	refused  []*Job       // sent and refused, in order
	batch    []*call.Call // submitted together; owned by the goroutine that pumps
	reads    int          // in flight
	writes   int          // in flight: all other kinds
	alone    *Job         // in flight, and nothing may follow it; see cold.go
	parts    uint64       // the seq of the last job that was sent, if it is a part; see cold.go
	accepted uint64       // greatest seq of a write that was done or is in doubt
	extended int64        // no retry timeout of a queued job ends before this time
	answerAt int64        // when the leader last answered a job while others were waiting
	bytes    int          // memory of the writes in flight
	window   int          // no write is sent while bytes is as high
	lastErr  error        // of the last answer
	pumping  bool         // a goroutine is submitting jobs
	flagged  bool         // in p.flagged

	// A solo lane has a single job; see Pipeline.Start.
	solo      bool
	startedAt int64
	doubt     bool       // an attempt has ended in doubt
	recalled  bool       // a recall has found that an attempt was not done
	canceled  bool       // see Pipeline.Cancel
	withdraw  *call.Call // the call that pump has to cancel

	carrier, follower *lane // see ahead.go

	children []*lane // are held until this lane is empty; see split.go
	held     int     // number of lanes with l among their children
	left     bool    // the shard was split, and the jobs have left for its children
}

// laneState says whether a lane may send.
type laneState uint8

const (
	laneOpen      laneState = iota // jobs may be sent
	laneDraining                   // a job was refused; waits for the answers of all sent jobs
	laneSearching                  // waits for a leader, or for an overload to pass
	laneHolding                    // waits for the replica of this node; see stale.go
)

const (
	// maxBatch bounds the calls that a lane submits together.
	maxBatch = 256
	// maxHops is how many refusals in a row may be followed by another try at once. After
	// that the lane searches, which includes a pause, so that two replicas that name each
	// other as the leader cannot make it spin.
	maxHops = 4
	// maxWindow bounds the memory of a lane's writes in flight, so that one caller does not fill the queue of a shard.
	// After an overload the bound falls to minWindow, and grows by each write that is done. Otherwise
	// all callers would send megabytes again and again only to have them refused.
	maxWindow = 4 << 20
	minWindow = sizes.Large
)

// newLaneID returns an id that almost certainly no other lane has.
func newLaneID() uint32 { return 1 + rand.Uint32N(math.MaxUint32) }

// push queues j at the end.
func (l *lane) push(j *Job) {
	j.lane = l
	if len(l.queue) == 0 {
		l.queue = append(l.spare[:0], j)
		l.spare = l.queue[:0]
		return
	}
	l.queue = append(l.queue, j)
}

// pop takes the first job off the queue.
func (l *lane) pop() *Job {
	j := l.queue[0]
	l.queue[0] = nil
	l.queue = l.queue[1:]
	return j
}

// empty reports whether all jobs of l have ended.
func (l *lane) empty() bool { return len(l.queue)+len(l.refused)+l.writes+l.reads == 0 }

// ready reports whether the first queued job may be sent now.
func (l *lane) ready() bool {
	if l.state != laneOpen || l.held > 0 && !mutant.HeirsOvertake || l.carrier != nil || l.alone != nil || len(l.queue) == 0 || l.paused() {
		return false
	}
	return l.reads == 0 && (l.writes == 0 || l.queue[0].Kind == call.Write && l.bytes < l.window) && !l.waitsForParts()
}

// paused reports whether the owner of the first queued job holds it back. The lane to a split
// shard is never paused, because that shard sends no replies and other lanes may wait for this one.
func (l *lane) paused() bool {
	if !l.queue[0].Owner.Paused() || l.p.d.cfg.WasSplit(l.shard) {
		return false
	}
	l.p.paused = true
	l.extend()
	return true
}

// extend lets the retry timeouts of the queued jobs begin now.
func (l *lane) extend() { l.extended = l.p.d.cfg.Now() + int64(l.p.d.cfg.RetryTimeout) }

// flag leaves the lane to the next Flush if it has something to send, and reports whether it did.
func (l *lane) flag() bool {
	if l.flagged || l.pumping || l.withdraw == nil && !l.ready() {
		return false
	}
	l.flagged = true
	l.p.flagged = append(l.p.flagged, l)
	return true
}

// flagAndWake is flag for an event that the caller does not know of.
func (l *lane) flagAndWake() {
	if l.flag() {
		l.p.wake()
	}
}

// pump submits the jobs that may be sent. Calls have to be submitted in order, and a call before
// its cancellation. So one goroutine at a time pumps; it also sees the jobs that are queued meanwhile.
func (l *lane) pump() {
	if l.pumping {
		return
	}
	l.pumping = true
	backend := l.p.d.cfg.Backend
	for node := l.fillBatch(); len(l.batch) > 0; node = l.fillBatch() {
		follower := l.addFollower()
		l.p.unlocked(func() { backend.Submit(node, l.batch...) })
		clear(l.batch)
		if follower != nil {
			follower.pumping = false
			follower.pump()
		}
	}
	l.pumping = false
	if c, node := l.withdraw, l.node; c != nil {
		l.withdraw = nil
		l.p.unlocked(func() { backend.Cancel(node, c) })
	}
}

// fillBatch takes the first queued jobs that may be sent, puts their calls into l.batch, and
// returns the node to send them to. The batch is empty if there are none.
func (l *lane) fillBatch() (node string) {
	l.batch = l.batch[:0]
	l.endOvertaken()
	if !l.ready() || l.p.closed {
		return ""
	}
	if l.writes+l.reads == 0 {
		l.refresh()
	}
	if l.queue[0].Stale && !l.guardStale() {
		return ""
	}
	stale := l.queue[0].Stale
	if l.term == 0 && !stale {
		l.wait(nil)
		return ""
	}
	if l.monitor == nil || l.monitor.shard != l.shard {
		l.monitor = l.p.d.monitorOf(l.shard)
	}
	for l.ready() && l.queue[0].Stale == stale && len(l.batch) < maxBatch {
		l.batch = append(l.batch, l.prepare())
	}
	if stale {
		return l.p.d.cfg.Self
	}
	return l.node
}

// prepare makes the next attempt of the first queued job, and of the reads that may share its call.
func (l *lane) prepare() *call.Call {
	p, cfg := l.p, &l.p.d.cfg
	now := cfg.Now()
	j := l.queue[0]
	a := &j.first
	if j.tries > 0 {
		a = new(attempt)
	}
	a.one[0] = j
	a.jobs = a.one[:]
	l.take(a, now)
	cmds, size := j.Cmds, j.SizeBytes
	if n := min(1+len(l.queue), cfg.ReadsPerCall); n > 1 && l.shares(j, size) {
		a.jobs = append(make([]*Job, 0, n), j)
		cmds = append(make([][][]byte, 0, n), cmds...)
	}
	for l.shares(j, size) && len(a.jobs) < cfg.ReadsPerCall {
		next := l.take(a, now)
		size += next.SizeBytes
		a.jobs = append(a.jobs, next)
		cmds = append(cmds, next.Cmds[0])
	}
	a.call = call.Call{
		Shard: l.shard, Term: l.term, Kind: j.Kind, Cmds: cmds, Multi: j.Multi, Proto: j.Proto, Lane: l.id,
		TimeoutMS: uint32(max(1, min(min(l.giveUpAt(j, 0)-now, int64(cfg.RetryTimeout))/1e6, 1<<31))),
	}
	isSettledOtherwise := l.track(a) || j.isQuestion()
	if p.d.wantsBuffer(a) {
		r := &bufferedRead{attempt: a}
		a.call.Tag, a.call.Done = r, func(res call.Result) { a.done(p, res, r.buf) }
	} else {
		a.call.Tag, a.call.Done = a, func(res call.Result) { a.done(p, res, nil) }
	}
	a.call.RequestID = j.asksFor()
	if j.Kind == call.Write && !isSettledOtherwise && cfg.WantsRequestID != nil && cfg.WantsRequestID(j) {
		a.call.RequestID = p.d.requests.issue(l.term, now)
	}
	if cfg.UserStage != nil {
		a.call.UserStage = cfg.UserStage(j)
	}
	if j.Stale {
		a.call.Kind = call.ReadStale
	}
	if mayChange(a.call.Kind) {
		p.changing++
	}
	if j.blocks() && l.limits.BlockUntil != Forever {
		a.call.BlockMS = uint64(max(l.limits.BlockUntil-now, 1)+1e6-1) / 1e6 // rounded up: never answered early
	}
	if j.Trace != nil {
		a.call.Trace = new(*j.Trace)
	}
	return &a.call
}

// take takes the first queued job for the attempt a.
func (l *lane) take(a *attempt, now int64) *Job {
	j := l.pop()
	j.retryUntil = max(j.retryUntil, l.extended)
	j.tries++
	j.cur, j.sentAt = a, now
	l.notePart(j)
	if l.p.goesAlone(j) {
		l.alone = j
	}
	if j.Kind == call.Read {
		l.reads++
	} else {
		l.writes++
		l.bytes += int(j.SizeBytes)
	}
	return j
}

// shares reports whether the next queued job may share the call of the read j. size is the memory
// of the reads in that call.
func (l *lane) shares(j *Job, size int32) bool {
	if j.Kind != call.Read || j.Multi || len(l.queue) == 0 || l.paused() {
		return false
	}
	next := l.queue[0]
	return next.Kind == call.Read && !next.Multi && next.Stale == j.Stale && next.Proto == j.Proto &&
		next.SizeBytes <= sizes.Burst-size
}

// answered takes the answer to the attempt of j that is in flight.
func (l *lane) answered(j *Job, res call.Result) {
	out := j.outcome(res.Err)
	j.cur = nil
	if l.alone == j {
		l.alone = nil
	}
	if j.Kind == call.Read {
		l.reads--
	} else {
		l.writes--
		l.bytes -= int(j.SizeBytes)
	}
	if !j.Stale {
		l.p.d.noteAnswer(l.shard, res.Err)
		l.lastErr = res.Err
	}
	l.doubt = l.doubt || l.solo && errors.Is(res.Err, call.ErrInDoubt)
	switch {
	case out == done, out == inDoubt:
		if j.Kind != call.Read {
			l.accepted = max(l.accepted, j.seq)
		}
		if out == done {
			l.hops = 0
			if !j.Stale {
				l.raiseFloor(j)
			}
			l.window = min(l.window+int(j.SizeBytes), maxWindow)
			if !l.empty() { // the other jobs have waited for this one
				l.answerAt = l.p.d.cfg.Now()
			}
		}
		j.Owner.Complete(res)
	case l.canceled && errors.Is(res.Err, call.ErrCanceled): // a leader had the call, and was too slow for it
		j.Owner.Complete(call.Result{Err: cmp.Or(j.err, call.ErrTimeout)})
	case l.canceled:
		j.Owner.Complete(call.Result{Err: cmp.Or(j.err, errNoLeader)})
	case errors.Is(res.Err, errDeferred):
		j.tries--
		l.extend()
		l.refuse(j, nil)
	case out == rejected, l.p.closed:
		j.Owner.Complete(res)
	case j.Stale: // the replica of this node is gone or not ready: ask the leader
		j.Stale = false
		l.refuse(j, nil)
	case mutant.BlockedForgotten && j.blocks():
	default:
		l.refuse(j, res.Err)
	}
	if l.state == laneDraining && l.writes == 0 && l.reads == 0 {
		l.drained()
	}
	l.releaseChildren()
	l.flagAndWake()
}

// refuse keeps j for another attempt.
func (l *lane) refuse(j *Job, err error) {
	if j.blocks() && !Busy(j.err) { // its retry timeout counts from the first of the busy refusals in a row
		j.retryUntil = l.p.d.cfg.Now() + int64(l.p.d.cfg.RetryTimeout)
	}
	if errors.Is(err, call.ErrCold) {
		l.p.noteCold(j)
		if j.Kind == call.Write && !errors.Is(j.err, call.ErrCold) { // it keeps the progress so far, although further progress does not count for it
			j.retryUntil = l.timeoutAt(j, 0)
		}
	}
	j.err = err
	l.state = laneDraining
	l.refused = insert(l.refused, j)
}

// insert adds j to jobs, which are in the order of seq.
func insert(jobs []*Job, j *Job) []*Job {
	i, _ := slices.BinarySearchFunc(jobs, j.seq, func(o *Job, seq uint64) int { return cmp.Compare(o.seq, seq) })
	return slices.Insert(jobs, i, j)
}

// drained runs once every call that was sent is answered. The refused jobs return to the head
// of the queue, in order. But a refused write is ended if a later write was accepted, because
// it would come after that one. The lane opens at once if nothing is left to send or another
// leader is known. Otherwise it waits for the resolver.
func (l *lane) drained() {
	var why error
	var again []*Job
	overloaded := slices.ContainsFunc(l.refused, func(j *Job) bool { return errors.Is(j.err, call.ErrOverloaded) })
	for _, j := range l.refused {
		if j.Kind == call.Write && j.seq < l.accepted {
			j.overtaken()
			continue
		}
		if !errors.Is(j.err, call.ErrCold) { // its leader has let it wait already
			why = cmp.Or(why, j.err)
		}
		again = append(again, j)
	}
	if overloaded && !l.solo {
		l.id, l.window = newLaneID(), minWindow
	}
	l.refused, l.queue, l.state = nil, append(again, l.queue...), laneOpen
	l.expire()
	switch {
	case len(l.queue) == 0 || why == nil:
	case l.p.d.cfg.WasSplit(l.shard):
		l.leave()
	case notLeader(why) && l.hops < maxHops && l.refresh():
		l.hops++
	default:
		l.wait(why)
	}
}

// overtaken ends a refused write that may not be sent again. The refusal of a busy leader is
// kept, because it tells the client more.
func (j *Job) overtaken() {
	if !Busy(j.err) && !errors.Is(j.err, call.ErrCold) {
		j.err = ErrOvertaken
	}
	j.Owner.Complete(call.Result{Err: j.err})
}

// refresh takes the believed leader if it leads in a later term than the lane's, or corrects
// the lane's own. It reports whether it did.
func (l *lane) refresh() bool {
	node, term := l.p.d.Leader(l.shard)
	unchanged := term == l.term && node == l.node
	if term < l.term || unchanged {
		return false
	}
	l.node, l.term = node, term
	return true
}

// wait begins a search for another leader than the one that refused because of why, or
// for the time to try that one again. The resolver then calls resume.
func (l *lane) wait(why error) {
	d := l.p.d
	l.hops++
	l.search = &search{
		node: l.node, term: l.term, hops: l.hops, busy: Busy(why),
		deadline: l.giveUpAt(l.queue[0], d.outageCut(l.shard)), found: l.resume,
	}
	if d.beginSearch(l.shard, l.search) {
		l.state = laneSearching
		return
	}
	for len(l.queue) > 0 {
		l.pop().Owner.Complete(call.Result{Err: call.ErrStopping})
	}
	l.releaseChildren()
}

// resume opens the lane to a leader. A zero term means that the search has reached its
// deadline. The resolver calls resume without locks held.
func (l *lane) resume(node string, term uint64) {
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	if l.p.closed || l.state != laneSearching {
		return
	}
	l.state, l.search = laneOpen, nil
	if l.p.d.cfg.WasSplit(l.shard) {
		l.leave()
		return
	}
	if _, led := l.p.d.Leader(l.shard); led == 0 && l.solo && len(l.queue) > 0 && l.queue[0].blocks() {
		l.queue[0].err = errNoLeader // it gives up on a busy leader, but waits for a missing one
	}
	l.expire()
	l.node, l.term = node, term
	if len(l.queue) > 0 && term == 0 {
		l.wait(nil)
		return
	}
	l.releaseChildren()
	l.flagAndWake()
}

// timeoutAt returns when the retry timeout of j ends, if an outage shortens it by cut.
func (l *lane) timeoutAt(j *Job, cut int64) int64 {
	if j.blocks() && !Busy(j.err) {
		return Forever
	}
	return max(j.retryUntil, l.extended, l.progressFor(j)+int64(l.p.d.cfg.RetryTimeout)) - cut
}

// giveUpAt returns the time from which j is not sent again.
func (l *lane) giveUpAt(j *Job, cut int64) int64 {
	return min(l.timeoutAt(j, cut), j.Postponed(l.limits.Deadline, l.limits.Grace))
}

// expire ends the queued jobs whose time is over. Their times rise along the queue.
func (l *lane) expire() {
	d := l.p.d
	now, cut := d.cfg.Now(), d.outageCut(l.shard)
	for len(l.queue) > 0 && l.giveUpAt(l.queue[0], cut) <= now {
		j := l.pop()
		if l.timeoutAt(j, cut) <= now && leaderless(j.Kind, cmp.Or(j.err, l.lastErr, errNoLeader)) {
			d.noteOutage(l.shard)
		}
		// A job that was never sent may have waited behind one that a busy leader has refused.
		if j.err == nil && (errors.Is(l.lastErr, call.ErrOverloaded) || errors.Is(l.lastErr, call.ErrCold)) {
			j.err = l.lastErr
		}
		j.Owner.Complete(call.Result{Err: cmp.Or(j.err, errNoLeader)})
	}
}
