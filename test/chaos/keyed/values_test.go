package keyed

import (
	"testing"
	"time"

	"millrace/test/chaos/check"
)

func TestCounter(t *testing.T) {
	for name, tell := range map[string]func(c *Counter, bad bool){
		"one result twice": func(c *Counter, bad bool) {
			first, second := c.Begin(), c.Begin()
			c.Raised(second, 2)
			c.Raised(first, pick[int64](bad, 1, 2))
		},
		"an increment does not pass a read": func(c *Counter, bad bool) {
			c.Begin()
			c.Read(c.Floor(), 1)
			c.Raised(c.Begin(), pick[int64](bad, 2, 1))
		},
		"an increment is lost": func(c *Counter, bad bool) {
			floor := c.Floor()
			c.Raised(c.Begin(), 1)
			c.Read(pick(bad, floor, c.Floor()), 0)
		},
		"an unknown increment runs twice": func(c *Counter, bad bool) {
			c.Begin()
			c.Raised(c.Begin(), 1)
			c.Read(c.Floor(), pick[int64](bad, 2, 3))
		},
		"an aborted transaction runs": func(c *Counter, bad bool) {
			if c.Begin(); bad {
				c.Aborted()
			}
			c.Read(c.Floor(), 1)
		},
	} {
		tellTwice(t, "V1", name, func(p *check.Problems, bad bool) { tell(NewCounter("n", SawIncr, p, &Tally{}), bad) })
	}
}

// lookAt returns a reply in a second of the run, with right clocks.
func lookAt(second int, value string) Look {
	at := time.Duration(second) * time.Second
	return Look{Value: value, Sent: at, Answered: at + time.Millisecond, Clocks: true}
}

func TestLock(t *testing.T) {
	const won = "3:0" // in second 1
	keep := func(l *Lock, from, to int) {
		for second := from; second <= to; second++ {
			l.Read(lookAt(second, won))
		}
	}
	for _, tc := range []struct {
		invariant, name string
		ttl             time.Duration
		tell            func(l *Lock, bad bool)
	}{
		{"V2", "gone early", 8 * time.Second, func(l *Lock, bad bool) { l.Read(lookAt(pick(bad, 5, 3), "")) }},
		{"V2", "gone early, unless a clock was wrong", 8 * time.Second, func(l *Lock, bad bool) {
			look := lookAt(2, won)
			look.Clocks = bad
			l.Read(look)
			l.Read(lookAt(3, ""))
		}},
		{"V2", "stays", 8 * time.Second, func(l *Lock, bad bool) { keep(l, 2, pick(bad, 13, 15)) }},
		{"V2", "stays, unless nobody looked at the clocks", 8 * time.Second, func(l *Lock, bad bool) { keep(l, pick(bad, 9, 2), 15) }},
		{"V2", "stays after an outage", 8 * time.Second, func(l *Lock, bad bool) { keep(l, 9, pick(bad, 22, 23)) }},
		{"V2", "an unknown SET runs late", 8 * time.Second, func(l *Lock, bad bool) {
			value := l.Begin(2 * time.Second)
			keep(l, 2, 9)
			for second := 10; second <= pick(bad, 22, 24); second++ {
				l.Read(lookAt(second, value))
			}
		}},
		{"V2", "a long life ends with a wrong clock", 24 * time.Hour, func(l *Lock, bad bool) {
			look := lookAt(100, pick(bad, won, ""))
			look.Clocks = false
			l.Read(look)
		}},
		{"V2", "SET NX wins twice", 24 * time.Hour, func(l *Lock, bad bool) {
			l.Begin(2 * time.Second)
			l.Answered(lookAt(2, pick(bad, won, "")))
		}},
		{"V2", "a SET NX that has lost writes", time.Second, func(l *Lock, bad bool) {
			value := l.Begin(2 * time.Second)
			l.Answered(lookAt(2, pick(bad, "", won)))
			l.Read(lookAt(3, value))
		}},
		{"V2", "a refused SET writes", time.Second, func(l *Lock, bad bool) {
			value := l.Begin(2 * time.Second)
			if bad {
				l.Refused()
			}
			l.Read(lookAt(3, value))
		}},
		{"V4", "a value of another database", time.Second, func(l *Lock, bad bool) { l.Read(lookAt(2, pick(bad, won, "0:0"))) }},
	} {
		tellTwice(t, tc.invariant, tc.name, func(p *check.Problems, bad bool) {
			l := NewLock(Key{3, "lock"}, tc.ttl, p, &Tally{})
			l.Begin(time.Second)
			l.Answered(lookAt(1, ""))
			tc.tell(l, bad)
		})
	}
}

func TestSet(t *testing.T) {
	const first, second = "3:0", "3:1" // the first one is acked
	for _, tc := range []struct {
		invariant, name string
		tell            func(s *Set, bad bool) []string
	}{
		{"V3", "lost", func(s *Set, bad bool) []string {
			if change, _ := s.Remove(0); bad {
				change.Refused()
			}
			return nil
		}},
		{"V3", "back after SREM", func(s *Set, bad bool) []string {
			if change, _ := s.Remove(0); bad {
				change.Acked(1)
			}
			return []string{first}
		}},
		{"V3", "refused", func(s *Set, bad bool) []string {
			if change := s.Add(); bad {
				change.Refused()
			}
			s.Read([]string{first})
			return []string{first, second}
		}},
		{"V3", "SADD runs twice", func(s *Set, bad bool) []string {
			s.Add().Acked(pick[int64](bad, 1, 0))
			return []string{first, second}
		}},
		{"V3", "twice", func(_ *Set, bad bool) []string { return []string{first, first}[:pick(bad, 1, 2)] }},
		{"V3", "never sent", func(_ *Set, bad bool) []string { return []string{first, second}[:pick(bad, 1, 2)] }},
		{"V4", "of another database", func(_ *Set, bad bool) []string { return []string{pick(bad, first, "0:0")} }},
	} {
		tellTwice(t, tc.invariant, tc.name, func(p *check.Problems, bad bool) {
			s := NewSet(Key{3, "set"}, p, &Tally{})
			s.Add().Acked(1)
			s.Read(tc.tell(s, bad))
		})
	}
}
