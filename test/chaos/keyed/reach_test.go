package keyed

import (
	"testing"
	"time"

	"millrace/test/chaos/check"
)

func TestReach(t *testing.T) {
	rate, places := Limits{Rate: 100, Period: time.Second}, Limits{MaxPending: 20}
	for _, tc := range []struct {
		name   string
		limits Limits
		every  time.Duration
		batch  int // is delivered and acknowledged so often, for five seconds
		broken bool
	}{
		{"a rate in bursts", rate, 1020 * time.Millisecond, 100, false},
		{"an even rate", rate, 100 * time.Millisecond, 9, false},
		{"a fraction of the rate", rate, 100 * time.Millisecond, 8, true},
		{"bursts that are too rare", rate, 2100 * time.Millisecond, 100, true},
		{"nearly all places", places, time.Second, 18, false},
		{"few places at a time", places, 10 * time.Millisecond, 17, true},
	} {
		p := check.NewProblems()
		r := NewReach("g", tc.limits, p, &Tally{}, 0)
		for at := time.Duration(0); at < 5*time.Second; at += tc.every {
			r.Delivered(tc.batch, at)
			r.Acking(tc.batch)
		}
		r.End(5 * time.Second)
		if all, n := p.All(); n > 0 != tc.broken {
			t.Errorf("%s: violations %v", tc.name, all)
		}
	}
}

func TestReachCountsEntriesOnTheirWay(t *testing.T) {
	for _, tc := range []struct {
		name          string
		pending       int
		deliversUntil time.Duration
		broken        bool
	}{
		{"nearly all places", 18, 5 * time.Second, false},
		{"too few places", 17, 5 * time.Second, true},
		{"full and stuck", 20, 2 * time.Second, true},
	} {
		p := check.NewProblems()
		r := NewReach("g", Limits{MaxPending: 20}, p, &Tally{}, 0)
		for at := time.Second; at < 5*time.Second; at += time.Second {
			if at <= tc.deliversUntil {
				r.Delivered(10, at)
				r.Acking(10)
			}
			r.Pending(tc.pending, at)
		}
		r.End(5 * time.Second)
		if all, n := p.All(); n > 0 != tc.broken {
			t.Errorf("%s: violations %v", tc.name, all)
		}
	}
}
