package script_test

import (
	"crypto/sha1"
	"fmt"
	"strings"
	"testing"

	"millrace/state/script"
	"millrace/state/statetest"
)

// tally has the counts of scripts by their sources.
type tally map[string]script.Counts

func (tally) Now() int64 { return 0 }

func (t tally) Count(_ [20]byte, source []byte, c script.Counts) {
	sum := t[string(source)]
	t[string(source)] = script.Counts{Calls: sum.Calls + c.Calls, Units: sum.Units + c.Units, OverBudget: sum.OverBudget + c.OverBudget, Errors: sum.Errors + c.Errors}
}

// The refusal of an EXEC names and counts the script that was running. Only the replica that has proposed a record counts.
func TestObserver(t *testing.T) {
	const cheap, failing, large = `return 1`, `return redis.call('nosuch')`, `return #string.rep('x', 2^29)`
	c, counts := statetest.Caller{Rig: statetest.NewRig(t)}, tally{}
	c.State.CountScripts(counts)
	for _, proposed := range []bool{true, false} {
		c.State.SetProposed(proposed)
		got := c.Apply(c.Words(cheap, "0"), c.Words(failing, "0"), c.Words(large, "0"), c.Words(cheap, "0"))[0].Str
		if !strings.HasPrefix(string(got), "OVERBUDGET") || !strings.Contains(string(got), fmt.Sprintf("%x", sha1.Sum([]byte(large)))) {
			t.Errorf("the EXEC answers %s", got)
		}
	}
	for source, want := range (tally{cheap: {Calls: 1}, failing: {Calls: 1, Errors: 1}, large: {Calls: 1, OverBudget: 1}}) {
		got := counts[source]
		if want.Units = got.Units; got != want || got.Units == 0 {
			t.Errorf("%s: %+v", source, got)
		}
	}
}
