package shard

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/shard/internal/format"
)

// accept queues a write, or returns why it is refused. wt is as in queueLocked.
func (p *proposer) accept(c *call.Call, wt *waiter) error {
	now := p.watch.now()
	p.mu.Lock()
	err := p.queueLocked(c, wt, now)
	wake := err == nil && p.wakesLocked(now)
	p.mu.Unlock()
	if wake {
		p.wake.Send()
	}
	return err
}

// acceptAll queues writes before a record can take one of them, so that they share a record as
// far as there is room. last is the waiter of a blocked call that follows them, or nil. acceptAll
// answers the calls that are refused.
func (p *proposer) acceptAll(calls []*call.Call, last *waiter) {
	now := p.watch.now()
	var refused []error // by call; nil while none is refused
	p.mu.Lock()
	for i, c := range calls {
		if err := p.queueLocked(c, nil, now); err != nil {
			if refused == nil {
				refused = make([]error, len(calls))
			}
			refused[i] = err
		}
	}
	var lastErr error
	switch {
	case last == nil:
	case refused != nil: // it must not overtake a refused call of its lane
		lastErr = refused[slices.IndexFunc(refused, func(err error) bool { return err != nil })]
	default:
		lastErr = p.queueLocked(last.call, last, now)
	}
	wake := p.wakesLocked(now)
	p.mu.Unlock()
	if wake {
		p.wake.Send()
	}
	if lastErr != nil {
		last.call.Done(call.Result{Err: lastErr})
	}
	for i, err := range refused {
		if err != nil {
			calls[i].Done(call.Result{Err: err})
		}
	}
}

// queueLocked queues a write, or returns why it is refused. wt is the waiter of a blocked call that
// takes entries, which is also registered. For other calls it is nil.
func (p *proposer) queueLocked(c *call.Call, wt *waiter, now int64) error {
	size := format.CallSize(c)
	switch {
	case size < 0:
		return errEmptyCall
	case size > p.cfg.maxCallBytes() && !isLoad(c):
		return call.ErrTooLarge
	case p.stopped != nil:
		return p.stopped
	case c.Term == 0 || c.Term != p.term:
		return p.hint()
	case isLoad(c): // parallelLoads bounds them, and they could not change their lane after a refusal
	case p.refused.has(c.Lane, now), wt == nil && !p.queue.admits(size, &p.cfg.Limits): // Limits.Waiters bounds blocked calls
		if p.cfg.Level() >= level.LanesStayRefused { // an older sender would repeat the call in the same lane
			p.refused.add(c.Lane, now)
		}
		p.counters.overloaded.Add(1)
		return call.ErrOverloaded
	case wt != nil:
		if err := p.waits.register(wt, now); err != nil {
			return err
		}
	}
	p.queue.push(queued{call: c, waiter: wt, size: size, large: isLarge(size, &p.cfg.Limits), deadlineNS: now + int64(timeoutOf(c))})
	p.fresh++
	return nil
}

// wakesLocked reports whether the goroutine is to be woken for the calls that were queued since
// the last time. The first call that waits starts the search for calls that waited too long.
// After that the goroutine has something to do only when a record may go.
func (p *proposer) wakesLocked(now int64) bool {
	wake := p.idle && p.fresh > 0 && (p.queue.len() == p.fresh || p.roomLocked() && p.holdLocked(now) <= 0)
	p.fresh = 0
	if wake {
		p.idle = false
	}
	return wake
}
