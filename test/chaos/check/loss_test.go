package check

import (
	"slices"
	"testing"
	"time"
)

// TestLoss lets a client miss an entry while a node runs out of memory, in a round in which a disk forgot.
func TestLoss(t *testing.T) {
	const long, short = 12 * time.Second, 5 * time.Second
	for _, tc := range []struct {
		name     string
		f        Forgetting
		accepted bool
		want     []string
	}{
		{"a conflict within the limit", Forgetting{Away: long, Conflict: true}, true, []string{"L4"}},
		{"a warning within the limit", Forgetting{Away: long, MaybeLost: true}, true, []string{"L4"}},
		{"an intact leader gives its records up", Forgetting{Away: long, LeaderIntact: true, MaybeLost: true}, false, []string{"L4", "S1"}},
		{"silent within the limit", Forgetting{Away: long}, false, []string{"L4", "S1"}},
		{"all nodes up", Forgetting{Conflict: true}, false, []string{"F10", "L4", "S1"}},
		{"back within the wait", Forgetting{Away: short, Conflict: true}, false, []string{"F10", "L4", "S1"}},
		{"a witness is up", Forgetting{Away: long, Witnessed: true, Conflict: true}, false, []string{"F10", "L4", "S1"}},
		{"a warning outside the limit", Forgetting{Away: short, MaybeLost: true}, false, []string{"L4", "S1"}},
	} {
		p := NewProblems()
		if tc.f.WithinLimit() {
			p.Doubt()
		}
		p.Add("S1", "lost")
		p.Add("L4", "too much memory")
		accepted := p.Judge(tc.f, "round 1")
		kept, n := p.All()
		var got []string
		for _, k := range kept {
			got = append(got, k.Invariant)
		}
		slices.Sort(got)
		if accepted != tc.accepted || !slices.Equal(got, tc.want) || n != len(tc.want) {
			t.Errorf("%s: accepted %v with %d violations %v, want %v and %v", tc.name, accepted, n, got, tc.accepted, tc.want)
		}
	}
}

// TestDoubtIsBounded checks that a loss excuses nothing before the doubt or after its clients have ended.
func TestDoubtIsBounded(t *testing.T) {
	p := NewProblems()
	p.Add("S1", "before")
	p.Doubt()
	p.Add("S1", "meanwhile")
	p.Judge(Forgetting{Away: VoteWait, Conflict: true}, "round 1")
	p.Add("S6", "while the clients stop")
	if _, excused := p.Trust(); excused != 2 {
		t.Errorf("%d violations were excused, want 2", excused)
	}
	p.Add("S1", "afterwards")
	if kept, n := p.All(); n != 2 || kept[0].Text != "before" || kept[1].Text != "afterwards" {
		t.Errorf("%d violations: %+v", n, kept)
	}

	p.Doubt()
	for range 2 * MaxProblems {
		p.Add("S1", "unreported")
	}
	p.Judge(Forgetting{Away: VoteWait}, "round 2")
	if kept, n := p.All(); n != 2+2*MaxProblems || len(kept) != MaxProblems {
		t.Errorf("%d violations, of which %d are kept", n, len(kept))
	}
}
