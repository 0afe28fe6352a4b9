package shard

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/base/wake"
	"millrace/internal/format/growth"
	"millrace/internal/protocol/call"
	"millrace/shard/internal/format"
)

// expiryTick is how often waiting calls are searched for those that have waited too long,
// while nothing else wakes the goroutine that keeps them.
const expiryTick = 100 * time.Millisecond

// raftApply is the part of *raft.Raft that proposes.
type raftApply interface {
	ApplyLog(l raft.Log, timeout time.Duration) raft.ApplyFuture
}

// proposer turns waiting writes into records, in order. One goroutine takes all calls
// that wait, up to the size of the window, and hands the record to Raft. One record with calls is under way
// at a time: it may be cut short (see takeBack), and the calls of a later one would overtake its rest.
//
// The proposer never asks Raft's futures how a record fared. Raft abandons futures when
// it shuts down, so waiting for one could last for ever. Nor can they say more than is
// known here: the applier has seen the record, or the record has reached our log (see
// inflight), or neither.
type proposer struct {
	*shared
	waits *waits

	mu      sync.Mutex
	queue   writeQueue // guarded by mu, as all below
	term    uint64     // the term this replica leads in; 0 while it does not
	raft    raftApply  // of that term
	opened  bool       // the term's first record was handed to Raft
	ready   bool       // the term's first record was applied, so writes go out
	paused  bool       // a leadership transfer is under way
	empty   bool       // a record without calls is due; see proposeEmpty
	reset   bool       // a record that resets the time is due; see reset.go
	stopped error      // why no more calls are taken; nil while they are
	seq     uint64     // of the last record
	settled bool       // since the last record was applied, it is known which blocked calls wait
	serve   bool       // waiting calls may find something
	idle    bool       // the goroutine waits on wake
	fresh   int        // calls queued since wakesLocked; zero while mu is free
	scanNS  int64      // when the whole queue was last searched for calls that waited too long
	pace    pace       // decides whether the next record waits to become fuller
	window  window     // the size that closes it
	refused refusedLanes
	backlog queueClock

	wake wake.Signal
	quit chan struct{} // closed by end
	done chan struct{} // closed when the goroutine has ended
}

func newProposer(sh *shared) *proposer {
	return &proposer{
		shared: sh, window: newWindow(sh.cfg.Limits.fullRecord()),
		wake: wake.NewSignal(), quit: make(chan struct{}), done: make(chan struct{}),
	}
}

// wakeUp makes the goroutine look again, because a record was applied and there is room. serve
// says that waiting calls may find something.
func (p *proposer) wakeUp(serve bool) {
	p.mu.Lock()
	p.serve = p.serve || serve
	if p.inflight.len() == 0 {
		p.settled = true
		now := p.watch.now()
		p.pace.applied(p.queue.len(), now, p.cfg.Timing.Linger)
		p.window.applied(now, time.Duration(p.tripNS.Load()))
	}
	wake := p.idle
	p.idle = false
	p.mu.Unlock()
	if wake {
		p.wake.Send()
	}
}

// open starts a term: calls are queued, and the term's first record is proposed.
func (p *proposer) open(term uint64, r raftApply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.term, p.raft, p.opened, p.ready, p.paused = term, r, false, false, false
	p.settled, p.serve, p.empty, p.reset = true, false, false, false
	p.pace, p.window = pace{}, newWindow(p.cfg.Limits.fullRecord())
	p.stalls.forget()
	p.idle = false
	p.wake.Send()
}

// setReady lets the writes of term go out, because its first record was applied.
func (p *proposer) setReady(term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.term == term {
		p.ready = true
		p.idle = false
		p.wake.Send()
	}
}

// close ends the term and refuses the calls in the queue. Records in flight are left
// alone.
func (p *proposer) close(refusal error) {
	p.mu.Lock()
	p.term, p.raft, p.ready = 0, nil, false
	queue := p.queue.calls
	p.queue = writeQueue{}
	p.mu.Unlock()
	for i := range queue {
		queue[i].refuse(refusal)
	}
}

// stop refuses everything from now on.
func (p *proposer) stop(refusal error) {
	p.mu.Lock()
	if p.stopped == nil {
		p.stopped = refusal
	}
	p.mu.Unlock()
	p.close(refusal)
}

