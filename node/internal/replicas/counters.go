package replicas

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"millrace/internal/base/latency"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/call"
	"millrace/node/internal/metrics"
	"millrace/node/internal/usage"
	"millrace/stream/protocol"
)

// StageMetrics implements shard.Metrics for all replicas of a node.
type StageMetrics struct {
	queue, commit, apply, readIndex latency.Histogram
	calls, bytes                    prometheus.Histogram
}

func newStageMetrics() *StageMetrics {
	sizes := func(name, help string, least float64) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: metrics.Prefix + name, Help: help, Buckets: prometheus.ExponentialBuckets(least, 4, 8)})
	}
	return &StageMetrics{calls: sizes("record_calls", "Calls in each record that this node made.", 1), bytes: sizes("record_bytes", "Bytes of each record that this node made.", 256)}
}

// Committed implements shard.Metrics.
func (m *StageMetrics) Committed(calls, bytes int, s call.Stages) {
	m.queue.Add(int64(s.Queue))
	m.commit.Add(int64(s.Commit))
	m.calls.Observe(float64(calls))
	m.bytes.Observe(float64(bytes))
}

// Applied implements shard.Metrics.
func (m *StageMetrics) Applied(_ int, took time.Duration) { m.apply.Add(int64(took)) }

// ReadIndex implements shard.Metrics.
func (m *StageMetrics) ReadIndex(_ int, took time.Duration, _ bool) { m.readIndex.Add(int64(took)) }

// Collect writes the sizes of records, and the times of their stages.
func (m *StageMetrics) Collect(s metrics.Scrape) {
	s.CollectFrom(m.calls, m.bytes)
	for stage, h := range map[string]*latency.Histogram{"queue": &m.queue, "commit": &m.commit, "apply": &m.apply} {
		s.With("stage", stage).Histogram("write_stage_seconds", h, "Time that the first call of a record was queued, that the record took to reach a majority of disks, and that a batch of records took to apply.")
	}
	s.Histogram("read_index_seconds", &m.readIndex, "Time that a leader took to confirm its term for some reads.")
}

// Counters count the work of all replicas of a node, for INFO and the metrics.
type Counters struct {
	Lookups keyspace.Lookups
	Events  protocol.Events
	Jobs    keyspace.JobEvents
	Changes atomic.Uint64 // commands that changed something
	Expired atomic.Int64  // expired keys that were removed
	Stages  *StageMetrics
	Scripts *usage.Scripts
	Keys    *usage.Keys
}
