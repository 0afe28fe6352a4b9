package streams_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/state/statetest"
)

// TestLastDeliveriesAreAlone runs steps of the form "command => IDs", and "+ms" for the clock. The stream has seven entries.
func TestLastDeliveriesAreAlone(t *testing.T) {
	const (
		read    = "XREADGROUP GROUP g w COUNT 1 STREAMS s >"
		history = "XREADGROUP GROUP g w STREAMS s 0"
		oneIsUp = read + " => 1; " + read + " => 2; XNACK s g FAIL IDS 1 1-0; "
	)
	for _, tc := range []struct{ name, policy, steps string }{
		{"a busy consumer drains", "ACK-TIMEOUT 10s", oneIsUp + read + " => 3; +1000; " + read + " =>; XACK s g 2 3; " +
			read + " => 1; " + read + " =>; XACK s g 1; " + read + " => 4"},
		{"a long job ends the attempt", "ACK-TIMEOUT 10s", oneIsUp + "+1000; " + read + " =>; +8000; XCLAIM s g w 0 2 JUSTID; +3000; " + read + " => 3"},
		{"retries behind it come", "MAX-DELIVERIES 3", oneIsUp + "XNACK s g FAIL IDS 1 1-0 RETRYCOUNT 2; +1; " + read + " => 3; XNACK s g FAIL IDS 1 2-0; " + read + " => 2"},
		{"a timeout frees the name", "ACK-TIMEOUT 10s", read + " => 1; " + read + " => 2; +10000; " + read + " => 1; " + read + " =>; +10000; " + read + " => 3"},
		{"so does a minute without one", "", oneIsUp + "XACK s g 2; " + read + " => 1; +59999; " + read + " =>; +1; " + read + " => 3"},
		{"a history releases", "", read + " => 1; " + read + " => 2; " + history + " => 2; " + read + " =>; XACK s g 2; " + read + " => 1"},
		{"moved back", "", read + " => 1; " + read + " => 2; XGROUP SETID s g 1; " + read + " => 3; XACK s g 1 3; " + read + " => 2"},
		{"claims", "", oneIsUp + "XCLAIM s g w 0 1 =>; XCLAIM s g x 0 1 2 => 1; XAUTOCLAIM s g x 0 2 =>; XACK s g 1; XAUTOCLAIM s g x 0 0 => 2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := statetest.NewRig(t)
			r.Do("XGROUP CREATE s g 0 MKSTREAM")
			addSized(r, "s", 7, 1)
			r.Do("XGROUP CFGSET s g MAX-DELIVERIES 2")
			r.Do("XGROUP CFGSET s g PAUSED NO " + tc.policy)
			for i, step := range strings.Split(tc.steps, "; ") {
				r.State.Reset() // what a consumer holds must be stored
				var ms int64
				if _, err := fmt.Sscanf(step, "+%d", &ms); err == nil {
					r.NowMS += ms
					continue
				}
				line, want, checked := strings.Cut(step, " =>")
				v := r.Do(line)
				switch {
				case v.IsErr():
					t.Fatalf("%s: %s", line, v.Str)
				case strings.HasPrefix(line, "XAUTOCLAIM"):
					v = v.Elems[1]
				case strings.HasPrefix(line, "XREADGROUP") && !v.IsNull():
					v = v.Elems[1]
				}
				got := ""
				for _, e := range v.Elems {
					if checked {
						got += " " + strings.TrimSuffix(string(e.Elems[0].Str), "-0")
					}
				}
				if got != want {
					t.Fatalf("step %d, %s: got%s, want%s", i, line, got, want)
				}
			}
			r.Check(t)
		})
	}
}

// The one worker still owns all entries that have timed out, and gets new ones between their last deliveries.
func TestGroupDrainsAfterAnOutage(t *testing.T) {
	const failed = 20 * 256
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	r.Do("XGROUP CFGSET s g MAX-DELIVERIES 2 ACK-TIMEOUT 10s")
	addSized(r, "s", failed+100, 1)
	r.Do(fmt.Sprint("XREADGROUP GROUP g w COUNT ", failed, " STREAMS s >"))
	r.NowMS += 20_000
	for done := range failed + 100 {
		ids, _ := idsByStream(t, r.Do("XREADGROUP GROUP g w COUNT 1 STREAMS s >"))
		if len(ids["s"]) != 1 {
			t.Fatalf("after %d entries, the worker gets %v", done, ids)
		}
		r.Do("XACK s g " + ids["s"][0])
	}
	r.Check(t)
}
