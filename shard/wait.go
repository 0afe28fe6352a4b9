package shard

import (
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/wake"
	"millrace/internal/protocol/call"
)

// maxBlockMS is "for ever" for timers: longer than any process lives.
const maxBlockMS = 1 << 42

// waits keeps blocked calls until there is something for them. There are two kinds.
//
// A call that takes entries, such as XREADGROUP, is served by a record: see serve.go.
//
// A call that only reads, such as XREAD, is served by looks at the state. Say R blocks on the
// stream s, and an entry is added:
//
//	1  R arrives: new
//	2  its read index is reached: idle
//	3  its first look finds nothing
//	4  the entry is applied and touches s: a pass looks at all readers of s on one view
//	5  R is answered with the entry
//
// The call is registered (1) before its read index is obtained (2) and before it is looked
// at (3). So a write is either visible to that look, or is applied later and touches the
// queue in which the call already stands: none falls in between.
//
// The mutex owns the registry and the state of every waiter. The looks run in the viewer's pool,
// commands go through the proposer, and answers are given after the mutex is released. The
// proposer locks its own mutex first.
type waits struct {
	*shared
	views  *viewer
	reads  *reads
	writes *proposer

	count  atomic.Int64 // waiters, and calls that are being registered
	takers atomic.Int64 // how many of them take entries

	mu       sync.Mutex
	term     uint64 // guarded by mu, as all below; 0 while this replica does not lead
	stopped  error  // why no more calls are taken; nil while they are
	registry registry
	stocked  []*keyQueue // queues of takers for which entries wait
	served   []*keyQueue // queues to look at after the record under way, because it serves their calls
	ready    []*waiter   // idle takers that may find something: the next record serves them
	unfed    []*waiter   // takers of entries that have found nothing in the records under way

	wake wake.Signal // a timer or an aging waiter is the new first
	quit chan struct{}
	done chan struct{}
}

func newWaits(sh *shared, v *viewer, r *reads, p *proposer) *waits {
	w := &waits{
		shared: sh, views: v, reads: r, writes: p,
		registry: newRegistry(),
		wake:     wake.NewSignal(), quit: make(chan struct{}), done: make(chan struct{}),
	}
	p.waits = w
	return w
}

// finished is the answers to give once the mutex is released.
type finished []struct {
	call *call.Call
	res  call.Result
}

func (f finished) give() {
	for _, a := range f {
		a.call.Done(a.res)
	}
}

// accept takes a Block or Wait call, or returns why it is refused.
func (w *waits) accept(c *call.Call) error {
	wt, err := w.waiter(c)
	if err != nil {
		return err
	}
	if wt.takes {
		return w.writes.accept(wt.call, wt)
	}
	return w.register(wt, w.watch.now())
}

// waiter returns a waiter for a Block or Wait call, which is not registered yet.
func (w *waits) waiter(c *call.Call) (*waiter, error) {
	if len(c.Cmds) != 1 || len(c.Cmds[0]) == 0 {
		return nil, errEmptyCall
	}
	blocked := w.cfg.Machine.Block(c.Cmds[0])
	if blocked == nil {
		return nil, errEmptyCall
	}
	wt := &waiter{waits: w, call: c, blocked: blocked, timer: -1}
	if group, most, ok := wt.blocked.Takes(); ok && c.Kind == call.Block {
		wt.takes, wt.group, wt.most = true, group, most
	}
	if p, ok := wt.blocked.(Popper); ok && p.Pops() {
		wt.pop = p
	}
	return wt, nil
}

// taker returns a waiter for c if c is a blocked call that takes entries, otherwise nil.
func (w *waits) taker(c *call.Call) *waiter {
	if c.Kind != call.Block {
		return nil
	}
	if wt, err := w.waiter(c); err == nil && wt.takes {
		return wt
	}
	return nil
}

// register adds a waiter, or returns why it is refused.
func (w *waits) register(wt *waiter, now int64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := wt.call
	switch {
	case w.stopped != nil:
		return w.stopped
	case c.Term == 0 || c.Term != w.term:
		return w.hint()
	case len(w.registry.byCall) >= w.cfg.Limits.Waiters:
		w.counters.overloaded.Add(1)
		return call.ErrOverloaded
	}
	// The call is counted before its look is asked for: the applier skips touched keys
	// while the count is zero, and every write it skipped is visible to that look.
	w.count.Add(1)
	if wt.takes {
		w.takers.Add(1)
	} else {
		patience := now + int64(c.TimeoutMS)*int64(time.Millisecond)
		if err := w.reads.lookSoon(c.Term, patience, func(err error) { w.confirmed(wt, err) }); err != nil {
			w.count.Add(-1)
			return err
		}
	}
	w.registry.add(wt)
	first := wt.blocked.Ages() && len(w.registry.aging) == 1
	if c.BlockMS > 0 {
		first = w.registry.addTimer(wt, now+int64(min(c.BlockMS, maxBlockMS))*int64(time.Millisecond)) || first
	}
	if first {
		w.wake.Send()
	}
	return nil
}

