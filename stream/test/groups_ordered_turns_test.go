package test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/state/statetest"
)

// deliveriesUntil lets four workers read in turn, each after it has acknowledged its last entries. It returns how many entries
// they get before the entry n.
func deliveriesUntil(r *statetest.Rig, n, count, most int) (before int) {
	r.T.Helper()
	var held [4][]int
	for i := 0; before < most; i = (i + 1) % len(held) {
		for _, old := range held[i] {
			r.Do(fmt.Sprintf("XACK s g %d-0", old))
		}
		held[i] = orderedNumbers(r.Do(fmt.Sprintf("XREADGROUP GROUP g c%d COUNT %d STREAMS s >", i, count)))
		if at := slices.Index(held[i], n); at >= 0 {
			return before + at
		}
		if len(held[i]) == 0 && count == 1 {
			r.T.Fatal("a worker gets nothing, although four of the keys are free")
		}
		before += len(held[i])
	}
	return before
}

func TestQuietKeyIsServedBesideFlood(t *testing.T) {
	const flood = 20_000
	for name, key := range map[string]func(int) string{
		"mixed":   func(n int) string { return strconv.Itoa(n % 8) },
		"in runs": func(n int) string { return strconv.Itoa((n - 1) / (flood / 8)) },
	} {
		r := statetest.NewRig(t)
		fillOrdered(r, 1, flood, key)
		fillOrdered(r, flood+1, flood+1, func(int) string { return "quiet" })
		last := flood + 1
		for _, option := range []string{"FAIR", "ORDERED"} {
			for _, count := range []int{1, 10} {
				r.Do("XGROUP CREATE s g 0 " + option + " k")
				behind := deliveriesUntil(r, flood+1, count, 100)
				last++
				fillOrdered(r, last, last, strconv.Itoa)
				later := deliveriesUntil(r, last, count, 100)
				if behind >= 100 || later >= 100 {
					t.Errorf("%s, %s, COUNT %d: quiet keys wait for %d and %d deliveries", name, option, count, behind, later)
				}
				r.Do("XGROUP DESTROY s g")
			}
		}
	}
}

// Many quiet keys must not starve the line either, and they are not parked, because that would only cost time.
func TestLineAndPositionTakeTurns(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM FAIR k")
	fillOrdered(r, 1, 5, oneKey)
	got := orderedNumbers(r.Do("XREADGROUP GROUP g c COUNT 1 STREAMS s >"))
	fillOrdered(r, 6, 2000, strconv.Itoa)
	for range 6 {
		got = append(got, orderedNumbers(r.Do("XREADGROUP GROUP g c COUNT 1 STREAMS s >"))...)
	}
	if want := []int{1, 2, 6, 3, 7, 4, 8}; !slices.Equal(got, want) {
		t.Errorf("the reads answer %v, not %v", got, want)
	}
	if policy := changeText(r.Do("XINFO GROUPS s POLICY")); !strings.Contains(policy, "parked 1 ") {
		t.Errorf("the group has %s", policy)
	}
	r.Check(t)
}

func TestOrderedGroupOfLevelThree(t *testing.T) {
	const read = "XREADGROUP GROUP g c COUNT 1 STREAMS s >"
	r := statetest.NewRig(t)
	r.State.SetLevel(3)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 6, oneKey)
	r.Do(orderedRead)
	fillOrdered(r, 7, 7, strconv.Itoa)
	got := []int{1}
	for i := range 6 {
		if i == 2 {
			r.State.SetLevel(4)
		}
		r.Do(fmt.Sprintf("XACK s g %d-0", got[i]))
		got = append(got, orderedNumbers(r.Do(read))...)
	}
	if want := []int{1, 2, 3, 4, 7, 5, 6}; !slices.Equal(got, want) {
		t.Errorf("the reads answer %v, not %v", got, want)
	}
	r.Check(t)
}
