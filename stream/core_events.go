package stream

import "sync/atomic"

// Event is something that streams and groups do by themselves.
type Event int

// The events that a State counts.
const (
	DueWork        Event = iota // a unit of work in a _DUE
	Trimmed                     // a policy has deleted an entry
	TrimmedPending              // such an entry has left a pending list
	Redelivered                 // a retry policy has delivered an entry again
	DeadTimedOut                // an entry has become a dead letter, for one of three reasons
	DeadFailed
	DeadRejected
	GroupPaused  // DEAD-PAUSE has paused a group
	Promoted     // a scheduled entry was added to its stream
	Replaced     // compaction has deleted an entry
	FilterFailed // the filter of a group could not be computed for an entry
	numEvents
)

// Events has the count of each Event, for all States that share it. The counts are not part of the state.
type Events [numEvents]atomic.Uint64

// CountEvents makes s count in e. It must be called before s is used.
func (s *State) CountEvents(e *Events) { s.events = e }

// count counts an event n times. A read counts nothing.
func (tx *Tx) count(e Event, n uint64) {
	if tx.state != nil && tx.state.events != nil && n > 0 {
		tx.state.events[e].Add(n)
	}
}

// JobEvent is an Event of scripts and blocking pops. It is a type of its own because the length of Events is part of the API.
type JobEvent int

// The job events.
const (
	OverBudget  JobEvent = iota // a call with a script was undone, because it had spent its budget
	PopRepeated                 // a pop in doubt was repeated, and has found its lease
	PopReturned                 // the element of an unconfirmed pop was put back
	PopDropped                  // its key has refused it
	numJobEvents
)

// JobEvents has the count of each JobEvent, for all States that share it.
type JobEvents struct{ counts [numJobEvents]atomic.Uint64 }

// Load returns the count of one event.
func (j *JobEvents) Load(e JobEvent) uint64 { return j.counts[e].Load() }

// CountJobEvents makes s count in j. It must be called before s is used.
func (s *State) CountJobEvents(j *JobEvents) { s.jobEvents = j }

// countJob counts an event once. A read counts nothing.
func (tx *Tx) countJob(e JobEvent) {
	if tx.state != nil && tx.state.jobEvents != nil {
		tx.state.jobEvents.counts[e].Add(1)
	}
}
