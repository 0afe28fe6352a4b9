package check

import (
	"sync"
	"time"
)

// SettleTime is how long a connection must work without a flaw after a pop. By then its node has confirmed the lease, even
// if the first attempt went to a lost leader.
const SettleTime = 4 * time.Second

// Queue is the clients' knowledge of one list or sorted set whose elements are all different, and are taken by blocking pops.
// It checks:
//
//	Q1  every acked push is popped, except one for each pop whose client has given up
//	Q2  nothing is popped that was not pushed, or whose push was refused
//	Q3  an element is popped again only after a pop near a fault
//	Q4  a queue that is moved ends up in its destination, each element once
//
// Its methods are safe for concurrent use.
type Queue struct {
	Name     string
	problems *Problems

	mu        sync.Mutex // guards the fields below
	elements  map[string]*queued
	abandoned int // pops whose replies may have been written to a client that gave up
}

// queued is the history of one element.
type queued struct {
	acked, refused bool
	pops           int
	settled        int // of these pops: those that were not near a fault
}

// QueueCounts says how much the checks of a Queue have seen.
type QueueCounts struct{ Acked, Popped, Settled, Twice, Lost, Abandoned int }

// Add adds o to c.
func (c *QueueCounts) Add(o QueueCounts) {
	*c = QueueCounts{c.Acked + o.Acked, c.Popped + o.Popped, c.Settled + o.Settled, c.Twice + o.Twice, c.Lost + o.Lost, c.Abandoned + o.Abandoned}
}

// NewQueue returns an empty Queue.
func NewQueue(name string, p *Problems) *Queue {
	return &Queue{Name: name, problems: p, elements: make(map[string]*queued)}
}

// Pushing is called before a push is sent.
func (q *Queue) Pushing(element string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.elements[element] = new(queued)
}

// Pushed takes the outcome of a push, unless that is unknown.
func (q *Queue) Pushed(element string, acked bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.elements[element]
	if e.acked, e.refused = acked, !acked; e.refused && e.pops > 0 {
		q.problems.Add("Q2", "%s: %q was popped, but its push was refused", q.Name, element)
	}
}

// Abandoned notes a pop whose client has stopped waiting for the reply.
func (q *Queue) Abandoned() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.abandoned++
}

// popped notes a pop, and returns the history of its element, or nil if there should be none.
func (q *Queue) popped(element string) *queued {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.elements[element]
	if e == nil || e.refused {
		q.problems.Add("Q2", "%s: %q was popped, but nobody has pushed it", q.Name, element)
		return nil
	}
	e.pops++
	return e
}

// Missing returns the elements whose pushes were acked, and that nobody has popped.
func (q *Queue) Missing() (missing []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for element, e := range q.elements {
		if e.acked && e.pops == 0 {
			missing = append(missing, element)
		}
	}
	return missing
}

// Drained checks Q1. The queue is empty, and all its leases have ended.
func (q *Queue) Drained() {
	missing := q.Missing()
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(missing) > q.abandoned {
		q.problems.Add("Q1", "%s: %d acked elements were never popped, such as %q; %d pops were given up", q.Name, len(missing), missing[0], q.abandoned)
	}
}

// Moved checks Q4. The queue is empty, and its destination has these elements.
func (q *Queue) Moved(destination []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	there := make(map[string]int, len(destination))
	for _, element := range destination {
		if e := q.elements[element]; e == nil || e.refused {
			q.problems.Add("Q2", "%s: %q was moved, but nobody has pushed it", q.Name, element)
		}
		there[element]++
	}
	for element, e := range q.elements {
		if n := there[element]; n > 1 || e.pops > 1 || n == 0 && (e.acked || e.pops > 0) {
			q.problems.Add("Q4", "%s: %q was answered %d times, and is %d times in the destination", q.Name, element, e.pops, n)
		}
	}
}

// Counts returns what q has seen so far.
func (q *Queue) Counts() QueueCounts {
	c := QueueCounts{Lost: len(q.Missing())}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range q.elements {
		if e.acked {
			c.Acked++
		}
		c.Popped, c.Settled, c.Twice = c.Popped+e.pops, c.Settled+e.settled, c.Twice+max(e.pops-1, 0)
	}
	c.Abandoned = q.abandoned
	return c
}

// A Popper follows the pops of one client. It tells from the client's own calls which pops were near a fault, because
// a fault between nodes can hold up a confirmation too. One goroutine uses it.
type Popper struct {
	q      *Queue
	recent []recentPop // not yet settled, oldest first
}

type recentPop struct {
	at      time.Duration
	element string
	history *queued
}

// Popper returns a Popper for a new client.
func (q *Queue) Popper() *Popper { return &Popper{q: q} }

// Got notes that a pop has answered an element at a time. Worked or Troubled follows.
func (p *Popper) Got(element string, at time.Duration) {
	if e := p.q.popped(element); e != nil {
		p.recent = append(p.recent, recentPop{at, element, e})
	}
}

// Troubled notes a pop that has failed or was slow, or that clocks are wrong. The recent pops were near a fault.
func (p *Popper) Troubled() { p.recent = nil }

// Worked notes a pop that was sent at a time and has had no trouble.
func (p *Popper) Worked(sent time.Duration) {
	p.q.mu.Lock()
	defer p.q.mu.Unlock()
	for ; len(p.recent) > 0 && p.recent[0].at+SettleTime <= sent; p.recent = p.recent[1:] {
		r := p.recent[0]
		if r.history.settled++; r.history.settled > 1 {
			p.q.problems.Add("Q3", "%s: %q was popped twice with no fault near, last at %v", p.q.Name, r.element, r.at)
		}
	}
}
