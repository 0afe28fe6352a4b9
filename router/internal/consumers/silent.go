package consumers

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// avoidTime is how long a shard without a leader is passed over, unless it answers a look earlier.
	avoidTime = 2 * time.Second
	// ElectionTime is how long after its first failure such a shard is waited for by reads that find nothing elsewhere.
	ElectionTime = 3 * time.Second
	// SilentTimeout is how long each of these reads waits afterwards.
	SilentTimeout = 250 * time.Millisecond
	// silentMemory is how long a failure is remembered.
	silentMemory = time.Minute
)

// SilentShards remembers the shards in which reads of groups have found no leader. The dispatcher's outages do not
// serve for that, because they begin only after a call has waited for seconds.
type SilentShards struct {
	some atomic.Bool // failed is not empty; it keeps the reads of a healthy cluster from the lock

	mu     sync.Mutex
	failed map[uint32]silence // guarded by mu
}

// silence is the times of the first and the last failure of a shard in a row.
type silence struct{ first, last int64 }

// Note remembers that a read has found no leader of a shard.
func (s *SilentShards) Note(shard uint32, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed == nil {
		s.failed = make(map[uint32]silence)
	}
	maps.DeleteFunc(s.failed, func(_ uint32, f silence) bool { return now-f.last > int64(silentMemory) })
	f, known := s.failed[shard]
	if f.last = now; !known {
		f.first = now
	}
	s.failed[shard] = f
	s.some.Store(true)
}

// Forget notes that a shard has answered.
func (s *SilentShards) Forget(shard uint32) {
	if !s.some.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.failed, shard)
	s.some.Store(len(s.failed) > 0)
}

func (s *SilentShards) get(shard uint32) (f silence, ok bool) {
	if !s.some.Load() {
		return f, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f, ok = s.failed[shard]
	return f, ok
}

// Avoids reports whether a read should try another shard first.
func (s *SilentShards) Avoids(shard uint32, now int64) bool {
	f, ok := s.get(shard)
	return ok && now-f.last < int64(avoidTime)
}

// Since returns when the shard has stopped answering, if it has.
func (s *SilentShards) Since(shard uint32, now int64) (first int64, silent bool) {
	f, ok := s.get(shard)
	return f.first, ok && now-f.last < int64(silentMemory)
}
