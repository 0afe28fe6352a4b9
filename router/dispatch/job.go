package dispatch

import (
	"millrace/internal/base/replybuf"
	"millrace/internal/base/timing"
	"millrace/internal/protocol/call"
)

// Owner is the caller's side of a job. Its methods are called with the mutex of the Pipeline
// held, from any goroutine, and must not block. An Owner that is also a timing.Recorder hears how long
// its job has run, without that mutex.
type Owner interface {
	// Complete takes the result of the job, at most once. Only a closed Pipeline leaves
	// a job without a result.
	Complete(res call.Result)
	// Paused reports whether the job has to wait, because there is no room for its reply.
	// The caller calls [Pipeline.Resume] when that may have changed.
	Paused() bool
}

// A Job is one call on its way to a result, over any number of attempts. The caller sets the
// exported fields, and gives the job to one Pipeline, once. A Job may be a field of a larger
// struct, so that it needs no allocation of its own.
type Job struct {
	Owner Owner
	Cmds  [][][]byte  // see call.Call, also for Kind, Multi and Proto
	Trace *call.Trace // copied into each attempt; may be nil
	Shard uint32
	Kind  call.Kind // any but ReadStale
	Multi bool
	Proto uint8
	// Stale sends a read to the replica of this node. If that one refuses, or may be behind an earlier
	// answer to the pipeline, the read goes to the leader.
	Stale bool
	// SizeBytes is the memory of the job, which bounds how many reads share a call.
	SizeBytes int32

	// The rest is guarded by the mutex of the Pipeline.
	tries      int32
	lane       *lane
	seq        uint64   // its place among all jobs of the pipeline
	retryUntil int64    // when its retry timeout ends
	sentAt     int64    // of the last attempt
	err        error    // the last refusal
	cur        *attempt // in flight; nil: none
	first      attempt
}

func (j *Job) blocks() bool { return j.Kind == call.Block || j.Kind == call.Wait }

// StalledSince returns since when the attempt of the job that is in flight has waited without progress of its
// leader. It returns Forever if none is in flight.
func (j *Job) StalledSince() int64 {
	if j.cur == nil {
		return Forever
	}
	return max(j.sentAt, j.LastProgress())
}

// LastProgress returns when the leader to which the job, or a question about it, was last sent was last seen to work.
// It is far in the past if that is unknown.
func (j *Job) LastProgress() int64 {
	l := j.lane
	if l == nil {
		return never
	}
	if j.cur == nil {
		return l.progressFor(j)
	}
	last := max(l.answerAt, l.monitor.lastProgress(l.term))
	for q := range j.openQuestions {
		last = max(last, q.LastProgress())
	}
	return last
}

// MayHaveRun reports whether a leader may have run a job that was given to [Pipeline.Start]:
// it was served, an attempt is in flight, or an earlier one ended in doubt. This matters for a
// blocking job, because its error is only that of its last attempt.
func (j *Job) MayHaveRun() bool { return j.cur != nil || j.lane.doubt || j.lane.accepted >= j.seq }

// attempt is one submission of a job, or of several reads that share a call. A job that is sent
// again gets a new one, because a call that was submitted is never changed.
type attempt struct {
	call call.Call
	jobs []*Job  // one for each command, but only one for a transaction
	one  [1]*Job // the array under jobs for a single job

	tracked *tracking // nil unless its outcome can be recalled
}

// Ran implements timing.Recorder.
func (a *attempt) Ran(i int, micros uint32) {
	if i >= len(a.jobs) {
		return
	}
	if r, ok := a.jobs[i].Owner.(timing.Recorder); ok {
		r.Ran(0, micros)
	}
}

// done takes the answer from any goroutine. Unless buf is nil, the replies are in it, and done ends the attempt's hold.
func (a *attempt) done(p *Pipeline, res call.Result, buf *replybuf.Buffer) {
	if buf != nil {
		defer buf.Release()
	}
	p.d.learn(a.call.Shard, res.Err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if mayChange(a.call.Kind) {
		p.endChange()
	}
	if p.recalls(a, res.Err) || p.inquires(a, res.Err) {
		return
	}
	for i, j := range a.jobs {
		if j.cur != a { // it was abandoned
			continue
		}
		own := call.Result{Err: res.Err}
		if res.Err == nil {
			var ok bool
			if own.Reply, ok = res.ReplyTo(i); !ok {
				own.Err = errDeferred
			}
		}
		j.lane.answered(j, own)
		if buf != nil && own.Err == nil {
			holdFor(j, buf)
		}
	}
}
