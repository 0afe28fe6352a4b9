package shard

import (
	"sync/atomic"
	"time"

	"millrace/internal/protocol/call"
)

// counters count since the start of the process. They only rise.
type counters struct {
	proposals     atomic.Uint64 // records handed to Raft
	proposedBytes atomic.Uint64
	applied       atomic.Uint64 // log items applied
	calls         atomic.Uint64 // calls applied
	reads         atomic.Uint64
	polls         atomic.Uint64 // polls of the voters for a read index
	overloaded    atomic.Uint64 // calls refused because a queue was full
	restarts      atomic.Uint64 // Raft instances replaced
	snapshots     atomic.Uint64 // markers put
	snapshotLoops atomic.Uint64 // alarms: snapshots installed in a row, with no record after them
}

// measure reports the stages of a proposal that was applied from startNS until now: to the metrics, and to the traces of its calls.
func (sh *shared) measure(p *proposal, startNS int64) {
	if sh.cfg.Metrics == nil || len(p.calls) == 0 {
		return
	}
	stages := call.Stages{Queue: p.calls[0].waited(p.sentNS), Commit: time.Duration(startNS - p.sentNS), Apply: time.Duration(sh.watch.now() - startNS)}
	sh.cfg.Metrics.Committed(len(p.calls), p.bytes, stages)
	for i := range p.calls {
		if q := &p.calls[i]; q.call.Trace != nil {
			stages.Queue = q.waited(p.sentNS)
			q.call.Trace.Stages = stages
		}
	}
}

// waited returns how long q was in the queue at nowNS. It is zero for a blocked call, which has no deadline.
func (q *queued) waited(nowNS int64) time.Duration {
	if q.waiter != nil {
		return 0
	}
	return time.Duration(nowNS-q.deadlineNS) + time.Duration(q.call.TimeoutMS)*time.Millisecond
}
