package collection_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/state/statetest"
)

// Range tombstones leave the same members as single ones, and take less of the budget of memory.
func TestRunsGoByRanges(t *testing.T) {
	const members, memberBytes = 150, 20_000
	for _, tc := range []struct {
		removal string
		copies  float64 // of the removed members, that the writes may take
	}{
		{"ZREMRANGEBYRANK z 0 -2", 0.1},
		{"ZREMRANGEBYRANK z 3 -5", 0.2},
		{"ZREMRANGEBYRANK z 70 -1", 1.2},
		{"ZREMRANGEBYSCORE z (2 40", 0.5},
		{"ZPOPMAX z 140", 1.2},
		{"ZPOPMIN z 1000", 1.2},
	} {
		var results []string
		for _, l := range []uint8{level.RunsDeleteRanges - 1, level.RunsDeleteRanges} {
			r := statetest.NewRig(t)
			r.State.SetLevel(l)
			add := []string{"ZADD", "z", "0", strings.Repeat("0", 70_000), "20", strings.Repeat("1", 70_000)} // long members, at the edge and within
			for i := range members {
				add = append(add, fmt.Sprint(i/3), fmt.Sprint(i, strings.Repeat("x", memberBytes)))
			}
			r.Run(statetest.Argv(add...))
			replies := r.Apply(statetest.Commands(tc.removal, "ZCARD z")...)
			removed := members + 2 - int(replies[1].Int)
			if copies := float64(r.State.LastCall().Memory.Held) / float64(removed*memberBytes); (copies <= tc.copies) != (l == level.RunsDeleteRanges) {
				t.Errorf("%s at level %d takes %.2f copies", tc.removal, l, copies)
			}
			r.Check(t)
			replies = append(replies, r.Do("ZRANGE z 0 -1 WITHSCORES"), r.Run(statetest.Argv(add...)))
			results = append(results, string(resp.Encode(resp.Array(replies...), 2)))
		}
		if results[0] != results[1] {
			t.Errorf("%s leaves other members with range tombstones", tc.removal)
		}
	}
}