// end lets the goroutine finish, and waits for it. stop must have been called before.
func (p *proposer) end() {
	close(p.quit)
	<-p.done
}

// pause holds writes back while the leadership of term is handed over, until resume or
// the end of the term. It reports whether term is still led. The writes of a later term
// are not held back, because nobody would resume them.
func (p *proposer) pause(term uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.term != term {
		return false
	}
	p.paused = true
	return true
}

// resume lets writes go on after a transfer that failed. The target may have started its
// election all the same, which would leave new records in doubt. To make that rarer, writes
// wait until a record without calls was applied, as at the beginning of a term.
func (p *proposer) resume(term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.term != term || !p.paused {
		return
	}
	p.paused, p.opened, p.ready = false, false, false
	p.idle = false
	p.wake.Send()
}

// proposeEmpty proposes a record without calls, if this replica leads. It does not wait for the record that is under way.
func (p *proposer) proposeEmpty() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.empty = true
	p.idle = false
	p.wake.Send()
}

// run proposes until end is called.
func (p *proposer) run() {
	defer close(p.done)
	timer := time.NewTimer(expiryTick)
	defer timer.Stop()
	for {
		prop, r, wait := p.next()
		if prop != nil {
			start := p.watch.now()
			record := p.encode(prop)
			p.meter.worked(p.watch.now() - start)
			// The error is known already or becomes known in other ways. See the type's
			// comment.
			_ = r.ApplyLog(record, 0)
			continue
		}
		var tick <-chan time.Time
		if wait > 0 {
			timer.Reset(wait)
			tick = timer.C
		}
		select {
		case <-p.wake:
		case <-tick:
		case <-p.quit:
			return
		}
	}
}

// next returns the next record to propose. If there is none it returns nil, and after how
// long to look again although nothing happens; zero when no call waits.
func (p *proposer) next() (_ *proposal, _ raftApply, wait time.Duration) {
	now := p.watch.now()
	p.mu.Lock()
	var expired []queued
	if now-p.scanNS >= int64(expiryTick) {
		p.scanNS = now
		expired = p.queue.expire(now, p.progress.idle())
	}
	var prop *proposal
	var repeats []repeat
	hold := time.Duration(0)
	switch {
	case p.term == 0:
	case !p.opened && !p.paused:
		p.opened = true
		prop = &proposal{opening: true, bytes: format.RecordHeaderLen}
	case p.empty && !p.paused:
		p.empty = false
		prop = &proposal{bytes: format.RecordHeaderLen}
	case p.reset && p.ready && !p.paused && p.roomLocked():
		p.reset = false
		prop = &proposal{resetsTime: true, bytes: format.RecordHeaderLen}
	case p.ready && !p.paused && p.roomLocked():
		if hold = p.holdLocked(now); hold <= 0 {
			prop, repeats = p.recordLocked()
		}
	}
	r := p.raft
	if prop != nil {
		p.seq++
		p.settled = false
		prop.seq, prop.term, prop.sentNS = p.seq, p.term, now
		p.pace.sent(len(prop.calls), now)
		p.window.sent(prop.bytes, now)
		p.backlog.proposed(now, p.queue.len() > 0)
		// It is added under the lock, so that the end of the term finds each call either
		// in flight or in the queue.
		p.inflight.add(prop)
	} else {
		if p.queue.len() > 0 {
			wait = expiryTick
			if hold > 0 {
				wait = min(wait, hold)
			}
		}
		p.idle = true
	}
	p.mu.Unlock()
	for i := range expired {
		expired[i].refuse(call.ErrTimeout)
	}
	for _, again := range repeats {
		again.refuse()
	}
	return prop, r, wait
}

// roomLocked reports whether a record may be proposed now.
func (p *proposer) roomLocked() bool { return p.settled && p.inflight.len() == 0 }

// holdLocked returns for how long the queue is held back so that the record becomes
// fuller. Zero or less means not at all.
func (p *proposer) holdLocked(now int64) time.Duration {
	if p.queue.len() == 0 || p.queue.bytes >= p.window.size/p.cfg.Limits.InFlight { // RecordBytes on a short link
		return 0
	}
	return p.pace.hold(p.queue.len(), now)
}

