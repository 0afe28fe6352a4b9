package keyed

import (
	"slices"
	"strconv"
	"sync"

	"millrace/test/chaos/check"
)

// Queue checks a stream with delayed entries (D1), and its one group, which has a stream of dead letters (D2). The stream begins as an
// ordinary one, and no entry or letter is ever deleted. Queue judges no time and no order, because faults may change both.
//
// Its methods are safe for concurrent use.
type Queue struct {
	name     string
	sizes    []int // the numbers of partitions that the stream is to have, in rising order
	problems *check.Problems
	tally    *Tally

	mu   sync.Mutex // guards the fields below
	size int        // the number of partitions that the stream is known to have reached; 0: it may be ordinary
	jobs []job      // by number
}

// job is one XADD, which is never repeated.
type job struct {
	key            string
	size           int // of the queue, when the job began
	acked, refused bool
	ticket         check.ID // zero unless XADD has answered one
	xacks          int      // that were sent, less those that have answered 0
	done           bool     // an XACK has answered 1
}

// Letter is a dead letter.
type Letter struct {
	Entry
	Of check.ID // the entry that was given up
}

// Remains is all that a queue holds at the end of an era. The fields must be read in their order, because the stream may still change:
// a job that has left Waiting is in Entries by then, and one that has left the group is in Letters.
type Remains struct {
	Waiting []Entry // the reply of XSCHED LIST, without the tickets
	Drained bool    // the group has neither pending nor new entries
	Entries []Entry
	Letters []Letter
	// Overdue says that the clocks were right for long enough, so that every delay and every retry must have ended.
	Overdue bool
}

// NewQueue returns the checker of a new stream, which will be converted and scaled to some numbers of partitions.
func NewQueue(name string, sizes []int, p *check.Problems, tally *Tally) *Queue {
	return &Queue{name: name, sizes: sizes, problems: p, tally: tally}
}

func (q *Queue) violated(invariant, format string, args ...any) {
	q.problems.Add(invariant, "%s: "+format, append([]any{q.name}, args...)...)
}

// Scaled records that a CONVERT or a SCALE has answered OK.
func (q *Queue) Scaled(partitions int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.size = partitions
}

// Begin records that an XADD is about to be sent, and returns the number of its job. That number is the payload of the entry.
func (q *Queue) Begin(key string) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = append(q.jobs, job{key: key, size: q.size})
	return len(q.jobs) - 1
}

// Added records the reply to the XADD of a job. ticket is zero if the reply is an ID.
func (q *Queue) Added(number int, ticket check.ID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs[number].acked, q.jobs[number].ticket = true, ticket
}

// Refused records that the XADD of a job was certainly not done.
func (q *Queue) Refused(number int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs[number].refused = true
}

// Acking records that an XACK of one entry is about to be sent.
func (q *Queue) Acking(e Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if j := q.jobOf(e); j != nil {
		j.xacks++
	}
}

// Acked records the reply to such an XACK.
func (q *Queue) Acked(e Entry, reply int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch j := q.jobOf(e); {
	case j == nil:
	case reply == 0:
		j.xacks--
	default:
		j.done = true
	}
}

// jobOf returns the job of an entry. If there is none, it adds a violation and returns nil.
func (q *Queue) jobOf(e Entry) *job {
	n, err := strconv.Atoi(e.Payload)
	if err != nil || n < 0 || n >= len(q.jobs) || q.jobs[n].key != e.Key {
		q.violated("D1", "nobody sent the entry %+v", e)
		return nil
	}
	return &q.jobs[n]
}

// Check checks the queue when its clients have stopped.
func (q *Queue) Check(r Remains) {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := map[*job]bool{}
	for _, e := range r.Waiting {
		waiting[q.jobOf(e)] = true
	}
	ids := q.checkEntries(r.Entries)
	letters := q.checkLetters(r.Letters, ids)
	for n := range q.jobs {
		j := &q.jobs[n]
		id, added := ids[j]
		_, dead := letters[j]
		switch {
		case j.refused && (added || waiting[j]):
			q.violated("D1", "job %d was refused, but exists", n)
		case !j.acked: // a paused node may add it at any time, also after the group was drained
		case waiting[j]:
			if r.Overdue {
				q.violated("D1", "job %d of key %s still waits with the ticket @%v", n, j.key, j.ticket)
			}
		case !added:
			q.violated("D1", "job %d of key %s is lost; its ticket was @%v", n, j.key, j.ticket)
		case r.Drained && !dead && j.xacks == 0:
			q.violated("D2", "job %d has left the group as %v, with neither an XACK nor a dead letter", n, id)
		case j.done:
			q.tally.Add(SawDone, 1)
		}
	}
	if r.Overdue && !r.Drained {
		q.violated("D2", "the group still has pending or new entries")
	}
}

// checkEntries checks the entries of the stream, which are in the order of their IDs. It returns the ID of each job that has one.
//
// An entry that was sent after a SCALE has a greater ID than all that its key has got before. So later entries of that key must be in the
// new partition too, however early they were scheduled.
func (q *Queue) checkEntries(entries []Entry) map[*job]check.ID {
	ids, reached := map[*job]check.ID{}, map[string]int{}
	for _, e := range entries {
		j := q.jobOf(e)
		if j == nil {
			continue
		}
		if first, twice := ids[j]; twice {
			q.violated("D1", "job %s of key %s exists twice, as %v and %v", e.Payload, e.Key, first, e.ID)
		}
		ids[j] = e.ID
		least, partition := max(reached[e.Key], j.size), e.ID.Seq%stride
		reached[e.Key] = least
		fits := func(n int) bool { return n >= least && partitionOf(e.Key, n) == partition }
		if least > 0 && !slices.ContainsFunc(q.sizes, fits) {
			q.violated("D1", "job %s is %v, which is no ID for key %s with %d partitions or more", e.Payload, e.ID, e.Key, least)
		}
		if j.ticket == (check.ID{}) {
			continue
		}
		q.tally.Add(SawDelayed, 1)
		if least > 0 && j.ticket.Seq%stride != partition {
			q.tally.Add(SawHandedOver, 1)
		}
	}
	return ids
}

// checkLetters checks the dead letters against the IDs of the jobs. It returns the ID of each job's letter.
func (q *Queue) checkLetters(all []Letter, ids map[*job]check.ID) map[*job]check.ID {
	letters := map[*job]check.ID{}
	for _, l := range all {
		j := q.jobOf(l.Entry)
		if j == nil {
			continue
		}
		id, added := ids[j]
		switch first, twice := letters[j]; {
		case twice:
			q.violated("D2", "job %s has two dead letters, %v and %v", l.Payload, first, l.ID)
		case j.done:
			q.violated("D2", "job %s has the dead letter %v, though its XACK answered 1", l.Payload, l.ID)
		case added && id != l.Of:
			q.violated("D2", "job %s is %v, but its dead letter %v names %v", l.Payload, id, l.ID, l.Of)
		case j.size > 0:
			q.tally.Add(SawLetter, 1)
		}
		letters[j] = l.ID
	}
	return letters
}
