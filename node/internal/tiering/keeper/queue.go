package keeper

import (
	"maps"
	"sync"
	"time"
)

const (
	// maxQueued bounds the streams that wait for an uploader. A further one is left out, and its shard names it again later.
	maxQueued = 4096
	// maxFailing bounds the streams whose failures are remembered. At the bound, those whose delay is over are
	// forgotten. If there is none, the further stream is tried again without a delay.
	maxFailing = 4096
	// The delay after a failed upload doubles from firstDelay to lastDelay. Each attempt leaves a name on the garbage list.
	firstDelay = 250 * time.Millisecond
	lastDelay  = 30 * time.Second
)

// job is the next upload of a stream.
type job struct {
	term *term
	name string
}

// backoff says when a stream is tried again.
type backoff struct {
	delay time.Duration
	until time.Time
}

// queue holds the streams that wait for an upload, first come first served. A stream is there once at most.
type queue struct {
	jobs chan job

	mu      sync.Mutex
	taken   map[job]bool       // waiting or running; guarded by mu
	failing map[string]backoff // by the name of the stream; guarded by mu
}

func newQueue() *queue {
	return &queue{jobs: make(chan job, maxQueued), taken: make(map[job]bool), failing: make(map[string]backoff)}
}

// add queues j, unless it waits or runs already, or has failed a short time ago.
func (q *queue) add(j job, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.taken[j] || now.Before(q.failing[j.name].until) {
		return
	}
	select {
	case q.jobs <- j:
		q.taken[j] = true
	default:
	}
}

// finish ends a job that was received from q.jobs.
func (q *queue) finish(j job, failed bool, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delay := min(max(2*q.failing[j.name].delay, firstDelay), lastDelay)
	delete(q.taken, j)
	delete(q.failing, j.name)
	if !failed {
		return
	}
	if len(q.failing) == maxFailing {
		maps.DeleteFunc(q.failing, func(_ string, b backoff) bool { return !now.Before(b.until) })
	}
	if len(q.failing) < maxFailing {
		q.failing[j.name] = backoff{delay, now.Add(delay)}
	}
}

// keepsFailing reports whether the last two uploads of a stream have failed.
func (q *queue) keepsFailing(name string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.failing[name].delay > firstDelay
}

// pardon forgets all failures, because their cause has passed.
func (q *queue) pardon() {
	q.mu.Lock()
	defer q.mu.Unlock()
	clear(q.failing)
}

// size returns the number of jobs that wait or run.
func (q *queue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.taken)
}
