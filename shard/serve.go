package shard

import (
	"cmp"
	"math"
	"slices"

	"millrace/internal/base/mutant"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/shard/internal/format"
)

// Blocked calls that take entries, such as XREADGROUP, are served at the end of a record. Say alice and
// bob wait on the stream s, and a record is made of the calls in the queue:
//
//	queue    XACK s …   XREADGROUP s carol   XADD s …   XADD s …
//	record   XACK s …   XADD s …   XADD s …  ║  XREADGROUP s alice   XREADGROUP s bob   XREADGROUP s carol
//
// The commands behind the line are the servings of the record, in the order in which their calls
// arrived. The record has two XADDs, so it serves the first two calls that wait. Carol has just
// arrived. Her command runs behind theirs and finds nothing, so from then on she waits too.
//
// Nothing is added between two servings of a record. So if a call finds nothing, then the later ones
// find nothing either, and no call overtakes another. No other record is under way meanwhile,
// so it is known who waits, and how many entries there are.
//
// A record can add entries for which no call was served, for example if it adds more of them than
// expected. So after each record the machine says how many entries are left for the calls that wait on
// the touched keys. The next record serves them.
//
// A command may also find nothing although entries are left, because its work is bounded: for example, it has
// passed over 10,000 entries that a filter keeps from it. So the machine is asked as well after each command
// that has found nothing, and the call is served again, one record after another, until no entry is left.
//
// Pops are takers too. But their elements often come from commands whose pushes the leader cannot foresee, such as
// scripts, and a newcomer behind such a command would overtake the calls that wait. So a pop is served at the start of the
// record, where the stock is known, unless it has waited and the record has a push for it, or nobody else waits on its
// keys. Say alice waits on the list l:
//
//	queue    EVAL …   BLPOP l carol   RPUSH l …
//	record   BLPOP l carol  ║  EVAL …   RPUSH l …  ║  BLPOP l alice

const (
	// maxServings bounds the servings of a record. The next record has the others.
	maxServings = 1024
	// maxAged is how many calls a pass over a queue has served because time has made them ready. There may
	// be just one entry for them all. If one of them finds something, another pass follows at once.
	maxAged = 16
)

// serveSoon has the next record serve waiting calls, even if no call is in the queue.
func (p *proposer) serveSoon() {
	p.mu.Lock()
	p.serve = true
	p.idle = false
	p.mu.Unlock()
	p.wake.Send()
}

// recordLocked returns the next record with calls, or nil if there is nothing to propose.
// The caller refuses the repeats once it has released the mutex.
func (p *proposer) recordLocked() (prop *proposal, repeats []repeat) {
	for {
		prop = p.queue.take(&p.cfg.Limits, p.window.size)
		repeats = append(repeats, p.stalls.screen(prop)...)
		if prop = p.boardLocked(prop); prop != nil || p.queue.len() == 0 {
			return prop, repeats
		}
		// All calls at the head of the queue were canceled or refused.
	}
}

// boardLocked moves the blocked calls of prop to its end, before them those that waited and may
// find something now. prop is nil if no call was in the queue. The result is nil if there
// is nothing to propose.
func (p *proposer) boardLocked(prop *proposal) *proposal {
	serve := p.serve
	p.serve = false
	if prop == nil {
		if !serve {
			return nil
		}
		prop = new(proposal)
	}
	newcomers, calls := prop.split()
	// A newcomer may have been canceled in the queue. So there can be one although nobody waits.
	if len(newcomers) > 0 || p.waits.takers.Load() > 0 {
		early, servings, left := p.waits.board(calls, newcomers)
		p.queue.pushFront(left)
		prop.calls = append(slices.Insert(calls, 0, early...), servings...)
		prop.bytes = format.RecordHeaderLen + sizeOf(prop.calls)
	}
	if len(prop.calls) == 0 {
		return nil
	}
	return prop
}

// split returns the blocked calls of p, and the others.
func (p *proposal) split() (blocked, others []queued) {
	if !slices.ContainsFunc(p.calls, func(q queued) bool { return q.waiter != nil }) {
		return nil, p.calls
	}
	return split(p.calls, func(q *queued) bool { return q.waiter != nil })
}

// board returns the servings of a record with the given calls: those of waiting calls that may find
// something, and those of newcomers that were not canceled. Like the calls, the servings take at most
// RecordBytes, or there is just one. The later ones are left for the next record: waiting calls stay in
// w.ready, and newcomers are returned. The early servings come before the calls.
func (w *waits) board(calls, newcomers []queued) (early, servings, left []queued) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, q := range w.stocked {
		if q.pops {
			w.serveLocked(q)
		}
	}
	known := len(w.ready)
	for i := range calls {
		for _, argv := range calls[i].call.Cmds {
			if key := w.cfg.Machine.Adds(argv); key != nil {
				w.expectLocked(key)
			}
		}
	}
	for _, q := range w.stocked {
		w.serveLocked(q)
		w.recountLocked(q)
	}
	clear(w.stocked)
	w.stocked = w.stocked[:0]
	for i, wt := range w.ready {
		wt.late = i >= known
	}

	list := w.ready
	for i := range newcomers {
		list = append(list, newcomers[i].waiter)
	}
	list = slices.DeleteFunc(list, func(wt *waiter) bool { return wt.state == waiterDone })
	slices.SortFunc(list, func(a, b *waiter) int { return cmp.Compare(a.number, b.number) })
	size, served := 0, 0
	for _, wt := range list {
		n := format.CallSize(wt.call)
		if size += n; served == maxServings || served > 0 && size > w.cfg.Limits.RecordBytes {
			break
		}
		q := queued{call: wt.call, waiter: wt, size: n, deadlineNS: math.MaxInt64}
		if wt.pop != nil && !wt.late && (wt.looked || !wt.alone()) {
			early = append(early, q)
		} else {
			servings = append(servings, q)
		}
		wt.state, wt.ready, wt.late = waiterProposed, false, false
		served++
	}
	w.ready = nil
	for _, wt := range list[served:] {
		if wt.ready {
			w.ready = append(w.ready, wt)
		}
	}
	left, _ = split(newcomers, func(q *queued) bool { return q.waiter.state == waiterNew })
	return early, servings, left
}

