package router

import (
	"container/list"
	"hash/crc32"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/format/partition"
)

// groupReaders is what the connections of a router share when they read in groups. Its zero value is ready.
type groupReaders struct {
	turns  rotation
	silent silentShards
	queues waitQueues

	sessions readSessions
}

// rotation says which partition or stream a consumer reads first. Consumers whose names have the same hash share a counter.
type rotation [1024]atomic.Uint32

// next returns each partition once in a cycle. The cycles begin at scattered partitions. Otherwise two consumers that
// share a counter and take turns would each see only half of them.
func (r *rotation) next(l *partition.Layout, group, consumer []byte) int {
	return r.among(uint32(l.Holders()), l.Name, group, consumer)
}

// among is next for any n things. The names choose the counter.
func (r *rotation) among(n uint32, names ...[]byte) int {
	var hash uint32
	for _, name := range names {
		hash = crc32.Update(hash, crc32.IEEETable, name)
	}
	turn := r[hash%uint32(len(r))].Add(1) - 1
	offset := (turn/n + hash) * 0x9e3779b1 >> 16
	return int((turn%n + offset) % n)
}

const (
	// avoidTime is how long a shard without a leader is passed over, unless it answers a look earlier.
	avoidTime = 2 * time.Second
	// electionTime is how long after its first failure such a shard is waited for by reads that find nothing elsewhere.
	electionTime = 3 * time.Second
	// silentTimeout is how long each of these reads waits afterwards.
	silentTimeout = 250 * time.Millisecond
	// silentMemory is how long a failure is remembered.
	silentMemory = time.Minute
)

// silentShards remembers the shards in which reads of groups have found no leader. The dispatcher's outages do not
// serve for that, because they begin only after a call has waited for seconds.
type silentShards struct {
	some atomic.Bool // failed is not empty; it keeps the reads of a healthy cluster from the lock

	mu     sync.Mutex
	failed map[uint32]silence // guarded by mu
}

// silence is the times of the first and the last failure of a shard in a row.
type silence struct{ first, last int64 }

func (s *silentShards) note(shard uint32, now int64) {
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

func (s *silentShards) forget(shard uint32) {
	if !s.some.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.failed, shard)
	s.some.Store(len(s.failed) > 0)
}

func (s *silentShards) get(shard uint32) (f silence, ok bool) {
	if !s.some.Load() {
		return f, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f, ok = s.failed[shard]
	return f, ok
}

// avoids reports whether a read should try another shard first.
func (s *silentShards) avoids(shard uint32, now int64) bool {
	f, ok := s.get(shard)
	return ok && now-f.last < int64(avoidTime)
}

// since returns when the shard has stopped answering, if it has.
func (s *silentShards) since(shard uint32, now int64) (first int64, silent bool) {
	f, ok := s.get(shard)
	return f.first, ok && now-f.last < int64(silentMemory)
}

// waitQueues lines up the blocked consumers that wait for the same entries. Only the first of a queue waits on the
// shards. So one entry wakes one consumer of each router, however many there are. A consumer that gets entries calls two
// others to look for more, so that a burst soon reaches all of them.
type waitQueues struct {
	mu     sync.Mutex
	queues map[string]*list.List // of *queuedRead, in order of arrival; guarded by mu
}

// queuedRead is the place of a blocked consumer.
type queuedRead struct {
	wake func() // called without the mutex

	// Guarded by the mutex of waitQueues.
	key    string
	place  *list.Element // nil: in no queue
	called bool          // it is to look for entries, or is looking
}

// join puts r at the end of a queue, unless it is in that queue already.
func (w *waitQueues) join(r *queuedRead, key string) {
	if r.key != key { // only the owner of r changes it
		w.leave(r, false)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.called = false; r.place != nil {
		return
	}
	if w.queues == nil {
		w.queues = make(map[string]*list.List)
	}
	if w.queues[key] == nil {
		w.queues[key] = list.New()
	}
	r.key, r.place = key, w.queues[key].PushBack(r)
}

// state reports whether r has to wait on the shards, and whether it was called.
func (w *waitQueues) state(r *queuedRead) (first, called bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return r.place == nil || r.place.Prev() == nil, r.called
}

// leave takes r out of its queue, if it is in one. more says that the next consumers may find something too.
func (w *waitQueues) leave(r *queuedRead, more bool) {
	for _, next := range w.remove(r, more) {
		next.wake()
	}
}

// remove is leave, and returns the reads to wake.
func (w *waitQueues) remove(r *queuedRead, more bool) (woken []*queuedRead) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.place == nil {
		return nil
	}
	queue, wasFirst := w.queues[r.key], r.place.Prev() == nil
	queue.Remove(r.place)
	if r.place = nil; queue.Len() == 0 {
		delete(w.queues, r.key)
		return nil
	}
	if wasFirst {
		woken = append(woken, queue.Front().Value.(*queuedRead))
	}
	for e := queue.Front().Next(); more && e != nil && len(woken) < 2; e = e.Next() {
		if next := e.Value.(*queuedRead); !next.called {
			next.called, woken = true, append(woken, next)
		}
	}
	return woken
}
