package test

import (
	"strings"
	"testing"

	"millrace/state/statetest"
)

// TestRepliesAfterAFailedBatch reads a stream of seven entries, of which the first three were delivered once.
func TestRepliesAfterAFailedBatch(t *testing.T) {
	const fail = "XNACK s g FAIL IDS 3 1-0 2-0 3-0"
	for _, tc := range []struct{ name, kind, policy, event, count, want string }{
		{"last deliveries", "", "MAX-DELIVERIES 2", fail, "2", "1|4 5|2|6 7|3"},
		{"fair group", " FAIR k", "MAX-DELIVERIES 2", fail, "2", "1|4 5|2|6 7|3"},
		{"earlier deliveries", "", "MAX-DELIVERIES 3", fail, "4", "1 2 4 5|3 6 7"},
		{"COUNT 1", "", "MAX-DELIVERIES 3", fail, "1", "1|4|2|5|3|6|7"},
		{"one delivery", "", "MAX-DELIVERIES 1", "XNACK s g SILENT IDS 2 1-0 2-0", "9", "1 2 4 5 6 7"},
		{"moved back", "", "MAX-DELIVERIES 2", "XGROUP SETID s g 1", "9", "2|3|4 5 6 7"},
		{"fair group moved back", " FAIR k", "MAX-DELIVERIES 2", "XGROUP SETID s g 1", "9", "2|3|4 5 6 7"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := statetest.NewRig(t)
			r.Do("XGROUP CREATE s g 0 MKSTREAM" + tc.kind)
			addSized(r, "s", 7, 1)
			r.Do("XGROUP CFGSET s g " + tc.policy)
			r.Do("XREADGROUP GROUP g first COUNT 3 STREAMS s >")
			r.Do(tc.event)
			var replies []string
			for range 9 {
				r.State.Reset() // whose turn it is must be stored
				ids, _ := idsByStream(t, r.Do("XREADGROUP GROUP g w COUNT "+tc.count+" STREAMS s >"))
				if len(ids["s"]) > 0 {
					r.Do("XACK s g " + strings.Join(ids["s"], " "))
				}
				replies = append(replies, strings.ReplaceAll(strings.Join(ids["s"], " "), "-0", ""))
			}
			if got := strings.TrimRight(strings.Join(replies, "|"), "|"); got != tc.want {
				t.Errorf("the replies are %s, want %s", got, tc.want)
			}
			r.Check(t)
		})
	}
}
