package shard

import (
	"container/heap"
	"container/list"

	"millrace/internal/protocol/call"
)

// registry holds the waiters: by call, per key in order of arrival, and by the end of
// their time. It decides nothing about them. waits guards it with its mutex.
type registry struct {
	byCall map[*call.Call]*waiter
	keys   map[string]*waitedKey
	aging  map[*waiter]struct{} // waiters that the passing of time may make ready
	timers timerHeap
	number uint64 // of the last waiter
}

func newRegistry() registry {
	return registry{
		byCall: make(map[*call.Call]*waiter),
		keys:   make(map[string]*waitedKey),
		aging:  make(map[*waiter]struct{}),
	}
}

// waitedKey is a key with waiters.
type waitedKey struct {
	readers *keyQueue            // waiters that only read; nil without any
	groups  map[string]*keyQueue // waiters that take entries, by group
}

// keyQueue is waiters of one key, in order of arrival: those that take entries for the same
// group, or those that only read.
type keyQueue struct {
	key, group string
	pops       bool       // whether its waiters pop
	waiters    *list.List // of *waiter
	aging      int        // how many of them the passing of time may make ready
	aside      int        // how many of them are set aside; see serve_aside.go

	// stock is how many entries wait for the group, as far as the next record has to serve them. The
	// queue is in waits.stocked while it is not zero.
	stock   int
	recount bool // it is in waits.served
	chilled bool // a waiter may have a retake channel

	passing   bool // a pass over the waiters is under way
	passAgain bool // another pass has to follow it
}

// queue returns the queue of key that wt belongs to. It makes the queue if necessary.
func (r *registry) queue(key string, wt *waiter) *keyQueue {
	k := r.keys[key]
	if k == nil {
		k = new(waitedKey)
		r.keys[key] = k
	}
	q := k.readers
	if wt.takes {
		q = k.groups[wt.group]
	}
	if q != nil {
		return q
	}
	q = &keyQueue{key: key, group: wt.group, pops: wt.pop != nil, waiters: list.New()}
	if !wt.takes {
		k.readers = q
		return q
	}
	if k.groups == nil {
		k.groups = make(map[string]*keyQueue, 1)
	}
	k.groups[wt.group] = q
	return q
}

// drop removes q, which has no waiters, unless it was removed before.
func (r *registry) drop(q *keyQueue) {
	k := r.keys[q.key]
	switch {
	case k == nil:
		return
	case k.readers == q:
		k.readers = nil
	case k.groups[q.group] == q:
		delete(k.groups, q.group)
	}
	if k.readers == nil && len(k.groups) == 0 {
		delete(r.keys, q.key)
	}
}

// add puts wt at the end of the queue of each of its keys. A key that is named twice in
// a row counts once.
func (r *registry) add(wt *waiter) {
	r.number++
	wt.number = r.number
	r.byCall[wt.call] = wt
	ages := wt.blocked.Ages()
	if ages {
		r.aging[wt] = struct{}{}
	}
	for _, key := range wt.blocked.Keys() {
		q := r.queue(string(key), wt)
		if n := q.waiters.Back(); n != nil && n.Value == wt {
			continue
		}
		wt.queues = append(wt.queues, q)
		wt.places = append(wt.places, q.waiters.PushBack(wt))
		if ages {
			q.aging++
		}
	}
}

// setAside makes wt an aging waiter for which the stock does not count.
func (r *registry) setAside(wt *waiter) {
	_, aged := r.aging[wt]
	r.aging[wt] = struct{}{}
	wt.aside = true
	for _, q := range wt.queues {
		q.aside++
		if !aged {
			q.aging++
		}
	}
}

// addTimer notes when the time of wt ends. It reports whether that is the first to end.
func (r *registry) addTimer(wt *waiter, deadlineNS int64) bool {
	wt.deadlineNS = deadlineNS
	heap.Push(&r.timers, wt)
	return wt.timer == 0
}

// remove takes wt out of everything. A queue goes with its last waiter.
func (r *registry) remove(wt *waiter) {
	delete(r.byCall, wt.call)
	_, ages := r.aging[wt]
	delete(r.aging, wt)
	for i, q := range wt.queues {
		q.waiters.Remove(wt.places[i])
		if ages {
			q.aging--
		}
		if wt.aside {
			q.aside--
		}
		if q.waiters.Len() == 0 {
			r.drop(q)
		}
	}
	if wt.timer >= 0 {
		heap.Remove(&r.timers, wt.timer)
	}
}

// toLookAt returns the waiters that a pass looks at, in order: all idle ones that only read, or
// those that take entries and that time may have made ready.
func (q *keyQueue) toLookAt() (list []*waiter) {
	for e := q.waiters.Front(); e != nil; e = e.Next() {
		wt := e.Value.(*waiter)
		wt.touched = wt.state == waiterCold
		ages := wt.aside || wt.blocked.Ages()
		if wt.state == waiterIdle && (!wt.takes || ages && !wt.ready) {
			list = append(list, wt)
		}
	}
	return list
}

// timerHeap is the waiters with a deadline; the first to end is in front.
type timerHeap []*waiter

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].deadlineNS < h[j].deadlineNS }
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].timer, h[j].timer = i, j
}
func (h *timerHeap) Push(x any) {
	wt := x.(*waiter)
	wt.timer = len(*h)
	*h = append(*h, wt)
}
func (h *timerHeap) Pop() any {
	old := *h
	wt := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	wt.timer = -1
	return wt
}
