package test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"millrace/state/statetest"
)

// TestLastDeliveriesAreAlone runs steps of the form "command => IDs", and "+ms" for the clock. The stream has seven entries.
func TestLastDeliveriesAreAlone(t *testing.T) {
	const (
		read      = "XREADGROUP GROUP g w COUNT 1 STREAMS s >"
		history   = "XREADGROUP GROUP g w STREAMS s 0"
		lastIsOut = read + " => 1; " + read + " => 2; XNACK s g FAIL IDS 1 1-0; XACK s g 2; " + read + " => 1; "
		beat      = "+8000; XCLAIM s g w 0 2 JUSTID; "
		oneIsUp   = read + " => 1; " + read + " => 2; XNACK s g FAIL IDS 1 1-0; "
	)
	for _, tc := range []struct{ name, policy, steps string }{
		{"a busy consumer drains", "ACK-TIMEOUT 10s", oneIsUp + read + " => 3; +1000; " + read + " =>; XACK s g 2 3; " +
			read + " => 1; " + read + " =>; XACK s g 1; " + read + " => 4"},
		{"a long job ends the attempt", "ACK-TIMEOUT 10s", oneIsUp + "+1000; " + read + " =>; " +
			beat + beat + read + " =>; +5000; " + read + " => 3"},
		{"retries behind it come", "MAX-DELIVERIES 3", oneIsUp + "XNACK s g FAIL IDS 1 1-0 RETRYCOUNT 2; +1; " + read + " => 3; XNACK s g FAIL IDS 1 2-0; " + read + " => 2"},
		{"a timeout frees the name", "ACK-TIMEOUT 10s", read + " => 1; " + read + " => 2; +10000; " + read + " => 1; " + read + " =>; +10000; " + read + " => 3"},
		{"a failed last delivery stalls for 10 s", "ACK-TIMEOUT 1h", lastIsOut + "+9999; " + read + " =>; +1; " + read + " => 3"},
		{"also without a timeout", "", lastIsOut + "+9999; " + read + " =>; +1; " + read + " => 3"},
		{"a heartbeat renews the hold", "ACK-TIMEOUT 1h", lastIsOut + "+9000; XCLAIM s g w 0 1 JUSTID; +9999; " + read + " =>; +1; " + read + " => 3"},
		{"two last deliveries never meet", "ACK-TIMEOUT 1h", "XREADGROUP GROUP g x STREAMS s >; XGROUP DELCONSUMER s g x; +3600000; " +
			read + " => 1; +3599999; " + read + " =>; XAUTOCLAIM s g w 0 2 =>; +1; " + read + " => 2"},
		{"a forgotten entry ends a drain", "ACK-TIMEOUT 1h", oneIsUp + "+9999; " + read + " =>; +1; " + read + " => 3; " + read + " => 4; " +
			"XACK s g 3 4; " + read + " => 5"},
		{"forgotten entries starve no last delivery", "ACK-TIMEOUT 1h", oneIsUp + read + " => 3; XACK s g 3; +3595000; " + read + " => 4; " +
			"XACK s g 2; +5000; " + read + " =>; +5000; " + read + " => 1"},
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

// The worker runs one job at a time, and leaves the failed ones unacknowledged.
func TestBadEntriesTakeLittleOfAWorkersTime(t *testing.T) {
	const bad, jobMS, steps = 12, 100, 300
	for _, tc := range []struct {
		name                          string
		good, leastGood, leastLetters int
	}{
		{"good jobs wait", steps, steps * 3 / 4, 2},
		{"nothing else waits", 0, 0, bad},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := statetest.NewRig(t)
			r.Do("XGROUP CREATE s g 0 MKSTREAM")
			r.Do("XGROUP CFGSET s g MAX-DELIVERIES 2 ACK-TIMEOUT 1s DEAD-LETTER {s}:dead")
			addSized(r, "s", bad+tc.good, 1)
			r.Do(fmt.Sprint("XREADGROUP GROUP g w COUNT ", bad, " STREAMS s >"))
			good := 0
			for range steps {
				r.NowMS += jobMS
				r.Do("_DUE")
				r.State.Reset()
				ids, _ := idsByStream(t, r.Do("XREADGROUP GROUP g w COUNT 1 STREAMS s >"))
				for _, id := range ids["s"] {
					if n, _ := strconv.Atoi(strings.TrimSuffix(id, "-0")); n > bad {
						good += int(r.Do("XACK s g " + id).Int)
					}
				}
			}
			if letters := int(r.Do("XLEN {s}:dead").Int); good < tc.leastGood || letters < tc.leastLetters {
				t.Errorf("%d good jobs are done, and there are %d dead letters", good, letters)
			}
			r.Check(t)
		})
	}
}

func TestEndOfHoldWakesBlockedRead(t *testing.T) {
	const read = "XREADGROUP GROUP g w COUNT 1 BLOCK 0 STREAMS s >"
	for name, end := range map[string]func(*statetest.Rig){
		"answer":  func(r *statetest.Rig) { wantWakes(r, "XACK s g 1-0") },
		"silence": func(r *statetest.Rig) { r.NowMS += 10_000 },
	} {
		t.Run(name, func(t *testing.T) {
			r := statetest.NewRig(t)
			r.Do("XGROUP CREATE s g 0 MKSTREAM")
			r.Do("XGROUP CFGSET s g MAX-DELIVERIES 2 ACK-TIMEOUT 1h")
			addSized(r, "s", 2, 1)
			r.Do(read)
			r.Do("XNACK s g FAIL IDS 1 1-0")
			r.Do(read)
			if ready(r, read) {
				t.Fatal("the read is ready during the hold")
			}
			end(r)
			if !ready(r, read) {
				t.Error("the read is not ready after the hold")
			}
		})
	}
}

// The one worker still owns all entries that have timed out, and gets new ones between their last deliveries.
func TestGroupDrainsAfterAnOutage(t *testing.T) {
	const failed = 20 * 256
	for _, timeoutMS := range []int64{10_000, 60_000} {
		r := statetest.NewRig(t)
		r.Do("XGROUP CREATE s g 0 MKSTREAM")
		r.Do(fmt.Sprint("XGROUP CFGSET s g MAX-DELIVERIES 2 ACK-TIMEOUT ", timeoutMS, "ms"))
		addSized(r, "s", failed+100, 1)
		r.Do(fmt.Sprint("XREADGROUP GROUP g w COUNT ", failed, " STREAMS s >"))
		r.NowMS += timeoutMS
		for done := range failed + 100 {
			ids, _ := idsByStream(t, r.Do("XREADGROUP GROUP g w COUNT 1 STREAMS s >"))
			if len(ids["s"]) != 1 {
				t.Fatalf("after %d entries, the worker gets %v", done, ids)
			}
			r.Do("XACK s g " + ids["s"][0])
		}
		r.Check(t)
	}
}
