package main

import (
	"testing"
	"testing/synctest"
	"time"

	"millrace/test/chaos/check"
)

// TestUntimedExcusesOnlyLateRest checks that a run with -untimed fails for unrest that stays, and not for unrest that ends late.
func TestUntimedExcusesOnlyLateRest(t *testing.T) {
	leaderless, leak := unhealed("no leader"), unrest{"L6", "too many sockets"}
	for _, tc := range []struct {
		unrest       unrest
		lasts        time.Duration
		late, broken string
	}{
		{leaderless, levelWithin / 2, "", ""},
		{leaderless, 2 * levelWithin, "L3", ""},
		{leaderless, time.Hour, "L3", "L5"},
		{leak, 2 * levelWithin, "L3", ""},
		{leak, time.Hour, "L3", "L6"},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, late, broken := check.NewProblems(), "", ""
			p.Late = func(l check.Problem) { late += l.Invariant }
			p.Notify = func(v check.Problem) { broken += v.Invariant }
			awaitRest(p, levelWithin, restPatience, func() unrest {
				if p.Now() < tc.lasts {
					return tc.unrest
				}
				return unrest{}
			})
			if late != tc.late || broken != tc.broken {
				t.Errorf("%s for %v: late by %q and broken %q, want %q and %q", tc.unrest.text, tc.lasts, late, broken, tc.late, tc.broken)
			}
		})
	}
}
