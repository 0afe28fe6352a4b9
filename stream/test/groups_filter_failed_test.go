package test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/state"
	"millrace/state/statetest"
)

// unfilteredRig has a group whose filter has failed on so many entries.
func unfilteredRig(t *testing.T, options string, entries int) *statetest.Rig {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM " + options)
	r.Do("XGROUP CFGSET s g FILTER int(f.k)>0")
	fillOrdered(r, 1, entries, func(int) string { return "1.5" })
	for range 1 + entries/2000 {
		wantOrdered(r)
	}
	wantAvailable(r, 0)
	return r
}

func TestMendedFilterDeliversInBoundedSteps(t *testing.T) {
	const entries = 12_000
	r := unfilteredRig(t, "FAIR k KEY-PENDING OFF", entries)
	r.Do("XGROUP CFGSET s g FILTER f.k!=''")
	wantAvailable(r, 1)
	argv := statetest.Argv(strings.Fields(orderedRead)...)
	c, _ := state.Lookup(argv)
	if ops, _ := r.WorksOn(argv); ops > c.Work.Most(len(argv), 1) {
		t.Errorf("a read takes %d operations", ops)
	}
	for next := 1; next <= entries; {
		got := orderedNumbers(r.Do(orderedRead))
		if len(got) == 0 || got[0] != next || len(got) > entries/2 {
			t.Fatalf("from %d on, a read answers %d entries", next, len(got))
		}
		next += len(got)
	}
	wantOrdered(r)
	wantAvailable(r, 0)
	checkOrdered(r)
}

func TestUnfilteredEntriesSurviveRestore(t *testing.T) {
	for _, options := range []string{"", "ORDERED k"} {
		r := unfilteredRig(t, options, 1)
		r.Do("XGROUP CFGSET s g FILTER OFF")
		restore := [][]byte{[]byte("RESTORE"), []byte("s"), []byte("0"), r.Do("DUMP s").Str, []byte("REPLACE")}
		older := statetest.NewRig(t)
		older.State.SetLevel(level.Six)
		if !older.Run(restore).IsErr() {
			t.Error("level 6 takes a state that release 1.2 does not know")
		}
		if v := r.Run(restore); v.IsErr() {
			t.Fatalf("%s", v.Str)
		}
		checkOrdered(r)
		wantOrdered(r, 1)
		checkOrdered(r)
	}
}

func TestFilterFailsInAPartition(t *testing.T) {
	r := newChangeRig(t)
	r.change("XPART CREATE s 2 BY k", "XGROUP CREATE s g 0 ORDERED k MAX-PENDING 1", "XGROUP CFGSET s g FILTER int(f.k)>0")
	id := r.add(keyIn(1, 2))
	r.wantRead(1) // it asks for an allowance
	r.wantRead(1)
	r.expect(1, "XPENDING @s g RETRY - + 1", "spent")
	r.change("XPART SCALE s 4", "XGROUP CFGSET s g FILTER OFF")
	for range 3 {
		if strings.Contains(changeText(r.on("s", 1, readAsG)), id) {
			return
		}
		r.settle(time.Second)
	}
	t.Error("the entry does not come")
}

// No worker could acknowledge an unfiltered entry, so it leaves the group with the stream.
func TestUnfilteredEntriesGoWhenDeleted(t *testing.T) {
	for deletion, missed := range map[string]int{
		"XTRIM s MAXLEN 100":                               200,
		"XTRIM s MINID ~ 250":                              200,
		"XCFGSET s TRIM-MAXLEN 100 TRIM-REFS KEEPREF":      200,
		"XGROUP CFGSET s g FILTER OFF; XTRIM s MAXLEN 100": 200,
		"XDEL s " + statetest.IDList(1, 200, 1):            0,
	} {
		for _, options := range []string{"", "ORDERED k"} {
			if options != "" && strings.Contains(deletion, "MINID") { // it is careful
				continue
			}
			r := spareRig{unfilteredRig(t, options, 300)}
			r.script(deletion)
			settle(r.Rig, 2000)
			r.WantShown("XPENDING s g", `[:100, "201-0"`)
			r.wantMissed(missed)
			r.Check(t)
		}
	}
}

func TestUnfilteredEntriesGoWithACap(t *testing.T) {
	r := spareRig{unfilteredRig(t, "", 1)}
	for i := 2; i <= 50; i++ {
		r.script(fmt.Sprint("XADD s MAXLEN 5 ", i, " k 1.5; ", orderedRead))
	}
	r.WantShown("XPENDING s g", `[:5, "46-0"`)
	r.wantMissed(45)
	r.Check(t)
}

func TestUnfilteredEntriesGoWithColdBlocks(t *testing.T) {
	cold := withCold(t)
	r := spareRig{cold.Rig}
	r.script("XGROUP CREATE s g 0; XGROUP CFGSET s g FILTER int(f.f)>0")
	for range 20 {
		cold.do("XREADGROUP GROUP g c STREAMS s >")
	}
	r.WantShown("XPENDING s g", `[:105, "1-0"`)
	r.script("XTRIM s MAXLEN 3")
	r.WantShown("XPENDING s g", `[:3, "103-0"`)
	r.wantMissed(102)
}