// expectLocked notes that the record about to be proposed adds an entry to key.
func (w *waits) expectLocked(key []byte) {
	if k := w.registry.keys[string(key)]; k != nil {
		for _, q := range k.groups {
			w.stockLocked(q, 1)
		}
	}
}

// stockLocked notes that n more entries wait for the calls of q.
func (w *waits) stockLocked(q *keyQueue, n int) {
	if q.stock == 0 && n > 0 {
		w.stocked = append(w.stocked, q)
	}
	q.stock += n
}

// serveLocked has the next record serve the first waiters of q, as many as its stock is enough for.
func (w *waits) serveLocked(q *keyQueue) {
	for e := q.waiters.Front(); e != nil && q.stock > 0; e = e.Next() {
		wt := e.Value.(*waiter)
		if wt.state == waiterIdle && !wt.aside && !(q.pops && wt.ready) { // a ready pop is counted against another element
			w.readyLocked(wt)
			q.stock -= min(wt.most, q.stock)
		}
	}
	q.stock = 0
}

// readyLocked has the next record serve an idle waiter.
func (w *waits) readyLocked(wt *waiter) {
	if !wt.ready {
		wt.ready = true
		w.ready = append(w.ready, wt)
	}
}

// ran takes the result of a waiter's command. A waiter that has found nothing stays in its
// place, unless there is a reason to answer it now.
func (w *waits) ran(wt *waiter, v resp.Value, memory replyMemory, err error) {
	var out finished
	w.mu.Lock()
	switch {
	case wt.state == waiterDone: // it was canceled before its command was proposed
	case err != nil:
		w.finishLocked(&out, wt, nil, err)
	case !v.IsNull() && !wt.ignores(v):
		memory.passTo(wt.call)
		w.finishLocked(&out, wt, resp.Encode(v, int(wt.call.Proto)), nil)
		if wt.aged { // there may be more for others: the pass has ended at maxAged
			w.passAllLocked(wt.queues)
		}
		for _, q := range wt.queues {
			w.retakeLocked(q)
		}
	case wt.canceled:
		w.finishLocked(&out, wt, nil, call.ErrCanceled)
	case wt.expired:
		w.finishLocked(&out, wt, wt.null(), nil)
	case w.stopped != nil:
		w.finishLocked(&out, wt, nil, w.stopped)
	case wt.call.Term != w.term:
		w.finishLocked(&out, wt, nil, w.hint())
	default:
		w.restLocked(wt)
	}
	w.mu.Unlock()
	out.give()
}

// restLocked lets a waiter wait whose command has found nothing, and sees to it that it is looked at once more.
func (w *waits) restLocked(wt *waiter) {
	aged := wt.aged
	wt.state, wt.looked, wt.waited, wt.aged, wt.coldUntilNS = waiterIdle, true, true, false, 0
	for _, q := range wt.queues {
		w.recountLocked(q)
	}
	if wt.pop == nil && !wt.aside {
		w.unfed = append(w.unfed, wt)
	}
	if aged {
		w.passAllLocked(wt.queues)
	}
}

// recountLocked has the entries for q counted when the record under way is applied.
func (w *waits) recountLocked(q *keyQueue) {
	if !q.recount {
		q.recount = true
		w.served = append(w.served, q)
	}
}

// unboard notes that the commands of waiters were proposed, but not run. They are to be proposed again,
// except those of canceled calls, which the caller answers.
func (w *waits) unboard(list []queued) (canceled finished) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range list {
		wt := list[i].waiter
		switch {
		case wt == nil || wt.state != waiterProposed:
		case wt.canceled:
			w.finishLocked(&canceled, wt, nil, call.ErrCanceled)
		default:
			wt.state, wt.looked = waiterNew, false
		}
	}
	return canceled
}

// applied hears which keys the records just applied have touched; all says that every key was. The
// applier calls it after each batch, when the calls are answered. applied reports whether waiting calls
// are to be served by the next record.
func (w *waits) applied(keys [][]byte, all bool) (serve bool) {
	if w.count.Load() == 0 {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, q := range w.served {
		q.recount = false
		w.countLocked(q)
	}
	clear(w.served)
	w.served = w.served[:0]
	w.setAsideLocked()
	if all {
		for _, k := range w.registry.keys {
			w.touchedLocked(k)
		}
	}
	for _, name := range keys {
		if k := w.registry.keys[string(name)]; k != nil {
			w.touchedLocked(k)
		}
	}
	return len(w.stocked) > 0 || len(w.ready) > 0
}

// touchedLocked sees to the waiters of a key that a record has touched.
func (w *waits) touchedLocked(k *waitedKey) {
	if k.readers != nil {
		w.passLocked(k.readers)
	}
	for _, q := range k.groups {
		w.countLocked(q)
		w.retakeLocked(q)
		if q.aging > 0 {
			w.passLocked(q)
		}
	}
}

// countLocked asks how many entries wait for the calls of q.
func (w *waits) countLocked(q *keyQueue) {
	if q.stock == 0 && q.waiters.Len() > q.aside && !mutant.LeftForgotten {
		w.stockLocked(q, w.views.stock(q.key, q.group))
	}
}
