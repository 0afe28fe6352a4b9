package keyed

import (
	"slices"
	"testing"
	"time"

	"millrace/test/chaos/check"
)

// The key a is in partition 1 of two and in partition 3 of four. The key d is in partition 0 of both.
const a, d = "a", "d"

// story is a model with a stream of two partitions and an ordinary one. A test tells it call by call.
type story struct {
	*Model
	orders, ledger *Stream
}

func id(ms, seq uint64) check.ID { return check.ID{MS: ms, Seq: seq} }

func as(w *Write, at check.ID) []Entry { return []Entry{{at, w.Key, w.Payload()}} }

func entries(writes ...*Write) (all []Entry) {
	for _, w := range writes {
		all = append(all, as(w, w.id)...)
	}
	return all
}

// add adds an acknowledged entry to the partitioned stream.
func (s story) add(key string, ms, seq uint64) *Write {
	w := s.orders.Begin(key)
	w.Acked(id(ms, seq), nil)
	return w
}

// now returns a time that is after all earlier events, and before all later ones.
func (s story) now() time.Duration {
	time.Sleep(time.Microsecond)
	defer time.Sleep(time.Microsecond)
	return s.problems.Now()
}

func (s story) deliver(g *Group, writes ...*Write) { g.Delivered(entries(writes...), s.now(), true) }

func (s story) ack(g *Group, writes ...*Write) {
	s.now()
	g.Acking(writes)
}

// end checks a cluster at rest whose partitioned stream has these entries.
func (s story) end(all ...Entry) {
	v, c := s.NewView("at rest"), s.orders.NewCursor()
	v.Read(s.orders, all)
	c.Read(all, false)
	v.CheckFinal()
}

// transfer begins a transaction that adds to both streams.
func (s story) transfer() (order, line *Write) {
	order, line = s.orders.Begin(a), s.ledger.Begin(a)
	s.Begin(&Transaction{Writes: []*Write{order, line}})
	return order, line
}

// restored checks a backup with an entry, for whose XACK a transaction was sent.
func (s story) restored(acked, receipt bool) {
	g, w, r := s.orders.NewGroup("g", true), s.add(a, 1, 1), s.ledger.Begin(a)
	s.Begin(&Transaction{Writes: []*Write{r}, Acks: []*Write{w}})
	v := s.NewView("backup")
	v.Read(s.orders, entries(w))
	if receipt {
		v.Read(s.ledger, as(r, id(1, 0)))
	}
	if !acked {
		v.Outstanding(g, entries(w))
	}
	v.CheckRestored()
}

// pick returns right, or wrong in the story that must break an invariant.
func pick[T any](bad bool, right, wrong T) T {
	if bad {
		return wrong
	}
	return right
}

