package test

import (
	"testing"
	"time"

	"millrace/internal/base/level"
)

// A second worker sends each declaration while that of the first is under way.
func TestRepeatedPausesAndLocalLimitsAreNoChanges(t *testing.T) {
	for _, line := range []string{
		"XGROUP CFGSET s g PAUSED YES", "XGROUP CFGSET s g PAUSED NO", "XGROUP CFGSET s g MAX-PENDING 5 DEAD-LETTER {s}:dead PAUSED NO",
		"XCFGSET s TRIM-MAXLEN 100 LOCAL-MAXAGE 1h", "XCFGSET s LOCAL-MAXBYTES OFF", "XCFGSET s LOCAL-MAXAGE DEFAULT",
	} {
		for n, want := range map[uint8]string{level.Four: "busy", level.DeclarationsAreNoChanges: "OK"} {
			r := newChangeRig(t)
			r.setLevel(n)
			r.change("XPART CREATE s 4 BY k", "XGROUP CREATE s g 0", line)
			first := r.begin(line)
			r.change(line + " -> " + want)
			if got := r.finish(first); got != "OK" {
				t.Errorf("level %d: %s: the first worker gets %s", n, line, got)
			}
		}
	}
}

// DEAD-PAUSE has paused one partition, so the root takes PAUSED NO for a repeat. Another change may overtake that.
func TestRepeatResumesAPartition(t *testing.T) {
	for overtaking, want := range map[string]int{
		"": 1, "XGROUP CREATE s other 0": 1, "XPART SCALE s 4": 1, "XGROUP CFGSET s g PAUSED YES": 0,
	} {
		t.Run(overtaking, func(t *testing.T) {
			c := newCrew(t, 2, "MAX-PENDING 1")
			c.configure("MAX-DELIVERIES 1 DEAD-LETTER {s}:dead DEAD-PAUSE 1")
			c.put("a", 2)
			c.wantWork(1)
			c.send(1, "XNACK @ g FATAL IDS 1 #")
			c.settle(time.Second)
			c.wantWork(0)
			resume := c.begin("XGROUP CFGSET s g PAUSED NO")
			if overtaking != "" {
				c.change(overtaking)
			}
			if got := c.finish(resume); got != "OK" {
				t.Fatalf("PAUSED NO gets %s", got)
			}
			c.wantWork(want)
		})
	}
}
