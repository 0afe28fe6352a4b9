package keyed

import (
	"slices"
	"strconv"
	"testing"

	"millrace/test/chaos/check"
)

// tellTwice is TestStories for one story of a checker that needs no Model.
func tellTwice(t *testing.T, invariant, name string, tell func(p *check.Problems, bad bool)) {
	t.Helper()
	for _, bad := range []bool{false, true} {
		p := check.NewProblems()
		tell(p, bad)
		found, n := p.All()
		if n > 0 != bad || slices.ContainsFunc(found, func(p check.Problem) bool { return p.Invariant != invariant }) {
			t.Errorf("%s %s: bad is %v, and the violations are %+v", invariant, name, bad, found)
		}
	}
}

// sent begins a job of the key a, and returns the entry that it would be with an ID.
func sent(q *Queue, ms, seq uint64) (int, Entry) {
	n := q.Begin(a)
	return n, Entry{id(ms, seq), a, strconv.Itoa(n)}
}

// delayed is sent for a job that has got a ticket of partition 1.
func delayed(q *Queue, ms, seq uint64) Entry {
	n, e := sent(q, ms, seq)
	q.Added(n, id(ms, 1))
	return e
}

func letterOf(e Entry, ms uint64) Letter { return Letter{Entry{id(ms, 1), e.Key, e.Payload}, e.ID} }

func TestQueue(t *testing.T) {
	for _, c := range []struct {
		invariant, name string
		tell            func(q *Queue, bad bool) Remains
	}{
		{"D1", "lost", func(q *Queue, bad bool) Remains {
			e := delayed(q, 1, 1)
			q.Begin(a) // a job with an unknown outcome may be absent
			return Remains{Entries: pick(bad, []Entry{e}, nil)}
		}},
		{"D1", "never due", func(q *Queue, bad bool) Remains {
			return Remains{Waiting: []Entry{delayed(q, 1, 1)}, Drained: true, Overdue: bad}
		}},
		{"D1", "added between the two reads, or never unscheduled", func(q *Queue, bad bool) Remains {
			e := []Entry{delayed(q, 1, 1)}
			return Remains{Waiting: e, Drained: true, Entries: e, Overdue: bad}
		}},
		{"D1", "twice", func(q *Queue, bad bool) Remains {
			_, first := sent(q, 1, 1)
			_, second := sent(q, 2, 1)
			second.Payload = pick(bad, second, first).Payload
			return Remains{Entries: []Entry{first, second}}
		}},
		{"D1", "refused", func(q *Queue, bad bool) Remains {
			n, e := sent(q, 1, 1)
			q.Refused(n)
			return Remains{Entries: pick(bad, nil, []Entry{e})}
		}},
		{"D1", "refused and waiting", func(q *Queue, bad bool) Remains {
			n, e := sent(q, 1, 1)
			q.Refused(pick(bad, q.Begin(a), n))
			return Remains{Waiting: []Entry{e}}
		}},
		{"D1", "never sent", func(q *Queue, bad bool) Remains {
			q.Begin(a)
			return Remains{Entries: []Entry{{id(1, 1), a, pick(bad, "0", "1")}}}
		}},
		{"D1", "not handed over", func(q *Queue, bad bool) Remains {
			q.Scaled(2)
			early, late := delayed(q, 1, 1), delayed(q, 3, pick[uint64](bad, 3, 1))
			q.Scaled(4)
			return Remains{Entries: []Entry{early, delayed(q, 2, 3), late}}
		}},
		{"D2", "no letter", func(q *Queue, bad bool) Remains {
			e := delayed(q, 1, 1)
			_, late := sent(q, 2, 1) // it may have come after the group was drained
			return Remains{Drained: true, Entries: []Entry{e, late}, Letters: pick(bad, []Letter{letterOf(e, 3)}, nil)}
		}},
		{"D2", "no letter after an XACK that answered 0", func(q *Queue, bad bool) Remains {
			e := delayed(q, 1, 1)
			if q.Acking(e); bad {
				q.Acked(e, 0)
			}
			return Remains{Drained: true, Entries: []Entry{e}}
		}},
		{"D2", "pending for ever", func(q *Queue, bad bool) Remains {
			return Remains{Entries: []Entry{delayed(q, 1, 1)}, Overdue: bad}
		}},
		{"D2", "two letters", func(q *Queue, bad bool) Remains {
			e, other := delayed(q, 1, 1), delayed(q, 2, 1)
			return Remains{Entries: []Entry{e, other}, Letters: []Letter{letterOf(e, 3), letterOf(pick(bad, other, e), 4)}}
		}},
		{"D2", "a letter after an XACK", func(q *Queue, bad bool) Remains {
			e := delayed(q, 1, 1)
			q.Acking(e) // without a reply
			q.Acking(e)
			q.Acked(e, pick[int64](bad, 0, 1))
			return Remains{Drained: true, Entries: []Entry{e}, Letters: []Letter{letterOf(e, 2)}}
		}},
		{"D2", "a letter names another entry", func(q *Queue, bad bool) Remains {
			e := delayed(q, 1, 1)
			l := letterOf(e, 2)
			l.Of = pick(bad, l.Of, l.ID)
			return Remains{Entries: []Entry{e}, Letters: []Letter{l}}
		}},
	} {
		tellTwice(t, c.invariant, c.name, func(p *check.Problems, bad bool) {
			q := NewQueue("jobs", []int{2, 4}, p, &Tally{})
			q.Check(c.tell(q, bad))
		})
	}
}

func TestHandoverIsCounted(t *testing.T) {
	tally := &Tally{}
	q := NewQueue("jobs", []int{2, 4}, check.NewProblems(), tally)
	ordinary := delayed(q, 1, 0)
	q.Scaled(2)
	stays, moves := delayed(q, 2, 1), delayed(q, 3, 3)
	q.Check(Remains{Entries: []Entry{ordinary, stays, moves}})
	if n := tally.Counts(); n[SawDelayed] != 3 || n[SawHandedOver] != 1 {
		t.Errorf("%d delayed entries, of which %d were handed over", n[SawDelayed], n[SawHandedOver])
	}
}
