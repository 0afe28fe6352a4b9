package keyed

import (
	"testing"

	"millrace/test/chaos/check"
)

func TestBacklog(t *testing.T) {
	acked, other := Entry{ID: id(1, 0), Payload: "0"}, Entry{ID: id(2, 0), Payload: "1"}
	one := []Entry{acked}
	for _, tc := range []struct {
		invariant, name string
		tell            func(b *Backlog, bad bool)
	}{
		{"P1", "lost", func(b *Backlog, bad bool) {
			if !bad {
				b.Answering(acked, false)
			}
			b.Check(nil, nil)
		}},
		{"P1", "added in spite of FULL", func(b *Backlog, bad bool) {
			if n := b.Begin(); bad {
				b.Full(n)
			}
			b.Answering(other, false)
			b.Check(one, nil)
		}},
		{"P1", "too long", func(b *Backlog, bad bool) { b.Length(pick[int64](bad, 2, 3)) }},
		{"P2", "no letter", func(b *Backlog, bad bool) {
			b.Answering(acked, true)
			b.Check(nil, pick(bad, one, nil))
		}},
		{"P2", "two letters", func(b *Backlog, bad bool) {
			b.Answering(acked, true)
			b.Check(one, pick(bad, one, []Entry{acked, acked}))
		}},
		{"P2", "a letter without a rejection", func(b *Backlog, bad bool) {
			b.Answering(acked, !bad)
			b.Check(nil, one)
		}},
		{"P2", "a paused group delivers", func(b *Backlog, bad bool) {
			if b.Paused(); !bad {
				b.Resumed(true)
			}
			b.Delivered(one)
		}},
		{"P2", "an unknown PAUSED NO ends two pauses", func(b *Backlog, bad bool) {
			b.Resumed(false)
			for range pick(bad, 1, 2) {
				b.Paused()
				b.Delivered(one)
			}
		}},
	} {
		tellTwice(t, tc.invariant, tc.name, func(p *check.Problems, bad bool) {
			b := NewBacklog("backlog", 2, p, &Tally{})
			b.Added(b.Begin())
			tc.tell(b, bad)
		})
	}
}
