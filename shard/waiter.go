package shard

import (
	"container/list"
	"slices"

	"millrace/internal/protocol/call"
	"millrace/resp"
)

// waiterState is where a waiter stands. Only waits changes it, under its mutex.
//
//	a call that takes entries:   new ──► proposed ──found something──► done
//	                                       │  ▲
//	                          found nothing▼  │there may be something
//	                                       idle
//
//	a call that only reads:      new ──read index──► idle ──found something──► done
//
// If there is no room for the reply of a reading waiter, it is queued before it is done.
//
// Every waiter is also done when it was canceled, its time is over or its term has ended,
// unless it is proposed.
type waiterState uint8

const (
	waiterNew      waiterState = iota // in the proposer's queue, or its read index has not been reached
	waiterIdle                        // waits for something to be added
	waiterProposed                    // its command is in a record that was not applied yet
	waiterQueued                      // it was ready, and its reply waits for its turn among the large reads
	waiterCold                        // it waits for cold blocks; see cold_wait.go
	waiterDone                        // answered
)

// waiter is one blocked call: a Block or Wait call that has not been answered.
type waiter struct {
	waits   *waits
	call    *call.Call
	blocked Blocked // its command
	number  uint64  // counts the waiters in order of arrival
	takes   bool    // whether it takes entries, so that its command has to be proposed
	group   string  // takes them for this group
	most    int     // entries of one key that it takes at most
	pop     Popper  // nil unless the command pops
	queues  []*keyQueue
	places  []*list.Element // places[i] is its place in queues[i]

	state      waiterState
	looked     bool  // its command or a look has found nothing; reset while it waits for cold blocks, for its turn, or to be proposed again
	waited     bool  // its command has once found nothing; unlike looked, this is never reset
	ready      bool  // it is in waits.ready
	late       bool  // it is a pop that was made ready for a push of the record that is being made
	aged       bool  // a look has found that time made it ready
	aside      bool  // the stock does not count for it; see serve_aside.go
	expired    bool  // its time is over, and it is answered as soon as it may be
	canceled   bool  // likewise, for a call that was canceled
	deadlineNS int64 // on the stopwatch; used only when it is in the timer heap
	timer      int   // place in the timer heap; -1 when not there

	coldUntilNS int64 // until when it may wait for cold blocks; zero if it has missed none since it last found nothing
	// retake is not nil while it waits for blocks although other entries would do. It is closed when that wait ends.
	retake  chan struct{}
	touched bool // a pass has left it out while it waited for them
}

// reads reports whether a read serves the waiter, and its reply has what was found.
func (wt *waiter) reads() bool { return wt.call.Kind == call.Block && !wt.takes }

// alone reports whether no other waiter is in its queues.
func (wt *waiter) alone() bool {
	return !slices.ContainsFunc(wt.queues, func(q *keyQueue) bool { return q.waiters.Len() > 1 })
}

// ignores reports whether the waiter has found nothing although v is not null.
func (wt *waiter) ignores(v resp.Value) bool { return wt.pop != nil && wt.waited && wt.pop.Ignores(v) }

// null returns the reply for a waiter that has found nothing in its time.
func (wt *waiter) null() []byte {
	return resp.AppendValue(nil, resp.NullArray(), int(wt.call.Proto))
}

// ran takes the result of the waiter's command from the applier, or a refusal from the proposer.
func (wt *waiter) ran(v resp.Value, memory replyMemory, err error) {
	wt.waits.ran(wt, v, memory, err)
}
