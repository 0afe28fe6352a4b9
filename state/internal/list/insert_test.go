package list_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
)

// inScript is an index of ways.
const inScript = 2

// The lists of TestListsAgainstModel are too short for a LINSERT to open a gap.
func TestLongInsertsAgainstModel(t *testing.T) {
	for seed := range uint64(12) {
		r, rnd := statetest.NewRig(t), rand.New(rand.NewPCG(seed, 0))
		model, at := make([]string, 300+100*seed), 150
		pushNumbers(r, "l", len(model))
		for i := range model {
			model[i] = fmt.Sprint(i)
		}
		for step := range 60 {
			if at >= len(model) || rnd.IntN(2) == 0 {
				at = rnd.IntN(len(model))
			}
			line, v := "", fmt.Sprint("new", step)
			switch kind := rnd.IntN(12); kind {
			case 0:
				line = "LREM l 1 " + model[at]
				model = slices.Delete(model, at, at+1)
			case 1:
				line, model = fmt.Sprint("LPOP l ", at/8), model[at/8:]
			case 2:
				line, model = "RPOPLPUSH l l", slices.Concat(model[len(model)-1:], model[:len(model)-1])
			case 3:
				line, model = fmt.Sprint("LTRIM l 1 ", -1-at/8), model[1:len(model)-at/8]
			default:
				line = fmt.Sprint("LINSERT l ", []string{"BEFORE ", "AFTER "}[kind%2], model[at], " ", v)
				at += kind % 2
				model = slices.Insert(model, at, v)
			}
			ways[min(rnd.IntN(8), inScript)](r, line)
			r.Check(t)
			var got []string
			for _, e := range r.Do("LRANGE l 0 -1").Elems {
				got = append(got, string(e.Str))
			}
			i := rnd.IntN(len(model))
			if !slices.Equal(got, model) || string(r.Do(fmt.Sprint("LINDEX l ", i)).Str) != model[i] {
				t.Fatalf("seed %d, step %d: after %s, the list or its index %d differs from the model", seed, step, line, i)
			}
		}
	}
}

// Bull inserts each job before the last one of the same priority.
func TestInsertsByPriorityMoveLittle(t *testing.T) {
	const waiting, added = 6000, 300
	units := func(featureLevel uint8, priorities int) (sum int) {
		r := statetest.NewLargeRig(t)
		r.State.SetLevel(featureLevel)
		pushNumbers(r, "l", waiting)
		jobs := added
		if featureLevel == level.Four { // each round costs the same
			jobs = priorities
		}
		for i := range jobs {
			pivot := waiting + i - priorities
			if i < priorities {
				pivot = i * waiting / priorities
			}
			if got := ways[inScript](r, fmt.Sprint("LINSERT l BEFORE ", pivot, " ", waiting+i)); got.Int != int64(waiting+i+1) {
				t.Fatalf("job %d: %v", i, got)
			}
			sum += r.State.Spent()
		}
		return sum / jobs
	}
	for _, priorities := range []int{2, 3, 10} {
		if with, without := units(level.InsertsLeaveGaps, priorities), units(level.Four, priorities); with > without/4 {
			t.Errorf("%d priorities: a job takes %d units, and %d without gaps", priorities, with, without)
		}
	}
}

// A script that fitted its budget at level 4 must still fit.
func TestGapCostsNoMoreThanShift(t *testing.T) {
	var units []int
	for _, featureLevel := range []uint8{level.Four, level.InsertsLeaveGaps} {
		r := statetest.NewRig(t)
		r.State.SetLevel(featureLevel)
		pushNumbers(r, "l", 8000)
		ways[inScript](r, "LINSERT l BEFORE 4000 x")
		units = append(units, r.State.Spent())
	}
	if units[1] > units[0] {
		t.Errorf("a gap takes %d units, and a shift %d", units[1], units[0])
	}
}

// Each insert into a gap rewrites both of its neighbours.
func TestNoGapBesideLargeElement(t *testing.T) {
	r := statetest.NewLargeRig(t)
	pushNumbers(r, "l", 200)
	r.Do("RPUSH l " + strings.Repeat("x", 1<<20) + strings.Repeat(" y", 300))
	for range 3 {
		if got := ways[inScript](r, "LINSERT l AFTER 199 new"); got.Int < 500 || r.State.Spent() > 2000 {
			t.Fatalf("LINSERT answers %v for %d units", got, r.State.Spent())
		}
	}
}

// A cancelled job leaves a gap, and so may a push after pops.
func TestGapOpensBesideOtherGaps(t *testing.T) {
	for _, before := range [][]string{
		{"LREM l 1 7990"},
		{"LREM l 1 7990", "LREM l 1 7000"},
		{"LINSERT l AFTER 7499 x", "RPOP l 500", "RPUSH l z"},
	} {
		r := statetest.NewLargeRig(t)
		pushNumbers(r, "l", 8000)
		for _, line := range append(before, "LINSERT l BEFORE 3000 first", "LINSERT l BEFORE first second") {
			ways[inScript](r, line)
		}
		if units := r.State.Spent(); units > 1000 {
			t.Errorf("after %q, the second insert takes %d units", before, units)
		}
		r.Check(t)
	}
}

func TestIndexBetweenOpenedGaps(t *testing.T) {
	r := statetest.NewRig(t)
	pushNumbers(r, "l", 8000)
	for _, line := range []string{"LINSERT l BEFORE 500 x", "LINSERT l BEFORE 7500 y", "LREM l 1 7", "RPOP l 501", "RPUSH l z"} {
		ways[inScript](r, line)
	}
	r.State.Reset()
	if got := ways[inScript](r, "LINDEX l 4000"); string(got.Str) != "4000" || r.State.Spent() > 200 {
		t.Errorf("LINDEX answers %q for %d units", got.Str, r.State.Spent())
	}
	r.Check(t)
	for i := range 150 { // more gaps than a table holds
		expectStarts(r, fmt.Sprint("LREM l 1 ", 10+2*i), ":1", "LINDEX l 4000", fmt.Sprintf(`"%d"`, 4001+i))
	}
	r.Check(t)
}
