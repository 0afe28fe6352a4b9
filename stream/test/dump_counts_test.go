package test

import (
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
)

// Release 1.2 refuses a payload with counts, so its level must neither write nor take one.
func TestPayloadsHaveCountsFromTheirLevelOn(t *testing.T) {
	rigAt := func(at uint8) *statetest.Rig {
		r := statetest.NewRig(t)
		r.State.SetLevel(at)
		for _, line := range []string{"XGROUP CREATE a g 0 MKSTREAM", "XADD a 1-1 k v", "XADD a 2-1 k v", "XTRIM a MAXLEN 1"} {
			r.Do(line)
		}
		return r
	}
	older, newer := rigAt(level.Six), rigAt(level.CopiesKeepCounts)
	counted := newer.Do("DUMP a").Str
	newer.Restore(counted)
	newer.WantShown("XINFO GROUPS s POLICY", newer.Show("XINFO GROUPS a POLICY"))
	newer.Check(t)

	older.Restore(counted)
	if older.Do("EXISTS s").Int != 0 {
		t.Error("level 6 takes a payload with counts")
	}
	if reply := older.Restore(older.Do("DUMP a").Str); older.Do("EXISTS s").Int != 1 {
		t.Errorf("level 6 refuses its own payload with %s", reply)
	}
}