// Each story is told twice. It must break its invariant and no other if bad is set, and none otherwise.
var stories = []struct {
	invariant, name string
	tell            func(s story, bad bool)
}{
	{"K1", "lost", func(s story, bad bool) {
		w := s.add(a, 1, 1)
		s.orders.Begin(a) // a write with an unknown outcome may be absent
		s.end(pick(bad, entries(w), nil)...)
	}},
	{"K1", "repetition gets another ID", func(s story, bad bool) {
		w := s.orders.Begin(a)
		s.orders.NewCursor().Read(as(w, id(1, 1)), false)
		w.Acked(id(pick[uint64](bad, 1, 2), 1), nil)
	}},
	{"K1", "twice in a backup", func(s story, bad bool) {
		w, other := s.orders.Begin(a), s.orders.Begin(a)
		s.NewView("backup").Read(s.orders, append(as(w, id(1, 1)), as(pick(bad, other, w), id(2, 1))...))
	}},
	{"K1", "never sent", func(s story, bad bool) {
		s.orders.Begin(a)
		s.end(Entry{id(1, 1), a, pick(bad, "0", "1")})
	}},
	{"K1", "refused, then in a backup", func(s story, bad bool) {
		w := s.orders.Begin(a)
		if bad {
			w.Refused()
		}
		s.NewView("backup").Read(s.orders, as(w, id(1, 1)))
	}},
	{"K1", "read, then refused", func(s story, bad bool) {
		w, other := s.orders.Begin(a), s.orders.Begin(a)
		s.orders.NewCursor().Read(as(w, id(1, 1)), false)
		pick(bad, other, w).Refused()
	}},
	{"K2", "below the key's last ID", func(s story, bad bool) {
		s.add(a, 5, 1)
		s.add(pick(bad, d, a), 4, pick[uint64](bad, 0, 1))
	}},
	{"K2", "overtaken in a pipeline", func(s story, bad bool) {
		first, second := s.orders.Begin(a), s.orders.Begin(a)
		first.Acked(id(5, 1), nil)
		second.Acked(id(4, 1), pick(bad, nil, first))
	}},
	{"K2", "foreign partition", func(s story, bad bool) { s.add(a, 1, pick[uint64](bad, 2001, 2000)) }},
	{"K2", "large sequence number", func(s story, bad bool) { s.add(a, 1, pick[uint64](bad, 999_999_001, 1_000_000_001)) }},
	{"K2", "child before SCALE", func(s story, bad bool) {
		if !bad {
			s.orders.Scaling(4)
		}
		s.add(a, 1, 3)
	}},
	{"K2", "parent after SCALE", func(s story, bad bool) {
		s.orders.Scaling(4)
		early := s.orders.Begin(a)
		s.orders.Scaled()
		pick(bad, early, s.orders.Begin(a)).Acked(id(1, 1), nil)
	}},
	{"K3", "falling IDs", func(s story, bad bool) {
		x, y := s.add(d, 1, 0), s.add(a, 1, 1)
		s.orders.NewCursor().Read(pick(bad, entries(x, y), entries(y, x)), true)
	}},
	{"K3", "skipped", func(s story, bad bool) {
		x, y := s.add(d, 1, 0), s.add(a, 1, 1)
		s.orders.NewCursor().Read(entries(pick(bad, x, y)), false)
	}},
	{"K3", "early end", func(s story, bad bool) {
		c := s.orders.NewCursor()
		c.Begin()
		s.add(a, 1, 1)
		if bad {
			c.Begin()
		}
		c.Read(nil, true)
	}},
	{"K3", "unknown write behind a cursor", func(s story, bad bool) {
		late, w := s.orders.Begin(d), s.add(a, 5, 1)
		s.orders.NewCursor().Read(entries(w), true)
		s.end(pick(bad, append(entries(w), as(late, id(6, 0))...), append(as(late, id(5, 0)), entries(w)...))...)
	}},
	{"K3", "below the greatest ID", func(s story, bad bool) {
		early := s.orders.Begin(d)
		s.orders.Greatest(id(5, 1))
		pick(bad, early, s.orders.Begin(d)).Acked(id(5, 0), nil)
	}},
	{"K4", "two pending", func(s story, bad bool) {
		g, x, y := s.orders.NewGroup("g", true), s.add(a, 1, 1), s.add(a, 2, 1)
		s.deliver(g, x)
		if !bad {
			s.ack(g, x)
		}
		s.deliver(g, y)
		s.deliver(g, x) // a slow reply
		s.ack(g, x, y)
		s.end(entries(x, y)...)
	}},
	{"K4", "out of order", func(s story, bad bool) {
		g, x, y := s.orders.NewGroup("g", true), s.add(a, 1, 1), s.add(a, 2, 1)
		for _, w := range pick(bad, []*Write{x, y}, []*Write{y, x}) {
			s.deliver(g, w)
			s.ack(g, w)
		}
		s.end(entries(x, y)...)
	}},
	{"K5", "child before parent", func(s story, bad bool) {
		g, x := s.orders.NewGroup("g", false), s.add(a, 1, 1)
		s.orders.Scaling(4)
		s.deliver(g, s.add(a, 2, 3))
		g.Delivered(entries(x), s.now(), bad) // a claim, if the first reply was lost
	}},
	{"G1", "never delivered", func(s story, bad bool) {
		g, x, y := s.orders.NewGroup("g", false), s.add(a, 1, 1), s.add(a, 2, 1)
		s.deliver(g, pick(bad, []*Write{x, y}, []*Write{x})...)
		s.end(entries(x, y)...)
	}},
	{"G3", "delivered after XACK", func(s story, bad bool) {
		g, w := s.orders.NewGroup("g", true), s.add(a, 1, 1)
		s.deliver(g, w)
		before := s.now()
		g.Acked([]*Write{w})
		g.Delivered(entries(w), pick(bad, before, s.now()), false)
	}},
	{"T1", "torn", func(s story, bad bool) {
		s.transfer() // absent
		order, line := s.transfer()
		v := s.NewView("backup")
		v.Read(s.orders, as(order, id(1, 1)))
		v.Read(s.ledger, pick(bad, as(line, id(1, 0)), nil))
		v.CheckRestored()
	}},
	{"T1", "XACK without XADD", func(s story, bad bool) { s.restored(true, !bad) }},
	{"T1", "XADD without XACK", func(s story, bad bool) { s.restored(false, bad) }},
}

func newStory() story {
	m := New(check.NewProblems(), &Tally{})
	return story{m, m.NewStream("orders", 2), m.NewStream("ledger", 0)}
}

func TestStories(t *testing.T) {
	for _, c := range stories {
		t.Run(c.invariant+" "+c.name, func(t *testing.T) {
			for _, bad := range []bool{false, true} {
				s := newStory()
				c.tell(s, bad)
				found, n := s.problems.All()
				if n > 0 != bad || slices.ContainsFunc(found, func(p check.Problem) bool { return p.Invariant != c.invariant }) {
					t.Errorf("bad is %v, and the violations are %+v", bad, found)
				}
			}
		})
	}
}

func TestLagIsCounted(t *testing.T) {
	s := newStory()
	g := s.orders.NewGroup("g", false)
	s.deliver(g, s.add(a, 1, 1))
	s.add(a, 2, 1) // the only entry that is undelivered and whose key moves
	s.add(d, 3, 0)
	s.orders.Scaling(4)
	s.orders.Scaled()
	if n, unseen := s.tally.Counts()[SawLag], s.tally.Unseen(); n != 1 || slices.Contains(unseen, SawLag) || !slices.Contains(unseen, SawWhole) {
		t.Errorf("a lag of %d; unseen: %q", n, unseen)
	}
}
