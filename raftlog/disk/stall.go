package disk

import (
	"sync"
	"time"
)

// maxFailingStall bounds how long Pebble may hold writes up while its flushes or compactions fail. Not even a deletion can be
// written then, and reads wait behind the write, so no client can make room.
const maxFailingStall = 10 * time.Second

// writeStall follows the times in which Pebble holds the writes of one database up. Any goroutine may use it.
type writeStall struct {
	mu           sync.Mutex
	active       bool
	firstFailure time.Time // within this stall; zero if there was none
}

// set records that a stall begins or ends.
func (s *writeStall) set(active bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active, s.firstFailure = active, time.Time{}
}

// noteFailure records a failed flush or compaction. It returns the time since the first failure of the present stall, or zero
// if writes go on.
func (s *writeStall) noteFailure(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.active {
		return 0
	}
	if s.firstFailure.IsZero() {
		s.firstFailure = now
	}
	return now.Sub(s.firstFailure)
}