// confirmed hears that the waiter's read index was reached, or that it failed.
func (w *waits) confirmed(wt *waiter, err error) {
	var out finished
	w.mu.Lock()
	if wt.state == waiterNew {
		if err != nil {
			w.finishLocked(&out, wt, nil, err)
		} else {
			wt.state = waiterIdle
			w.views.run(func() { w.firstLook(wt) })
		}
	}
	w.mu.Unlock()
	out.give()
}

// firstLook looks at one waiter alone. A pass over its whole queue for each call that
// arrives would make the cost of n calls grow with n².
func (w *waits) firstLook(wt *waiter) {
	if w.stateOf(wt) != waiterIdle { // its client has left, or its time is over
		return
	}
	v := w.look([]*waiter{wt}, true)[0]
	var out finished
	w.mu.Lock()
	w.judgeLocked(&out, wt, v)
	w.mu.Unlock()
	out.give()
}

// passLocked starts a pass over q. While one is under way it only asks for another one
// after that.
func (w *waits) passLocked(q *keyQueue) {
	if q.passing {
		q.passAgain = true
		return
	}
	q.passAgain = false
	if list := q.toLookAt(); len(list) > 0 {
		q.passing = true
		w.views.run(func() { w.pass(q, list) })
	}
}

func (w *waits) passAllLocked(list []*keyQueue) {
	for _, q := range list {
		w.passLocked(q)
	}
}

// pass looks at the waiters of q in list. It answers those that a read serves, and has the others
// served that are ready. A waiter may have changed its state while it was looked at, so each
// verdict is checked against the state now.
func (w *waits) pass(q *keyQueue, list []*waiter) {
	verdicts := w.look(list, false)
	var out finished
	w.mu.Lock()
	for i, wt := range list {
		if verdicts[i].leftOut {
			q.passAgain = true
			continue
		}
		w.judgeLocked(&out, wt, verdicts[i])
	}
	q.passing = false
	if q.passAgain {
		w.passLocked(q)
	}
	serve := len(w.ready) > 0
	w.mu.Unlock()
	out.give()
	if serve {
		w.writes.serveSoon()
	}
}

// cancel withdraws a call, if it is kept here.
func (w *waits) cancel(c *call.Call) {
	var out finished
	w.mu.Lock()
	if wt := w.registry.byCall[c]; wt != nil && !w.giveUpLocked(&out, wt, nil, call.ErrCanceled) {
		wt.canceled = true
	}
	w.mu.Unlock()
	out.give()
}

// giveUpLocked answers a waiter, unless its command has been proposed: then it reports
// false, because the command may yet take an entry, which the waiter must get.
func (w *waits) giveUpLocked(out *finished, wt *waiter, reply []byte, err error) bool {
	if wt.state == waiterProposed {
		return false
	}
	w.finishLocked(out, wt, reply, err)
	return true
}

// finishLocked ends a waiter's life. Its answer is given with the others in out.
func (w *waits) finishLocked(out *finished, wt *waiter, reply []byte, err error) {
	wt.state = waiterDone
	wt.endRetake()
	w.registry.remove(wt)
	w.count.Add(-1)
	if wt.takes {
		w.takers.Add(-1)
	}
	*out = append(*out, struct {
		call *call.Call
		res  call.Result
	}{wt.call, call.Result{Reply: reply, Err: err}})
}

// open starts a term.
func (w *waits) open(term uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.term = term
	for _, q := range w.served {
		q.recount = false
	}
	w.stocked, w.served, w.ready, w.unfed = nil, nil, nil, nil
}

// close ends the term. Every waiter is refused, except those with a proposed command: the
// command's fate decides for them.
func (w *waits) close(refusal error) {
	var out finished
	w.mu.Lock()
	w.term = 0
	for _, wt := range w.registry.byCall {
		if wt.state != waiterProposed {
			w.finishLocked(&out, wt, nil, refusal)
		}
	}
	w.mu.Unlock()
	out.give()
}

// stop refuses every call from now on.
func (w *waits) stop(refusal error) {
	w.mu.Lock()
	if w.stopped == nil {
		w.stopped = refusal
	}
	w.mu.Unlock()
	w.close(refusal)
}

// end lets the goroutine finish, and waits for it.
func (w *waits) end() {
	close(w.quit)
	<-w.done
}
