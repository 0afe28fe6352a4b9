package shard

import "sync"

// pool runs jobs on a bounded number of goroutines. They end when there is nothing to do,
// so an idle shard has none. The queue of jobs has no bound of its own, because the
// callers have one: a job runs reads that QueueReads bounds, looks at waiters that
// Waiters bounds, makes one Admin call of at most AdminCalls, or sends the message of a
// leadership transfer. Transfers begin one at a time, and the transport times their messages out.
type pool struct {
	limit int

	mu      sync.Mutex
	jobs    []func()  // guarded by mu
	running int       // guarded by mu
	idle    sync.Cond // running has become 0
}

func newPool(limit int) *pool {
	p := &pool{limit: limit}
	p.idle.L = &p.mu
	return p
}

// run runs job soon.
func (p *pool) run(job func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs = append(p.jobs, job)
	if p.running < p.limit {
		p.running++
		go p.work()
	}
}

func (p *pool) work() {
	growStack(0)
	for {
		p.mu.Lock()
		if len(p.jobs) == 0 {
			if p.running--; p.running == 0 {
				p.idle.Broadcast()
			}
			p.jobs = nil
			p.mu.Unlock()
			return
		}
		job := p.jobs[0]
		p.jobs[0] = nil
		p.jobs = p.jobs[1:]
		p.mu.Unlock()
		job()
	}
}

// growStack gives the calling goroutine the stack that a read of Pebble's files needs. A stack that grows in the midst of
// such a read is copied frame by frame, several times, which takes a twelfth of the time of a small page.
//
//go:noinline
func growStack(i int) byte {
	var frame [12 << 10]byte
	return frame[i]
}

// wait returns once all jobs are done. Any goroutine may add jobs meanwhile, which a sync.WaitGroup would not allow.
func (p *pool) wait() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.running > 0 {
		p.idle.Wait()
	}
}
