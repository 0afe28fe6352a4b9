package keyed

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"millrace/test/chaos/check"
)

// EventStore checks aggregates and their categories (T3). An aggregate is a stream that gets events only under IFLAST. A category
// is a stream that gets a copy of each event in the same transaction, with the aggregate's name as its key.
//
// Its methods are safe for concurrent use.
type EventStore struct {
	problems   *check.Problems
	tally      *Tally
	categories map[string][]string // by aggregate

	mu      sync.Mutex // guards appends and their outcomes
	appends []*Append
}

// Append is one transaction that adds events to an aggregate and to its categories. It is never repeated.
type Append struct {
	Aggregate string
	Last      check.ID // the ID of its IFLAST
	Payloads  []string // of its events

	outcome outcome
	ids     []check.ID // of its events in the aggregate, if it is acked
}

// outcome is a client's knowledge about an Append.
type outcome uint8

const (
	inDoubt       outcome = iota // it was done, was not done, or will still be done
	acknowledged                 // EXEC has answered the IDs
	notDone                      // it was refused for another reason than its condition
	lostCondition                // EXEC has answered WRONGLAST
)

// Events are all entries of the aggregates and categories of a cluster without clients, by the name of the stream.
type Events map[string][]Entry

// NewEventStore returns the checker of new aggregates. categories has the names of the categories of each.
func NewEventStore(categories map[string][]string, p *check.Problems, tally *Tally) *EventStore {
	return &EventStore{problems: p, tally: tally, categories: categories}
}

// Begin records that a number of events is about to be sent. The outcome is unknown until Acked, Lost or Refused.
func (s *EventStore) Begin(aggregate string, last check.ID, events int) *Append {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := &Append{Aggregate: aggregate, Last: last}
	for i := range events {
		a.Payloads = append(a.Payloads, fmt.Sprintf("%d.%d", len(s.appends), i))
	}
	s.appends = append(s.appends, a)
	return a
}

// Acked records the IDs that the events of a have got in their aggregate.
func (s *EventStore) Acked(a *Append, ids []check.ID) { s.settle(a, acknowledged, ids) }

// Lost records that a has lost its condition.
func (s *EventStore) Lost(a *Append) { s.settle(a, lostCondition, nil) }

// Refused records that a was certainly not done, for another reason.
func (s *EventStore) Refused(a *Append) { s.settle(a, notDone, nil) }

func (s *EventStore) settle(a *Append, o outcome, ids []check.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.outcome = o
	a.ids = ids
}

// Differences describes where a category does not have exactly the events of the aggregates, each in its aggregate's order.
// In the cluster of the run, a transaction with an unknown outcome can cause that for a moment, because it may arrive at any time.
func (s *EventStore) Differences(events Events) (differences []string) {
	copies := map[[2]string][]string{} // payloads, by category and key
	for stream, entries := range events {
		if _, isAggregate := s.categories[stream]; isAggregate {
			continue
		}
		for _, e := range entries {
			if !slices.Contains(s.categories[e.Key], stream) {
				differences = append(differences, fmt.Sprintf("%s has %v with the key %q, which nobody sent", stream, e.ID, e.Key))
			}
			at := [2]string{stream, e.Key}
			copies[at] = append(copies[at], e.Payload)
		}
	}
	for _, aggregate := range slices.Sorted(maps.Keys(s.categories)) {
		stored := payloads(events[aggregate])
		for _, category := range s.categories[aggregate] {
			copied := copies[[2]string{category, aggregate}]
			if slices.Equal(stored, copied) {
				continue
			}
			n := 0
			for n < min(len(stored), len(copied)) && stored[n] == copied[n] {
				n++
			}
			differences = append(differences, fmt.Sprintf("after %d equal events, %s goes on with %q, but its category %s with %q",
				n, aggregate, stored[n:min(n+4, len(stored))], category, copied[n:min(n+4, len(copied))]))
		}
	}
	return differences
}

func payloads(entries []Entry) []string {
	all := make([]string, len(entries))
	for i, e := range entries {
		all[i] = e.Payload
	}
	return all
}

// CheckRestored checks the events of a restored backup, in which no intent is open. It may lack the later appends.
func (s *EventStore) CheckRestored(name string, events Events) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tally.Add(SawAppendRestored, len(s.checkStored(name, events)))
}

// CheckFinal checks the events of the run's cluster at rest.
func (s *EventStore) CheckFinal(events Events) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := s.checkStored("at rest", events)
	s.tally.Add(SawAppend, len(stored))
	for _, a := range s.appends {
		switch a.outcome {
		case acknowledged:
			if !stored[a] {
				s.problems.Add("T3", "%s lacks the events %q, which were acknowledged as %v", a.Aggregate, a.Payloads, a.ids)
			}
		case lostCondition:
			s.tally.Add(SawConflict, 1)
			if a.Last == lastID(events[a.Aggregate]) {
				s.problems.Add("T3", "%s: IFLAST %v has failed, but that is still the last ID", a.Aggregate, a.Last)
			}
		case inDoubt:
			s.tally.Add(SawAppendInDoubt, 1)
		}
	}
}

// lastID returns the ID of the last entry, or 0-0 if there is none.
func lastID(entries []Entry) check.ID {
	if len(entries) == 0 {
		return check.ID{}
	}
	return entries[len(entries)-1].ID
}

// checkStored checks that each aggregate is a chain of whole appends, and that the categories agree. It returns these appends.
func (s *EventStore) checkStored(name string, events Events) map[*Append]bool {
	for _, text := range s.Differences(events) {
		s.problems.Add("T3", "%s: %s", name, text)
	}
	byFirstPayload := map[string]*Append{}
	for _, a := range s.appends {
		byFirstPayload[a.Payloads[0]] = a
	}
	stored := map[*Append]bool{}
	for aggregate := range s.categories {
		entries := events[aggregate]
		for at := 0; at < len(entries); {
			a := byFirstPayload[entries[at].Payload]
			if a == nil || a.Aggregate != aggregate {
				s.problems.Add("T3", "%s: %s has the event %q as %v, with which no append to it begins", name, aggregate, entries[at].Payload, entries[at].ID)
				at++
				continue
			}
			end := min(at+len(a.Payloads), len(entries))
			if fault := a.contradiction(lastID(entries[:at]), entries[at:end]); fault != "" {
				s.problems.Add("T3", "%s: %s has the event %q as %v, but %s", name, aggregate, a.Payloads[0], entries[at].ID, fault)
			}
			stored[a] = true
			at = end
		}
	}
	return stored
}

// contradiction says why a cannot have added these entries behind the ID last. It returns "" if it can.
func (a *Append) contradiction(last check.ID, entries []Entry) string {
	sameID := func(e Entry, id check.ID) bool { return e.ID == id }
	switch {
	case a.outcome == lostCondition:
		return "its transaction has lost its condition"
	case a.outcome == notDone:
		return "its transaction was refused"
	case a.Last != last:
		return fmt.Sprintf("it follows %v in spite of IFLAST %v", last, a.Last)
	case !slices.Equal(payloads(entries), a.Payloads):
		return fmt.Sprintf("its transaction had the events %q, and not %q", a.Payloads, payloads(entries))
	case a.outcome == acknowledged && !slices.EqualFunc(entries, a.ids, sameID):
		return fmt.Sprintf("its transaction has answered %v", a.ids)
	}
	return ""
}
