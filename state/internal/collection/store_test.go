package collection_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/state/statetest"
)

// TestStoreLarge combines more members than a single write may otherwise walk over.
func TestStoreLarge(t *testing.T) {
	r := statetest.NewLargeRig(t)
	fillSet(r, "m", 12_000)
	r.Do("RENAME s {s}all")
	long := strings.Repeat("j", inline+1)
	run(r, "SADD", "{s}all", long)
	run(r, "SADD", "{s}few", long, "m7", "other")
	r.WantShown("SUNIONSTORE {s}d {s}all {s}few", ":12002")
	r.WantShown("SDIFFSTORE {s}d {s}d {s}few", ":11999")
	r.WantShown("ZUNIONSTORE {s}z 2 {s}all {s}few WEIGHTS 1 2", ":12002")
	r.WantShown("ZINTERSTORE {s}z 2 {s}z {s}all", ":12001")
	if got := texts(r.Do("ZRANGEBYSCORE {s}z 4 4")); fmt.Sprint(got) != fmt.Sprint([]string{long, "m7"}) {
		t.Errorf("both sets have %s", brief(got...))
	}
	r.Check(t)
}

// TestStoreBeyondBudget ends a command while it reads, and while it writes. Neither may leave a trace.
func TestStoreBeyondBudget(t *testing.T) {
	r := statetest.NewRig(t)
	fillSet(r, "m", 1000)
	r.Do("SET {s}d old")
	before := r.Records()
	for _, budget := range [][2]int{{500, 0}, {2500, 0}, {0, 50_000}, {0, 150_000}} {
		r.State.LowerBudgets(budget[0], budget[1])
		for _, line := range []string{"SUNIONSTORE {s}d s", "ZINTERSTORE s 1 s"} {
			if r.WantShown(line, "has changed nothing"); r.Records() != before {
				t.Fatalf("%s with the budget %v has changed the state", line, budget)
			}
		}
	}
}

func TestStoreNeedsItsLevel(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.StoreCommands - 1)
	r.WantShown("SUNIONSTORE s s", string(keyspace.ErrEarly.Str))
}
