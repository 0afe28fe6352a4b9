package check

import "testing"

func TestQueue(t *testing.T) {
	pop := func(q *Queue, element string, nearFault bool) {
		p := q.Popper()
		p.Got(element, 0)
		if p.Worked(SettleTime - 1); nearFault {
			p.Troubled()
		}
		p.Worked(SettleTime)
	}
	for _, c := range []struct {
		name, broken string
		history      func(q *Queue)
	}{
		{"popped once", "", func(q *Queue) { pop(q, "acked", false); q.Drained() }},
		{"lost", "Q1", func(q *Queue) { q.Drained() }},
		{"lost by a client that gave up", "", func(q *Queue) { q.Abandoned(); q.Drained() }},
		{"unknown push", "", func(q *Queue) { pop(q, "unknown", false) }},
		{"refused push", "Q2", func(q *Queue) { pop(q, "refused", false) }},
		{"refused after the pop", "Q2", func(q *Queue) { pop(q, "unknown", false); q.Pushed("unknown", false) }},
		{"never pushed", "Q2", func(q *Queue) { pop(q, "other", false) }},
		{"twice", "Q3", func(q *Queue) { pop(q, "acked", false); pop(q, "acked", false) }},
		{"twice near a fault", "", func(q *Queue) { pop(q, "acked", true); pop(q, "acked", false) }},
		{"moved", "", func(q *Queue) { q.Moved([]string{"acked", "unknown"}) }},
		{"not moved", "Q4", func(q *Queue) { q.Moved(nil) }},
		{"moved twice", "Q4", func(q *Queue) { q.Moved([]string{"acked", "acked"}) }},
		{"a move answered twice", "Q4", func(q *Queue) { pop(q, "acked", true); pop(q, "acked", true); q.Moved([]string{"acked"}) }},
	} {
		p := NewProblems()
		q := NewQueue("q", p)
		for _, element := range []string{"acked", "refused", "unknown"} {
			q.Pushing(element)
		}
		q.Pushed("acked", true)
		q.Pushed("refused", false)
		c.history(q)
		all, _ := p.All()
		broken := ""
		for _, problem := range all {
			broken += problem.Invariant
		}
		if broken != c.broken {
			t.Errorf("%s: %v, want %q", c.name, all, c.broken)
		}
	}
}
