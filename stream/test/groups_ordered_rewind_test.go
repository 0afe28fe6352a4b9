package test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/state"
	"millrace/state/statetest"
)

// locateCalls is the number of calls in the step LOCATE of a stream with two partitions.
const locateCalls = 3

// drainOrdered reads and acknowledges all that the group g has, and returns the numbers of the entries.
func drainOrdered(r *statetest.Rig) (all []int) {
	r.T.Helper()
	for empty := 0; empty < 5; empty++ {
		for _, n := range orderedNumbers(r.Do(orderedRead)) {
			r.Do(fmt.Sprint("XACK s g ", n))
			all, empty = append(all, n), 0
		}
	}
	r.WantShown("XINFO GROUPS s", `"lag", :0`)
	checkOrdered(r)
	return all
}

func TestMoveBackKeepsParkedEntries(t *testing.T) {
	for _, c := range []struct {
		to    string
		level uint8
		want  []int
	}{
		{"0", level.Seven, []int{1, 2, 3, 4, 5}},
		{"3", level.Seven, []int{2, 3, 4, 5}},
		{"5", level.Seven, []int{2, 3, 4, 5}},
		{"$", level.Seven, nil},
		{"6", level.Seven, nil},
		{"3", level.Six, []int{4, 5}},
	} {
		for _, options := range []string{"ORDERED k", "FAIR k KEY-PENDING 1"} {
			r := statetest.NewRig(t)
			r.State.SetLevel(c.level)
			r.Do("XGROUP CREATE s g 0 MKSTREAM " + options)
			fillOrdered(r, 1, 5, oneKey)
			wantOrdered(r, 1)
			r.Do("XGROUP SETID s g " + c.to)
			r.Do("XACK s g 1")
			if c.to == "6" {
				r.Do("XGROUP SETID s g $") // so that the lag is known
			}
			if got := drainOrdered(r); !slices.Equal(got, c.want) {
				t.Errorf("%s, to %s at level %d: got %v, want %v", options, c.to, c.level, got, c.want)
			}
		}
	}
}

// The parked entries after the new position are more than one command may drop, and their keys more than the table holds.
func TestLongMoveBackGoesOnInSteps(t *testing.T) {
	const keys, entries, to = 5000, 20_000, 7000
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, entries, func(n int) string { return strconv.Itoa(n % keys) })
	for range 3 {
		r.Do(orderedRead)
	}
	r.WantShown("XINFO GROUPS s POLICY", `"parked", :15000`)
	within := func(line string) []int {
		argv := statetest.Argv(strings.Fields(line)...)
		c, _ := state.Lookup(argv)
		ops, v := r.WorksOn(argv)
		if v.IsErr() || ops > c.Work.Most(len(argv), 1) {
			t.Errorf("%s takes %d operations, and answers %.40s", line, ops, v.Str)
		}
		return orderedNumbers(r.Run(argv))
	}
	within(fmt.Sprint("XGROUP SETID s g ", to))
	r.WantShown("XINFO GROUPS s POLICY", `"parked", :14500`)
	wantAvailable(r, 1)
	checkOrdered(r)
	r.Run([][]byte{[]byte("RESTORE"), []byte("{s}copy"), []byte("0"), r.Do("DUMP s").Str})
	r.WantShown("XINFO GROUPS {s}copy POLICY", `"parked", :2000`)

	latest := make([]int, keys) // the entry of each key that was acknowledged last
	ack := func(numbers []int) {
		words := []string{"XACK", "s", "g", "0-1"}
		for _, n := range numbers {
			if before := latest[n%keys]; before != max(n-keys, 0) {
				t.Fatalf("%d comes after %d", n, before)
			}
			latest[n%keys] = n
			words = append(words, strconv.Itoa(n))
		}
		r.Run(statetest.Argv(words...))
	}
	var pending []int
	for n := range keys {
		pending = append(pending, n+1)
	}
	ack(pending)
	ack(within(orderedRead))
	for range 10 {
		ack(orderedNumbers(r.Do(orderedRead)))
	}
	if least := slices.Min(latest); least <= entries-keys {
		t.Errorf("a key has ended at %d", least)
	}
	checkOrdered(r)
}

func TestMoveBackSkipsNothingInSlowerPartitions(t *testing.T) {
	for _, options := range []string{"", "ORDERED k"} {
		r := newChangeRig(t)
		r.change("XPART CREATE s 2 BY k", "XGROUP CREATE s g 0 "+options)
		slow := r.add(keyIn(0, 2))
		r.Sleep(time.Second)
		first, second := r.add(keyIn(1, 2)), r.add(keysIn(1, 2, 2)[1])
		r.wantRead(1, first, second)
		r.expect(1, "XACK @s g "+first+" "+second, "2")

		r.change("XGROUP SETID s g " + first)
		r.wantRead(0, slow)
		r.wantRead(1, second)

		r.Sleep(time.Second)
		r.add(keysIn(0, 2, 2)[1])
		r.Sleep(time.Second)
		r.change("XGROUP SETID s g " + r.add(keyIn(1, 2))) // no partition has reached this one
		r.wantRead(0)
		r.wantRead(1)
	}
}

// The child has parked entries of two keys that its parent holds. One key becomes free while the child does not listen.
func TestMoveBackKeepsEntriesOfHeldKeys(t *testing.T) {
	for _, options := range []string{"ORDERED k", "FAIR k KEY-PENDING 1"} {
		r := newHeldRig(t, options)
		r.wantRead(1, r.newer[2])
		r.change("XGROUP SETID s g " + r.newer[2])
		r.expect(0, "XACK @s g "+r.older[0], "1")
		r.wantRead(1, r.newer[0])
		r.expect(0, "XACK @s g "+r.older[1], "1")
		r.wantRead(1, r.newer[1])
	}
}
