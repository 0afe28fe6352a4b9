package keyed

import (
	"slices"
	"testing"

	"millrace/test/chaos/check"
)

// shop is an event store with the aggregates a and b and the category all. It begins with one acked event in each.
type shop struct {
	*EventStore
	events Events
}

func newShop(p *check.Problems) shop {
	s := shop{NewEventStore(map[string][]string{"a": {"all"}, "b": {"all"}}, p, &Tally{}), Events{}}
	for _, aggregate := range []string{"b", "a"} {
		first := s.next(aggregate, 1)
		s.Acked(first, s.commit(first))
	}
	return s
}

// next begins an append whose condition holds.
func (s shop) next(aggregate string, events int) *Append {
	return s.Begin(aggregate, lastID(s.events[aggregate]), events)
}

// add adds the events of an append to one stream, and returns their IDs.
func (s shop) add(stream string, a *Append) (ids []check.ID) {
	for _, payload := range a.Payloads {
		e := Entry{ID: id(lastID(s.events[stream]).MS+1, 0), Key: a.Aggregate, Payload: payload}
		s.events[stream] = append(s.events[stream], e)
		ids = append(ids, e.ID)
	}
	return ids
}

func (s shop) commit(a *Append) []check.ID {
	s.add("all", a)
	return s.add(a.Aggregate, a)
}

// rivals begins two appends with the same condition, commits the first, and returns the second.
func (s shop) rivals() *Append {
	winner, loser := s.next("a", 1), s.next("a", 1)
	s.commit(winner)
	return loser
}

// TestEventStore has the faults that count in a restored backup as well as at rest.
func TestEventStore(t *testing.T) {
	for name, tell := range map[string]func(s shop, bad bool){
		"a lost condition feeds the category": func(s shop, bad bool) {
			loser := s.rivals()
			if s.Lost(loser); bad {
				s.add("all", loser)
			}
		},
		"a stored append is answered with WRONGLAST": func(s shop, bad bool) {
			a := s.next("a", 1)
			if s.commit(a); bad {
				s.Lost(a)
			}
		},
		"a refused append is stored": func(s shop, bad bool) {
			a := s.next("a", 1)
			if s.Refused(a); bad {
				s.commit(a)
			}
		},
		"both rivals win": func(s shop, bad bool) {
			if loser := s.rivals(); bad {
				s.commit(loser)
			}
		},
		"an append in doubt misses the category": func(s shop, bad bool) {
			if a := s.next("a", 1); bad {
				s.add("a", a)
			}
		},
		"the category has an event twice": func(s shop, bad bool) {
			a := s.next("a", 1)
			if s.commit(a); bad {
				s.add("all", a)
			}
		},
		"the category has another order": func(s shop, bad bool) {
			s.commit(s.next("a", 1))
			at := pick(bad, 0, 1) // the category has b, a, a; the order between aggregates is free
			slices.Reverse(s.events["all"][at : at+2])
		},
		"one of two events is stored": func(s shop, bad bool) {
			a := s.next("a", 2)
			s.commit(&Append{Aggregate: "a", Payloads: a.Payloads[:pick(bad, 2, 1)]})
		},
		"an event has another ID than its reply": func(s shop, bad bool) {
			a := s.next("a", 1)
			s.commit(a)
			s.Acked(a, []check.ID{id(2, uint64(pick(bad, 0, 1)))})
		},
		"nobody sent an event": func(s shop, bad bool) {
			if bad {
				s.commit(&Append{Aggregate: "a", Payloads: []string{"x"}})
			}
		},
		"nobody sent a key": func(s shop, bad bool) {
			if bad {
				s.add("all", &Append{Aggregate: "c", Payloads: []string{"x"}})
			}
		},
	} {
		for _, restored := range []bool{false, true} {
			tellTwice(t, "T3", name, func(p *check.Problems, bad bool) {
				s := newShop(p)
				if tell(s, bad); restored {
					s.CheckRestored("backup", s.events)
				} else {
					s.CheckFinal(s.events)
				}
			})
		}
	}
}

// TestEventStoreAtRest has the states that are right for an earlier moment, but not for the end.
func TestEventStoreAtRest(t *testing.T) {
	for name, tell := range map[string]func(s shop){
		"an acked append is missing": func(s shop) { s.Acked(s.next("a", 1), []check.ID{id(2, 0)}) },
		"a condition fails in vain":  func(s shop) { s.Lost(s.next("a", 1)) },
	} {
		tellTwice(t, "T3", name, func(p *check.Problems, atRest bool) {
			s := newShop(p)
			if tell(s); atRest {
				s.CheckFinal(s.events)
			} else {
				s.CheckRestored("backup", s.events)
			}
		})
	}
}