// takeBack takes a proposal out of those in flight that was not run to its end, and queues
// the calls that were not run again. The returned proposal has only those that were run. It
// is nil if the end of the term has taken the proposal before.
func (p *proposer) takeBack(ans *answer) *proposal {
	p.mu.Lock()
	// Both happen under the lock, so that no record is proposed in between.
	prop := p.inflight.take(p.inflight.origin, ans.proposal.seq)
	if prop == nil {
		p.mu.Unlock()
		return nil
	}
	rest := prop.calls[ans.ran:]
	prop.calls = prop.calls[:ans.ran:ans.ran]
	var refused []queued
	var refusal error
	var canceled finished
	switch {
	case p.stopped != nil:
		refused, refusal = rest, p.stopped
	case p.term != prop.term:
		refused, refusal = rest, p.hint()
	default:
		canceled = p.waits.unboard(rest)
		for i := range rest {
			rest[i].trial = false
		}
		p.queue.requeue(rest, ans.ran, ans.dear)
		p.backlog.cut = true
		if ans.long && p.mayBeLong(prop.calls[ans.ran-1].call) { // so the long ones still get their turn
			p.queue.promoteShort(p.mayBeLong)
		}
	}
	p.mu.Unlock()
	canceled.give()
	for i := range refused {
		refused[i].refuse(refusal)
	}
	return prop
}

// mayBeLong reports whether a call may run for seconds, as a transaction or a script does.
func (p *proposer) mayBeLong(c *call.Call) bool {
	return c.Multi || p.cfg.Machine.MayBeLong(c.Cmds[0])
}

// encode returns the record of prop. Raft keeps its bytes, so they are never reused.
func (p *proposer) encode(prop *proposal) raft.Log {
	var causeMS int64
	active := p.cfg.Level()
	for i := range prop.calls {
		if ms := p.cfg.Machine.Cause(prop.calls[i].call.Cmds[0]); ms > 0 {
			p.clock.follow(ms, active)
			causeMS = max(causeMS, ms)
		}
	}
	header := format.Record{Level: active, Origin: p.inflight.origin, Seq: prop.seq, Term: prop.term}
	header.Unmeasured = active >= level.AgesOutlastSteps && !p.clock.measures()
	header.NowMS, header.JumpMS = p.clock.stamp()
	if len(prop.calls) == 0 { // it may follow a reset that is not applied here yet, and must not undo that
		header.NowMS, header.ResetsTime = min(header.NowMS, p.clock.own()), prop.resetsTime
	}
	if active < level.ClockSkewInRecords {
		header.JumpMS = 0
	} else if causeMS > max(header.NowMS, 0) { // too far ahead to follow
		header.CutMS = causeMS
	}
	data := format.AppendHeader(make([]byte, 0, prop.bytes+format.MaxExtensionLen), header, len(prop.calls))
	var halvings uint8
	if active >= level.MemoryBudgets {
		halvings = p.cfg.Machine.OwnMemoryHalvings()
	}
	for i := range prop.calls {
		c := prop.calls[i].call
		stored := format.CallOf(c)
		stored.Halvings, stored.Trial = halvings, prop.calls[i].trial
		unlimited := stored.Growth == growth.Limit{} && !stored.Ends
		if unlimited && active >= level.GrowthLimits {
			stored.Growth = p.cfg.Machine.OwnGrowthLimit(c.Cmds)
		}
		data = format.AppendCall(data, stored)
		p.meter.call(c.Cmds)
	}
	p.meter.bytes.Add(uint64(len(data)))
	p.counters.proposals.Add(1)
	p.counters.proposedBytes.Add(uint64(len(data)))
	if active < level.CommitIndexInRecords {
		return raft.Log{Data: data}
	}
	return raft.Log{Data: slices.Clip(data), Extensions: format.AppendExtension(data[len(data):], p.gate.index.Load())}
}

// lengths returns the size of the queue.
func (p *proposer) lengths() (calls, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queue.len(), p.queue.bytes
}

// isReady reports whether the writes of term go out.
func (p *proposer) isReady(term uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.term == term && p.ready && !p.paused
}
