package dispatch

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"millrace/internal/protocol/call"
)

// A write with a request ID (see call.RequestID) does not end when its attempt ends in doubt. For its lane the
// attempt stays in flight, while an inquiry asks the leader. The verdict becomes the attempt's answer:
//
//	Applied        the reply
//	NeverApplied   a refusal, so the write is sent again unless a later one was accepted
//	Forgotten      call.ErrInDoubt, as when no leader gives a verdict within the retry timeout

// idSource issues the request IDs of a Dispatcher.
type idSource struct {
	sender  uint64
	epochNS int64 // the Unix time at which Config.Now was zero
	last    atomic.Uint64
}

func newIDSource(nowNS int64) *idSource {
	return &idSource{sender: rand.Uint64(), epochNS: time.Now().UnixNano() - nowNS}
}

// issue returns a request ID whose serial is above all earlier ones.
func (b *idSource) issue(term uint64, nowNS int64) *call.RequestID {
	for {
		last := b.last.Load()
		if serial := max(last+1, uint64(b.epochNS+nowNS)); b.last.CompareAndSwap(last, serial) {
			return &call.RequestID{Term: term, Sender: b.sender, Serial: serial}
		}
	}
}

// inquiry is the job that asks for the outcome of an attempt, and its Owner.
type inquiry struct {
	Job
	about *attempt
	doubt error // with which the attempt has ended
}

// asksFor returns the request ID of an inquiry, and nil for another job.
func (j *Job) asksFor() *call.RequestID {
	if q, ok := j.Owner.(*inquiry); ok {
		return q.about.call.RequestID
	}
	return nil
}

// inquires starts an inquiry if a is a write with a request ID that has ended in doubt, and reports whether it did.
func (p *Pipeline) inquires(a *attempt, err error) bool {
	if a.call.RequestID == nil || a.call.Kind != call.Write || !errors.Is(err, call.ErrInDoubt) || a.jobs[0].cur != a || p.closed {
		return false
	}
	q := &inquiry{about: a, doubt: err}
	q.Job = Job{Owner: q, Shard: a.call.Shard, Kind: call.Read, Cmds: [][][]byte{{[]byte("ping")}}, Proto: 2}
	p.newSoloLane(&q.Job, Limits{Deadline: Forever}).flagAndWake()
	return true
}

// Paused implements Owner.
func (q *inquiry) Paused() bool { return false }

// Complete implements Owner.
func (q *inquiry) Complete(res call.Result) {
	j := q.about.jobs[0]
	if j.cur != q.about { // it was abandoned
		return
	}
	answer := call.Result{Err: q.doubt}
	if res.Err == nil && len(res.Reply) > 0 {
		switch call.Verdict(res.Reply[0]) {
		case call.Applied:
			answer = call.Result{Reply: res.Reply[1:]}
		case call.NeverApplied:
			answer.Err = errNoLeader
		}
	}
	j.lane.extend() // the jobs of the lane have waited for the verdict
	j.lane.answered(j, answer)
}
