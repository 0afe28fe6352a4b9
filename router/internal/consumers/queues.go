package consumers

import (
	"container/list"
	"sync"
)

// WaitQueues lines up the blocked consumers that wait for the same entries. Only the first of a queue waits on the
// shards. So one entry wakes one consumer of each router, however many there are. A consumer that gets entries calls two
// others to look for more, so that a burst soon reaches all of them.
type WaitQueues struct {
	mu     sync.Mutex
	queues map[string]*list.List // of *QueuedRead, in order of arrival; guarded by mu
}

// QueuedRead is the place of a blocked consumer.
type QueuedRead struct {
	Wake func() // called without the mutex

	// Guarded by the mutex of WaitQueues.
	key    string
	place  *list.Element // nil: in no queue
	called bool          // it is to look for entries, or is looking
}

// Len returns the number of consumers in all queues.
func (w *WaitQueues) Len() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, queue := range w.queues {
		n += queue.Len()
	}
	return n
}

// Join puts r at the end of a queue, unless it is in that queue already.
func (w *WaitQueues) Join(r *QueuedRead, key string) {
	if r.key != key { // only the owner of r changes it
		w.Leave(r, false)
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

// State reports whether r has to wait on the shards, and whether it was called.
func (w *WaitQueues) State(r *QueuedRead) (first, called bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return r.place == nil || r.place.Prev() == nil, r.called
}

// Leave takes r out of its queue, if it is in one. more says that the next consumers may find something too.
func (w *WaitQueues) Leave(r *QueuedRead, more bool) {
	for _, next := range w.remove(r, more) {
		next.Wake()
	}
}

// remove is leave, and returns the reads to wake.
func (w *WaitQueues) remove(r *QueuedRead, more bool) (woken []*QueuedRead) {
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
		woken = append(woken, queue.Front().Value.(*QueuedRead))
	}
	for e := queue.Front().Next(); more && e != nil && len(woken) < 2; e = e.Next() {
		if next := e.Value.(*QueuedRead); !next.called {
			next.called, woken = true, append(woken, next)
		}
	}
	return woken
}
