package raftlog

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/latency"
)

// syncs is the list of synced commits under way, oldest first, and the durations of those
// that have finished.
type syncs struct {
	mu     sync.Mutex
	oldest *inflight // guarded by mu, as is newest
	newest *inflight
	took   latency.Histogram

	fastest time.Duration // since the last TakeFastestSync, or 0; guarded by mu
}

// inflight is one synced commit under way.
type inflight struct {
	start      time.Time
	prev, next *inflight
}

func (s *syncs) begin(now time.Time) *inflight {
	f := &inflight{start: now}
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.prev = s.newest; f.prev != nil {
		f.prev.next = f
	} else {
		s.oldest = f
	}
	s.newest = f
	return f
}

func (s *syncs) end(f *inflight, now time.Time) time.Duration {
	took := now.Sub(f.start)
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.prev != nil {
		f.prev.next = f.next
	} else {
		s.oldest = f.next
	}
	if f.next != nil {
		f.next.prev = f.prev
	} else {
		s.newest = f.prev
	}
	s.took.Add(took.Nanoseconds())
	if s.fastest == 0 || took < s.fastest {
		s.fastest = max(took, 1)
	}
	return took
}

// pending returns the age of the oldest commit under way, at least 1 ns, or 0 when
// there is none.
func (s *syncs) pending(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.oldest == nil {
		return 0
	}
	return max(1, now.Sub(s.oldest.start))
}

// Syncs returns the durations of all synced commits. It costs less than Metrics.
func (db *DB) Syncs() *latency.Histogram { return &db.syncs.took }

// TakeFastestSync returns the duration of the shortest synced commit that has ended since its last call, or 0 if none has.
func (db *DB) TakeFastestSync() (took time.Duration) {
	db.syncs.mu.Lock()
	defer db.syncs.mu.Unlock()
	took, db.syncs.fastest = db.syncs.fastest, 0
	return took
}

// ProbeSync makes a tiny synced commit that changes nothing, and is measured like any other. It does not wait
// for the records in the segments, so its duration depends on the disk more than on the load.
func (db *DB) ProbeSync() {
	if db.enter() != nil {
		return
	}
	defer db.leave()
	b := db.pebble.NewBatch()
	defer b.Close()
	_ = b.Delete(probeKey, nil) // fails only for an indexed batch
	f := db.syncs.begin(time.Now())
	db.pebble.Commit(b, pebble.Sync)
	db.synced(f)
}
