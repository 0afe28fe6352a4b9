package keyspace

import "sync/atomic"

// Lookups counts the keys that reading commands looked up on this node, for all shards
// whose States share it. The counts are not part of the state, and differ between replicas.
// Writing commands, such as XREADGROUP, are not counted, because every replica runs them.
type Lookups struct {
	hits, misses atomic.Uint64
}

// Hits returns the number of keys that existed.
func (l *Lookups) Hits() uint64 { return l.hits.Load() }

// Misses returns the number of keys that did not exist.
func (l *Lookups) Misses() uint64 { return l.misses.Load() }

// Reset starts both counts from zero.
func (l *Lookups) Reset() {
	l.hits.Store(0)
	l.misses.Store(0)
}

// add counts one key; a nil l counts nothing.
func (l *Lookups) add(found bool) {
	switch {
	case l == nil:
	case found:
		l.hits.Add(1)
	default:
		l.misses.Add(1)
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

// CountJob counts an event once. A read counts nothing.
func (tx *Tx) CountJob(e JobEvent) {
	if tx.Store != nil && tx.Store.JobEvents != nil {
		tx.Store.JobEvents.counts[e].Add(1)
	}
}

// KeySampler counts the keys that serve pops and stream reads with several keys, for the list of hot keys.
type KeySampler struct {
	// Count takes a sample that stands for so many calls. It must not keep key.
	Count func(key []byte, calls int)

	served atomic.Uint64
}

// sampleEvery is the number of served keys of which one is counted.
const sampleEvery = 16

// Served says that key has given elements or entries to a pop or a stream read that names so many keys. A command with one key
// is left out, because the shard has sampled it before it ran.
func (tx *Tx) Served(key []byte, named int) {
	s := tx.KeySampler
	if s == nil || named < 2 {
		return
	}
	if n := s.served.Add(1); n*0x9E3779B97F4A7C15>>32%sampleEvery == 0 { // the factor keeps keys that take turns from being missed
		s.Count(key, sampleEvery)
	}
}
