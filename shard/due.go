package shard

import (
	"sync/atomic"
	"time"

	"millrace/internal/base/wake"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// dueTimeoutMS bounds how long a command that is due may wait to be proposed. After that
// the next tick asks again.
const dueTimeoutMS = 10_000

// duePause is the shortest time between the end of all due work and the next question. So work that becomes due every
// millisecond is done together, a hundred times a second at most.
const duePause = 10 * time.Millisecond

// due proposes the commands that the machine wants for the passing of time alone, such as
// removing an expired name. On a supervisor tick of the leader it asks the machine, but
// only if a record was applied since it last asked, or if the time has come that the
// machine named then. So a shard in which nothing is to happen costs nothing. Once a
// command was due it goes on asking, without waiting for ticks, until none is.
//
// After each record the machine tells when something will be due next. If that is before the next tick, the supervisor
// has a timer for it. For example, XADD with EX 0.1 seconds needs an answer of the machine long before the tick.
type due struct {
	*shared
	views  *viewer
	writes *proposer

	busy atomic.Bool // the machine is being asked, or a command is under way

	nextMS  atomic.Int64 // when something will be due, as the machine told after the last record; zero: never
	armedMS atomic.Int64 // the time for which the supervisor has its timer; zero: it has none
	endNS   atomic.Int64 // when the last question ended, by the stopwatch
	sooner  wake.Signal  // tells the supervisor to set its timer

	// Owned by the goroutine that has set busy.
	asked   bool   // applied and againMS hold the last answer
	applied uint64 // log items that were applied when it last asked
	againMS int64  // when to ask again although nothing more is applied; zero: never
	backlog backlog
	term    uint64 // of the last question
	graceNS int64  // when the leader of that term may begin to end leases, by the stopwatch
	held    bool   // leases wait for that, so each tick asks again
	heldNS  int64  // since when they wait
}

func newDue(sh *shared, v *viewer, p *proposer) *due {
	return &due{shared: sh, views: v, writes: p, sooner: wake.NewSignal()}
}

// DueBehind returns for how long the oldest work has been due that is not done yet.
func (s *Shard) DueBehind() time.Duration {
	nextMS := s.due.nextMS.Load()
	if nextMS == 0 {
		return 0
	}
	return time.Duration(max(s.clock.now()-nextMS, 0)) * time.Millisecond
}

// noteNext asks the machine when something will be due. The applier calls it after each batch of records.
func (d *due) noteNext() {
	d.nextMS.Store(d.cfg.Machine.Next())
	d.hurry()
}

// hurry makes the supervisor set its timer if something will be due before the next tick, and before the timer ends.
func (d *due) hurry() {
	nextMS := d.nextMS.Load()
	if nextMS == 0 || d.leads() == 0 || nextMS-d.clock.now() >= d.cfg.Timing.Watch.Milliseconds() {
		return
	}
	if armedMS := d.armedMS.Load(); armedMS == 0 || nextMS < armedMS {
		d.sooner.Send()
	}
}

// arm returns the time after which the supervisor is to call ring.
func (d *due) arm() time.Duration {
	nextMS := d.nextMS.Load()
	d.armedMS.Store(nextMS)
	left := time.Duration(nextMS-d.clock.now()+1) * time.Millisecond // the clock may be up to 1 ms behind
	return max(left, duePause-time.Duration(d.watch.now()-d.endNS.Load()))
}

// ring is tick at the end of the timer. This replica may not lead any more; then term is zero.
func (d *due) ring(term uint64) {
	d.armedMS.Store(0) // before tick: if that finds a question under way, its end sets the timer again
	if term != 0 {
		d.tick(term)
	}
}

// tick asks the machine if there is a reason to. This replica leads in term.
func (d *due) tick(term uint64) {
	if d.over.Load() != nil || !d.busy.CompareAndSwap(false, true) {
		return
	}
	if term != d.term {
		d.term, d.graceNS, d.asked = term, d.watch.now()+int64(d.cfg.Timing.LeaseGrace), false
	}
	if d.asked && !d.held && d.applied == d.counters.applied.Load() && (d.againMS == 0 || d.clock.now() < d.againMS) {
		d.busy.Store(false)
		return
	}
	d.askSoon(term)
}

// askSoon asks the machine on another goroutine, because the supervisor must not wait for
// a disk.
func (d *due) askSoon(term uint64) { d.views.run(func() { d.ask(term) }) }

// ask asks the machine, and proposes the command that is due.
func (d *due) ask(term uint64) {
	// The count is taken before the view, so that a record applied in between leads to
	// another question.
	d.applied = d.counters.applied.Load()
	var argv [][]byte
	var err error
	d.views.view(func(v kv.Reader, nowMS int64) {
		argv, d.againMS, err = d.next(v, nowMS)
	})
	d.asked = err == nil
	if err != nil || argv == nil {
		d.backlog = backlog{}
		d.nextMS.CompareAndSwap(0, d.againMS) // a machine that has just started may not know it
		d.endNS.Store(d.watch.now())
		d.busy.Store(false)
		if err == nil {
			d.hurry()
		}
		return
	}
	if d.backlog.gentle() {
		argv = d.cfg.Machine.Shorten(argv)
	}
	c := &call.Call{
		Shard: d.cfg.ID, Term: term, Kind: call.Write, Cmds: [][][]byte{argv}, Proto: 2, TimeoutMS: dueTimeoutMS,
		Done: func(res call.Result) { d.done(term, res) },
	}
	if err := d.writes.accept(c, nil); err != nil {
		d.done(term, call.Result{Err: err})
	}
}

// next returns the command that is due, as Scheduler.Due does. Leases come first, because a backlog of other work may last long.
func (d *due) next(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error) {
	argv, leaseMS, err := d.views.overdue(v, nowMS)
	if err != nil {
		return nil, 0, err
	}
	if d.held = d.holdsLeases(argv != nil); argv != nil && !d.held {
		return argv, 0, nil
	}
	argv, againMS, err = d.views.due(v, nowMS)
	if againMS == 0 || leaseMS != 0 && leaseMS < againMS {
		againMS = leaseMS
	}
	return argv, againMS, err
}

// holdsLeases reports whether overdue leases have to wait, because their confirmations may have waited for an election or
// behind a long record. Long records that follow each other hold them for Timing.hung at most.
func (d *due) holdsLeases(overdue bool) bool {
	now := d.watch.now()
	if !d.held {
		d.heldNS = now
	}
	heldUp := d.progress.heldUp(d.cfg.Timing.LeaseGrace) && now-d.heldNS < int64(d.cfg.Timing.hung)
	return overdue && (now < d.graceNS || heldUp)
}

// done takes the result of a command that was due.
func (d *due) done(term uint64, res call.Result) {
	if res.Err == nil && !isError(res.Reply) { // after an error, asking again at once would spin
		if v, _, err := resp.ParseValue(res.Reply); err == nil && v.Kind == resp.KindInt && d.cfg.OnDue != nil {
			d.cfg.OnDue(v.Int)
		}
		d.backlog.done(traffic{d.counters.calls.Load(), d.counters.proposedBytes.Load()}, d.watch.now())
		d.views.run(func() {
			if d.backlog.gentle() {
				time.Sleep(gentlePause)
			}
			d.ask(term)
		})
		return
	}
	d.asked, d.backlog = false, backlog{}
	d.busy.Store(false)
}
