package check

import "testing"

func TestLateTakesOnlyBoundsOfTime(t *testing.T) {
	p := NewProblems()
	var late []Problem
	p.Late = func(l Problem) { late = append(late, l) }
	p.Add("L1", "writes stalled")
	p.Add("S1", "a write is lost")
	if kept, n := p.All(); n != 1 || kept[0].Invariant != "S1" {
		t.Errorf("the violations are %v, want only S1", kept)
	}
	if len(late) != 1 || late[0].Invariant != "L1" {
		t.Errorf("late are %v, want only L1", late)
	}
}
