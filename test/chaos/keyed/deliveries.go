package keyed

import (
	"sync"

	"millrace/test/chaos/check"
)

// Deliveries checks that a group's entries reach workers who never claim (W1). Such a worker rereads its pending entries only
// after an error, so a delivery that gets lost without one is lost for good. Its methods are safe for concurrent use.
type Deliveries struct {
	name     string // of the stream and the group
	problems *check.Problems
	tally    *Tally

	mu      sync.Mutex // guards the fields below
	seen    map[check.ID]bool
	inDoubt map[string]bool // consumers that have had a read with an unknown outcome, which may still deliver at any time
}

// NewDeliveries returns the checker of a new group.
func NewDeliveries(name string, p *check.Problems, tally *Tally) *Deliveries {
	return &Deliveries{name: name, problems: p, tally: tally, seen: map[check.ID]bool{}, inDoubt: map[string]bool{}}
}

// Seen records the entries in a reply to a worker.
func (d *Deliveries) Seen(entries []Entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range entries {
		d.seen[e.ID] = true
	}
}

// InDoubt records that a read of a consumer has an unknown outcome.
func (d *Deliveries) InDoubt(consumer string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inDoubt[consumer] = true
}

// Pending checks an entry that XPENDING shows for a consumer, who has no read under way.
func (d *Deliveries) Pending(consumer string, id check.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.seen[id] && !d.inDoubt[consumer] {
		d.problems.Add("W1", "%s: %v is pending for %s, who has got neither the entry nor an error", d.name, id, consumer)
	}
}

// Check checks entries of the stream once the group is drained.
func (d *Deliveries) Check(entries []Entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range entries {
		if !d.seen[e.ID] {
			d.problems.Add("W1", "%s: no worker has seen %v", d.name, e.ID)
		}
	}
	d.tally.Add(SawDelivered, len(entries))
}
