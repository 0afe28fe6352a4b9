package dispatch

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/protocol/call"
)

// A job may wait long in a healthy cluster: behind thousands of its own pipeline, behind those of others, or behind one
// script that runs for seconds. So its timeouts count from the last sign of progress. There are two:
//
//   - The leader has answered another job of the lane.
//   - A probe has found the leader working, or further on in its log than the probe before.
//
// A leader without a majority, or with a disk that hangs, gives neither.
//
// A deadline, such as the end of a BLOCK time, needs more than progress, because a shard behind a slow link makes progress too. It moves only
// while the leader says that it is working (call.Probe.Working), so that the work of others is what keeps the job waiting.

const (
	// probeInterval is the time between two probes of a leader. The probes to one node share a message.
	probeInterval = 500 * time.Millisecond
	// probeTimeout bounds the wait for the answer, so that a silent node does not hide the progress of the next leader.
	probeTimeout = 2 * time.Second
	// never is a time long before all others.
	never = math.MinInt64 / 2
)

// A monitor probes the leader of one shard, from the first call to that shard until it is split.
type monitor struct {
	shard    uint32
	progress sightings
	work     sightings // the probes that found the leader working
}

// sightings remembers when a shard was last seen in some state.
type sightings struct{ latest atomic.Pointer[sighting] }

type sighting struct {
	term   uint64
	at     int64
	before int64 // the last sighting in an earlier term
}

func (s *sightings) note(term uint64, now int64) {
	s.latest.Store(&sighting{term: term, at: now, before: s.last(term - 1)})
}

// last returns the time of the last sighting up to a term.
func (s *sightings) last(term uint64) int64 {
	switch l := s.latest.Load(); {
	case l == nil:
		return never
	case l.term > term:
		return l.before
	default:
		return l.at
	}
}

// monitorOf returns the monitor of a shard, and starts it if there is none. It returns nil if there are no probes.
func (d *Dispatcher) monitorOf(shard uint32) *monitor {
	if d.cfg.Probe == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.monitors[shard]
	if m == nil && !d.closed {
		m = &monitor{shard: shard}
		d.monitors[shard] = m
		d.running.Go(func() { m.run(d) })
	}
	return m
}

// Idle returns for how long the probes have found no progress of a shard. The first call starts them.
func (d *Dispatcher) Idle(shard uint32) time.Duration {
	return time.Duration(d.cfg.Now() - d.monitorOf(shard).lastProgress(math.MaxUint64))
}

func (m *monitor) run(d *Dispatcher) {
	var before call.Probe
	for tick.Sleep(d.ctx, tick.Until(probeInterval)) && !d.cfg.WasSplit(m.shard) {
		node, term := d.Leader(m.shard)
		if term == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(d.ctx, probeTimeout)
		p, err := d.cfg.Probe(ctx, node, m.shard)
		cancel()
		if err != nil || p.Leader != node || p.Term != term {
			continue
		}
		now := d.cfg.Now()
		if p.Working {
			m.work.note(term, now)
		}
		if p.Working || p.Term == before.Term && p.Applied > before.Applied {
			m.progress.note(term, now)
		}
		before = p
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.monitors, m.shard)
}

// lastProgress returns the time of the last progress up to a term. m may be nil.
func (m *monitor) lastProgress(term uint64) int64 {
	if m == nil {
		return never
	}
	return m.progress.last(term)
}

// progressFor returns the time of the last progress that brings the queued job j nearer to its turn.
func (l *lane) progressFor(j *Job) int64 {
	if !j.waitsForOthers() {
		return l.answerAt
	}
	return max(l.answerAt, l.monitor.lastProgress(math.MaxUint64))
}

// waitsForOthers reports whether the work of others brings a queued job nearer to its turn. It does not help
// a job that lacks disk space or cold entries, a read that lacks memory or a place to wait, or an inquiry.
func (j *Job) waitsForOthers() bool {
	lacks := errors.Is(j.err, call.ErrNoSpace) || errors.Is(j.err, call.ErrCold) || j.Kind != call.Write && Busy(j.err)
	return !lacks && j.asksFor() == nil
}

// Postponed returns the deadline of a job that was given to [Pipeline.Start], or the time grace after its leader
// was last seen working if that is later. With a grace of zero, only a tracked attempt postpones it; see recall.go.
func (j *Job) Postponed(deadline int64, grace time.Duration) int64 {
	isTracked := j.cur != nil && j.cur.tracked != nil
	isRecalled := j.lane != nil && j.lane.recalled
	if isTracked || isRecalled {
		deadline = max(deadline, j.lane.limits.RecallUntil)
	}
	if isRecalled && j.cur != nil {
		deadline = max(deadline, j.sentAt+int64(AnswerTime))
	}
	for q := range j.openQuestions {
		deadline = q.Postponed(deadline, grace)
	}
	switch l := j.lane; {
	case grace == 0 || l == nil || l.monitor == nil:
		return deadline
	case j.cur != nil:
		return max(deadline, l.monitor.work.last(l.term)+int64(grace))
	case j.waitsForOthers():
		return max(deadline, l.monitor.work.last(math.MaxUint64)+int64(grace))
	}
	return deadline
}

// HeldUpAt returns when a leader of the shard of j was last seen working since j was given to [Pipeline.Start], or a time long before all others.
// If j has outlasted its deadline, the work counts as having gone on until the next probe.
func (j *Job) HeldUpAt() int64 {
	l := j.lane
	if l == nil || l.monitor == nil {
		return never
	}
	seenAt, now := l.monitor.work.last(math.MaxUint64), l.p.d.cfg.Now()
	switch {
	case seenAt < l.startedAt:
		return never
	case now > l.limits.Deadline:
		return min(now, seenAt+int64(probeInterval))
	}
	return seenAt
}
