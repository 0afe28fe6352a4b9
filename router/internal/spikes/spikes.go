package spikes

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// Log keeps the commands of this node that took latency-monitor-threshold or longer:
// one series for commands with the flag Fast, one for the others.
type Log struct {
	mu     sync.Mutex
	series map[string]*eventSeries // guarded by mu; of a few names
}

// eventSeries is the history of one event.
type eventSeries struct {
	samples []Sample // oldest first, at most one for each second
	maxMS   int64
}

// A Sample is the longest event of one second, which is counted from the Unix epoch.
type Sample struct{ Unix, MS int64 }

// MaxSamples bounds a series. The oldest sample goes first. It is Redis's bound.
const MaxSamples = 160

// The names of events.
const (
	Command     = "command"
	FastCommand = "fast-command"
)

// Add notes an event that took ms. Of the events in one second, the longest stays.
func (e *Log) Add(name string, now time.Time, ms int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.series == nil {
		e.series = make(map[string]*eventSeries)
	}
	s := e.series[name]
	if s == nil {
		s = new(eventSeries)
		e.series[name] = s
	}
	s.maxMS = max(s.maxMS, ms)
	if n := len(s.samples); n > 0 && s.samples[n-1].Unix == now.Unix() {
		s.samples[n-1].MS = max(s.samples[n-1].MS, ms)
		return
	}
	if len(s.samples) == MaxSamples {
		s.samples = append(s.samples[:0], s.samples[1:]...)
	}
	s.samples = append(s.samples, Sample{now.Unix(), ms})
}

// Names returns the names of the events that have samples, sorted.
func (e *Log) Names() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.series))
}

// History returns a copy of a series, empty if there was no such event.
func (e *Log) History(name string) (samples []Sample, maxMS int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.series[name]
	if s == nil {
		return nil, 0
	}
	return slices.Clone(s.samples), s.maxMS
}

// Reset forgets the named events, or all without names, and returns their number.
func (e *Log) Reset(names ...string) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(names) == 0 {
		n = len(e.series)
		clear(e.series)
		return n
	}
	for _, name := range names {
		if e.series[name] != nil {
			delete(e.series, name)
			n++
		}
	}
	return n
}
