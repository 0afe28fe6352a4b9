package dispatch

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"millrace/call"
	"millrace/internal/base/tick"
)

// A job may wait long in a healthy cluster: behind thousands of its own pipeline, behind those of others, or behind one
// script that runs for seconds. So its timeouts count from the last sign of progress. There are two:
//
//   - The leader has answered another job of the lane.
//   - A probe has found the leader running a record, or further on in its log than the probe before.
//
// A leader without a majority, or with a disk that hangs, gives neither.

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
	shard uint32
	seen  atomic.Pointer[sighting] // nil until there was progress
}

// A sighting is the last progress of a shard.
type sighting struct {
	term   uint64
	at     int64
	before int64 // the last progress in an earlier term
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
	return time.Duration(d.cfg.Now() - d.monitorOf(shard).last(math.MaxUint64))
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
		if p.Working || p.Term == before.Term && p.Applied > before.Applied {
			m.seen.Store(&sighting{term: term, at: d.cfg.Now(), before: m.last(term - 1)})
		}
		before = p
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.monitors, m.shard)
}

// last returns the time of the last progress up to a term. m may be nil.
func (m *monitor) last(term uint64) int64 {
	if m == nil {
		return never
	}
	switch s := m.seen.Load(); {
	case s == nil:
		return never
	case s.term > term:
		return s.before
	default:
		return s.at
	}
}

// progressFor returns the time of the last progress that brings the queued job j nearer to its turn. The work of
// others does not help a job that lacks disk space or cold entries, a read that lacks memory or a place to wait, or an inquiry.
func (l *lane) progressFor(j *Job) int64 {
	lacks := errors.Is(j.err, call.ErrNoSpace) || errors.Is(j.err, call.ErrCold) || j.Kind != call.Write && Busy(j.err)
	if lacks || j.asksFor != nil {
		return l.answerAt
	}
	return max(l.answerAt, l.monitor.last(math.MaxUint64))
}
