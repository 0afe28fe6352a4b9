package shard

import (
	"bytes"
	"slices"
	"time"

	"millrace/internal/base/sizes"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// verdict is the result of a look at a waiter.
type verdict struct {
	leftOut bool   // the waiter was not looked at: the next pass has to
	ready   bool   // there is something for the waiter
	later   bool   // ready, but its reply must wait until the clients of the node hold less
	reply   []byte // the answer, for a ready waiter that a read serves
	err     error  // may be a *cold.Miss
	first   bool   // the command was run for the first time
	pins    *pins  // the blocks of the look; judgeLocked passes them on or releases them
	memory  replyMemory
}

// look looks at waiters, all on one view.
//
// first says that the waiters are looked at for the first time. Then a reading waiter's
// command is run and any answer counts, an error as well. Later it is run only when the
// machine says that it is ready: a blocked call is not ended by an error that would have
// refused it at the start.
//
// One write may wake thousands of reading waiters. So look leaves out the rest of them once it has
// made replies of waitedReply bytes. These are given before the next pass. While the clients of the
// node hold much, or large replies have a rate, look drops each large reply, which must wait for its
// turn. It does not make that reply again for the next waiter with the same command.
//
// An entry that has been pending for long enough makes every XREADGROUP with CLAIM ready, and only one
// of them gets it. So look ends at maxAged ready waiters that take entries.
func (w *waits) look(list []*waiter, first bool) []verdict {
	out := make([]verdict, len(list))
	room, aged := waitedReply, 0
	w.views.view(func(v kv.Reader, nowMS int64) {
		for i, wt := range list {
			switch {
			case aged == maxAged:
				return
			case !wt.reads():
				out[i].ready, out[i].err = w.views.ready(v, nowMS, wt.blocked)
				if wt.takes && missIn(out[i].err) != nil { // its command has the block loaded
					out[i] = verdict{ready: true}
				}
				if out[i].ready && wt.takes {
					aged++
				}
			case i > 0 && out[i-1].later && slices.EqualFunc(wt.call.Cmds[0], list[i-1].call.Cmds[0], bytes.Equal):
				out[i] = out[i-1]
			case room <= 0:
				out[i].leftOut = true
			default:
				out[i] = w.lookByReading(v, nowMS, wt, first)
				room -= len(out[i].reply)
				w.postponeLarge(&out[i])
			}
		}
	})
	return out
}

// postponeLarge drops a large reply that has to wait for its turn.
func (w *waits) postponeLarge(v *verdict) {
	if len(v.reply) > sizes.Large && w.cfg.LargeReads.takeTurns() {
		v.reply, v.memory, v.later = nil, replyMemory{}, true
	}
}

// lookByReading looks at a waiter whose command only reads, and runs the command. At the first look, a large reply is left to
// the large reads of the node, unless it is a page for which there is room.
func (w *waits) lookByReading(v kv.Reader, nowMS int64, wt *waiter, first bool) (out verdict) {
	var val resp.Value
	maker := w.cfg.LargeReads.newMaker(waitedReply, !first)
	defer maker.close()
	if out.first = first; first {
		var taken int
		val, taken, out.err = w.views.read(v, nowMS, wt.call.Cmds, false, sizes.Large, &maker.Builder)
		if out.err == nil && taken-maker.Lent() > sizes.Large/2 {
			return verdict{ready: true, later: true}
		}
	} else {
		var ready bool
		if ready, out.err = w.views.ready(v, nowMS, wt.blocked); out.err != nil || !ready {
			return out
		}
		val, out.err = w.views.readWaited(v, nowMS, wt.blocked, &maker.Builder)
	}
	if out.ready = out.err == nil && !val.IsNull(); out.ready {
		var memory replyMemory
		out.reply = maker.Encode(&memory, val, int(wt.call.Proto))
		out.memory = memory
		w.meter.call(wt.call.Cmds)
	}
	return out
}

// judgeLocked acts on a verdict about a waiter, if it is still idle.
func (w *waits) judgeLocked(out *finished, wt *waiter, v verdict) {
	switch {
	case wt.state != waiterIdle:
	case missIn(v.err) != nil:
		w.fetchLocked(wt, v)
		return
	case v.err != nil:
		w.finishLocked(out, wt, nil, v.err)
	case v.later && wt.expired && w.cfg.LargeReads.early():
		w.finishLocked(out, wt, nil, call.ErrOverloaded)
	case v.later:
		w.queueLocked(wt, v.pins)
		return
	case !v.ready:
		wt.looked, wt.coldUntilNS = true, 0
		if wt.expired {
			w.finishLocked(out, wt, wt.null(), nil)
		}
	case wt.takes:
		wt.aged = true
		w.readyLocked(wt)
	case wt.call.Kind == call.Wait:
		w.finishLocked(out, wt, resp.AppendValue(nil, resp.OK, int(wt.call.Proto)), nil)
	default:
		v.memory.passTo(wt.call)
		w.finishLocked(out, wt, v.reply, nil)
	}
	v.pins.release()
}

// queueLocked makes an idle waiter wait for its turn among the large reads of the node. Only jobs
// of the viewer's pool call it.
func (w *waits) queueLocked(wt *waiter, p *pins) {
	wt.state, wt.looked = waiterQueued, false
	queuedNS := w.watch.now()
	w.views.large.Add(1)
	w.cfg.LargeReads.pool.run(func() {
		defer w.views.large.Done()
		w.lookInTurn(wt, queuedNS, p)
	})
}

// lookInTurn looks at a queued waiter once there is room for its reply. It waits for other clients
// to take their replies, but only until roomPatience after the waiter was queued. Beyond that, the
// router closes the clients that hold the most. The replies to other nodes are always taken. If the
// rate of large replies allows none until ratePatience, the call is refused.
func (w *waits) lookInTurn(wt *waiter, queuedNS int64, p *pins) {
	l := w.cfg.LargeReads
	within := func(d time.Duration) bool { return w.watch.now() < queuedNS+int64(d) }
	for w.isQueued(wt) && (l.peers.Busy() || l.clients.Busy() && within(roomPatience) || l.early() && within(ratePatience)) {
		l.pause()
	}
	if !w.isQueued(wt) {
		p.release()
		return
	}
	v := verdict{err: call.ErrOverloaded}
	if !l.early() {
		w.views.view(func(r kv.Reader, nowMS int64) { v = w.lookByReading(w.views.coldView(r, p), nowMS, wt, false) })
		l.throttle.Add(len(v.reply))
	}
	v.pins = p
	var out finished
	w.mu.Lock()
	if wt.state == waiterQueued {
		wt.state = waiterIdle
	}
	w.judgeLocked(&out, wt, v)
	if wt.state == waiterIdle { // somebody took the entry; passes have left the waiter out meanwhile
		w.passAllLocked(wt.queues)
	}
	w.mu.Unlock()
	out.give()
}

func (w *waits) isQueued(wt *waiter) bool { return w.stateOf(wt) == waiterQueued }

func (w *waits) stateOf(wt *waiter) waiterState {
	w.mu.Lock()
	defer w.mu.Unlock()
	return wt.state
}
