package keyed

import (
	"strconv"
	"sync"

	"millrace/test/chaos/check"
)

// Backlog checks a stream with FULL-BYTES (P1), whose one group has DEAD-PAUSE (P2). The stream deletes an entry once it has left the
// group. The group has no time-out and no limit of deliveries, so only XNACK FATAL makes a letter, and no check depends on a clock.
//
// One client adds entries, and one works on them and resumes the group. Its methods are safe for concurrent use.
type Backlog struct {
	name     string
	most     int64 // entries that the stream can hold
	problems *check.Problems
	tally    *Tally

	mu     sync.Mutex // guards the fields below
	tasks  []task     // by number
	paused bool       // a reply has shown the group paused, and no PAUSED NO has been sent since
	strays int        // PAUSED NOs with an unknown outcome; each may end one pause at any time
}

// task is one XADD, which is never repeated.
type task struct {
	acked, refused     bool
	finished, rejected bool // an XACK was sent, or an XNACK FATAL
}

// NewBacklog returns the checker of a new stream that is full with most entries or fewer.
func NewBacklog(name string, most int64, p *check.Problems, tally *Tally) *Backlog {
	return &Backlog{name: name, most: most, problems: p, tally: tally}
}

// Begin records that an XADD is about to be sent, and returns the number of its task. That number is the payload of the entry.
func (b *Backlog) Begin() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tasks = append(b.tasks, task{})
	return len(b.tasks) - 1
}

// Added records that the XADD of a task was acked.
func (b *Backlog) Added(number int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tasks[number].acked = true
}

// Refused records that the XADD of a task was certainly not done.
func (b *Backlog) Refused(number int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tasks[number].refused = true
}

// Full records that the XADD of a task has answered FULL.
func (b *Backlog) Full(number int) {
	b.Refused(number)
	b.tally.Add(SawFull, 1)
}

// Length checks a reply of XLEN.
func (b *Backlog) Length(entries int64) {
	if entries > b.most {
		b.problems.Add("P1", "%s has %d entries, but FULL-BYTES allows at most %d", b.name, entries, b.most)
	}
}

// Answering records that an XNACK FATAL of an entry is about to be sent if reject is set, and otherwise an XACK.
func (b *Backlog) Answering(e Entry, reject bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t := b.taskOf(e); t != nil {
		t.rejected, t.finished = t.rejected || reject, t.finished || !reject
	}
}

// Paused records that a reply has shown the group paused.
func (b *Backlog) Paused() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paused = true
}

// Resumed records a PAUSED NO that was acked, or whose outcome is unknown.
func (b *Backlog) Resumed(acked bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paused = false
	if !acked {
		b.strays++
	}
}

// Delivered checks a reply to a read of new entries.
func (b *Backlog) Delivered(entries []Entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !b.paused:
	case len(entries) == 0:
		b.tally.Add(SawPaused, 1)
	case b.strays > 0:
		b.strays--
		b.paused = false
	default:
		b.problems.Add("P2", "%s: the paused group has delivered %v", b.name, entries[0].ID)
		b.paused = false
	}
}

// taskOf returns the task of an entry. If there is none, it adds a violation and returns nil.
func (b *Backlog) taskOf(e Entry) *task {
	n, err := strconv.Atoi(e.Payload)
	if err != nil || n < 0 || n >= len(b.tasks) {
		b.problems.Add("P1", "%s: nobody sent the entry %+v", b.name, e)
		return nil
	}
	return &b.tasks[n]
}

// Check checks the stream when its clients have stopped. The entries must be read before the letters, because the group may still
// turn one into the other.
func (b *Backlog) Check(entries, letters []Entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Length(int64(len(entries)))
	kept, dead := map[*task]bool{}, map[*task]int{}
	for _, e := range entries {
		kept[b.taskOf(e)] = true
	}
	for _, e := range letters {
		dead[b.taskOf(e)]++
	}
	for n := range b.tasks {
		t := &b.tasks[n]
		switch exists := kept[t] || dead[t] > 0; {
		case t.refused && (exists || t.finished || t.rejected):
			b.problems.Add("P1", "%s: task %d was refused, but was added", b.name, n)
		case dead[t] > 1 || dead[t] == 1 && !t.rejected:
			b.problems.Add("P2", "%s: task %d has %d dead letters; rejected: %v", b.name, n, dead[t], t.rejected)
		case exists || t.finished:
			b.tally.Add(SawBacklogLetter, dead[t])
		case t.rejected:
			b.problems.Add("P2", "%s: task %d was rejected, and is gone without a dead letter", b.name, n)
		case t.acked:
			b.problems.Add("P1", "%s: task %d is gone, though no worker has got it", b.name, n)
		}
	}
}
