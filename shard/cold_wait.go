package shard

import (
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
)

// A blocked call that misses keeps its place in its queues, in the state waiterCold. If it only reads, it pins the
// blocks and is looked at again. If it takes entries, the leader loads the blocks and serves it again.
//
// A call that has passed over its cold entries would also take local ones. The count of a group's entries cannot tell when to serve
// it, because that includes the cold ones. So each write to the key serves the first such call, and each call that finds something
// serves the next. A call that misses is undone and touches no key, so nothing spins.

// chillLocked makes a waiter wait for blocks, and returns until when it may. A null would say that there is no entry,
// so the end of its BLOCK time does not answer it before it has run again.
func (w *waits) chillLocked(wt *waiter) (untilNS int64) {
	wt.state, wt.looked, wt.touched = waiterCold, false, false
	if wt.coldUntilNS == 0 {
		wt.coldUntilNS = w.watch.now() + int64(w.cfg.Timing.Cold)
		if wt.call.BlockMS > 0 {
			wt.coldUntilNS = min(wt.coldUntilNS, wt.deadlineNS+int64(coldGrace))
		}
	}
	return wt.coldUntilNS
}

// fetchLocked pins the blocks that a look has missed, and looks again. Only jobs that viewer.wait waits for call it.
func (w *waits) fetchLocked(wt *waiter, v verdict) {
	untilNS := w.chillLocked(wt)
	w.views.large.Add(1)
	go func() { // the budget of the pins bounds these goroutines
		ctx, cancel := w.contextUntil(w.reads.ctx, untilNS)
		defer cancel()
		p, err := w.views.pin(ctx, v.pins, missIn(v.err))
		w.views.run(func() {
			defer w.views.large.Done()
			if err == nil {
				w.thaw(wt, w.lookPinned(wt, p, v.first))
				return
			}
			// A Wait learns that its command would fail.
			res := w.reads.pinFailure(err)
			w.thaw(wt, verdict{ready: true, reply: res.Reply, err: res.Err})
		})
	}()
}

// lookPinned is look for one waiter with pinned blocks.
func (w *waits) lookPinned(wt *waiter, p *pins, first bool) (out verdict) {
	w.views.view(func(v kv.Reader, nowMS int64) {
		v = w.views.coldView(v, p)
		if wt.reads() {
			out = w.lookByReading(v, nowMS, wt, first)
			w.postponeLarge(&out)
		} else {
			out.ready, out.err = w.views.ready(v, nowMS, wt.blocked)
		}
	})
	out.pins = p
	return out
}

// thaw acts on a verdict about a waiter that has waited for blocks, unless it was answered meanwhile.
func (w *waits) thaw(wt *waiter, v verdict) {
	var out finished
	w.mu.Lock()
	touched := wt.touched
	if wt.state == waiterCold {
		wt.state = waiterIdle
	}
	w.judgeLocked(&out, wt, v)
	if touched && wt.state == waiterIdle {
		w.passAllLocked(wt.queues)
	}
	w.mu.Unlock()
	out.give()
}

// missed is ran for a command that was refused for lack of blocks. It reports whether the waiter now waits for them, and
// until when. The caller then owes it a call of loaded. If passed is set, retake is closed when the waiter no longer waits for that.
func (w *waits) missed(wt *waiter, passed bool) (untilNS int64, retake chan struct{}, ok bool) {
	var out finished
	w.mu.Lock()
	switch {
	case wt.state == waiterDone:
	case wt.canceled:
		w.finishLocked(&out, wt, nil, call.ErrCanceled)
	case w.stopped != nil:
		w.finishLocked(&out, wt, nil, w.stopped)
	case wt.call.Term != w.term:
		w.finishLocked(&out, wt, nil, w.hint())
	default:
		untilNS, ok = w.chillLocked(wt), true
		if passed {
			retake = make(chan struct{})
			wt.retake = retake
			for _, q := range wt.queues {
				q.chilled = true
			}
		}
	}
	w.mu.Unlock()
	out.give()
	return untilNS, retake, ok
}

func (wt *waiter) endRetake() {
	if wt.retake != nil {
		close(wt.retake)
		wt.retake = nil
	}
}

// retakeLocked has the next record serve the first waiter of q that waits for blocks although other entries would do.
func (w *waits) retakeLocked(q *keyQueue) {
	if !q.chilled {
		return
	}
	for e := q.waiters.Front(); e != nil; e = e.Next() {
		if wt := e.Value.(*waiter); wt.retake != nil {
			wt.endRetake()
			wt.state = waiterIdle
			w.readyLocked(wt)
			return
		}
	}
	q.chilled = false
}

// loaded serves a waiter again once its blocks are loaded, or ends it with the failure in res.
func (w *waits) loaded(wt *waiter, retake chan struct{}, res call.Result) {
	var out finished
	w.mu.Lock()
	switch {
	case wt.state != waiterCold || wt.retake != retake:
	case res.Err != call.ErrCold: //nolint:errorlint // the loader's own value
		w.finishLocked(&out, wt, res.Reply, res.Err)
	case w.watch.now() >= wt.coldUntilNS:
		w.finishLocked(&out, wt, coldReply(res.Err), nil)
	default:
		wt.endRetake()
		wt.state = waiterIdle
		w.readyLocked(wt)
	}
	w.mu.Unlock()
	out.give()
	w.writes.serveSoon()
}
