package shard

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/stall"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// logTimePerByte is about what a byte of a call costs in the log and on the links. A large transaction costs that even if it fails at once.
const logTimePerByte = 10 * time.Nanosecond

// stalls keeps the leader's stall.Table. The proposer asks it how calls run, and the applier tells it how they have ended.
// Both cost one atomic load while no call is refused.
type stalls struct {
	machine Budgeter
	watch   stopwatch
	level   func() uint8

	inUse atomic.Bool // whether the table has entries
	mu    sync.Mutex
	table stall.Table // guarded by mu
}

// A repeat is a call that gets the refusal of an earlier one, without running.
type repeat struct {
	call  *call.Call
	reply resp.Value
}

func (r repeat) refuse() { r.call.Done(call.Result{Reply: resp.Encode(r.reply, int(r.call.Proto))}) }

func (s *stalls) now() time.Duration { return time.Duration(s.watch.now()) }

// screen puts calls of prop on trial, and takes those out that do not run. prop may be nil. A call that returns to the queue
// is screened again, and a refusal with the whole budget ends its record. So a pause also holds for the calls behind that one.
func (s *stalls) screen(prop *proposal) (repeats []repeat) {
	if prop == nil || !s.inUse.Load() {
		return nil
	}
	hasTrials := s.level() >= level.TrialBudgets // without them, a pause would also hold up the repetitions that are cheap
	s.mu.Lock()
	defer s.mu.Unlock()
	now, kept := s.now(), prop.calls[:0]
	for _, q := range prop.calls {
		verdict := stall.Full
		c := s.machine.Identify(q.call.Cmds)
		if hasTrials && c.Kind == stall.Long && q.waiter == nil {
			verdict = s.table.Admit(&c, now)
		}
		if verdict == stall.Refuse {
			s.table.Refused(&c, verdict, "", 0, now)
			repeats = append(repeats, repeat{q.call, repeatedRefusal(s.table.Pause(&c, now))})
			prop.bytes -= q.size
			continue
		}
		q.trial = verdict == stall.Trial
		kept = append(kept, q)
	}
	prop.calls = kept
	s.table.Expire(now)
	s.inUse.Store(!s.table.Empty())
	return repeats
}

// ran notes how the call that was just applied has ended, and returns its reply. If it has failed its trial, that is the refusal
// from before its pause, because only that one names the limit.
func (s *stalls) ran(q *queued, reply resp.Value, took time.Duration) resp.Value {
	overspent := reply.IsErr() && s.machine.Overspent()
	if !overspent && !s.inUse.Load() {
		return reply
	}
	c := s.machine.Identify(q.call.Cmds)
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	took += time.Duration(q.size) * logTimePerByte
	switch {
	case c.Kind == stall.SetsBudget:
		s.table.EndPauses()
	case c.Kind == stall.Short:
	case !overspent:
		s.table.Passed(&c)
	case q.trial:
		s.table.Refused(&c, stall.Trial, "", took, now)
		if refusal, left := s.table.Pause(&c, now); left > 0 {
			reply = repeatedRefusal(refusal, left)
		}
	default:
		s.table.Refused(&c, stall.Full, string(reply.Str), took, now)
	}
	s.inUse.Store(!s.table.Empty())
	return reply
}

func repeatedRefusal(refusal string, pause time.Duration) resp.Value {
	return resp.Err(fmt.Sprintf("%s (Repeated: the call gets its whole budget again in %d s.)", refusal, (pause+time.Second-1)/time.Second))
}

// forget empties the table for a new term, because other leaders have run the calls meanwhile.
func (s *stalls) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.table = stall.Table{}
	s.inUse.Store(false)
}

func (s *stalls) reports() []stall.Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.table.Reports(s.now())
}
