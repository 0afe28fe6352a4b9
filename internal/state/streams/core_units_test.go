package streams_test

import (
	"strings"
	"testing"

	"millrace/internal/format/detail"
	"millrace/internal/format/timeunit"
	"millrace/internal/state"
	"millrace/internal/state/statetest"
)

func TestUnitsAreChecked(t *testing.T) {
	r := statetest.NewRig(t)
	var heard string
	state.ObserveUnits(r.State, func(key []byte, _ timeunit.Mistake) { heard += string(key) })
	for _, tc := range []struct{ line, want string }{
		{"XADD s 1-0 delay 3600", ""},
		{"XADD s * at 1777636800", ""},
		{"XADD s IDMP at 1777636800 * f v", ""},
		{"XADD s MAXLEN ~ 3600 PX 3600 * f v", "s"},
		{"XADD s DELAY 3.6s * f v", ""},
		{"XADD s NOMKSTREAM DELAY 3600 * f v", "s"},
		{"XCFGSET s IDMP-DURATION 3600 TRIM-MAXAGE 3600", "s"},
		{"XCFGSET missing TRIM-MAXAGE 3600", ""},
		{"XGROUP CREATE s g 0", ""},
		{"XGROUP CFGSET s g ACK-TIMEOUT 300 BACKOFF 1,2", "ss"},
		{"XNACK s g FAIL IDS 1 1-0 DELAY 500000000", "s"},
		{"XSCHED SET s n EVERY 3600 * f px 3600 v", "s"},
	} {
		heard = ""
		for _, proposed := range []bool{true, false} { // only the leader warns
			r.State.SetProposed(proposed)
			if reply := r.Do(tc.line); heard != tc.want {
				t.Errorf("%s answers %v and warns of %q, want %q", tc.line, reply, heard, tc.want)
			}
		}
	}
	heard = ""
	r.State.SetProposed(true)
	r.Run(statetest.Argv("_SETTING", "stream-policies", "a* TRIM-MAXAGE 1h; b* TRIM-MAXAGE 3600;"))
	if heard != "b*" {
		t.Errorf("stream-policies warns of %q", heard)
	}
}

func TestRefusalsNameTheUnit(t *testing.T) {
	r := statetest.NewRig(t)
	r.NowMS = 1_777_636_800_000
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	for line, want := range map[string]bool{
		"XADD s DELAY 300000000000 * f v":                true,
		"XADD s AT 1777636800000000000 * f v":            true,
		"XNACK s g FAIL IDS 1 1-0 DELAY 30000000000":     true,
		"XGROUP CFGSET s g ACK-TIMEOUT 30":               true,
		"XGROUP CFGSET s g BACKOFF 1s,5000000000":        true,
		"XCFGSET s TRIM-MAXAGE 60":                       true,
		"XSCHED SET s n EVERY 60 * f v":                  true,
		"XSCHED SET s n EVERY 1m UNTIL 1777640400 * f v": true,
		"XGROUP CFGSET s g ACK-TIMEOUT 8d":               false,
		"XGROUP CFGSET s g MAX-DELIVERIES 20000":         false,
	} {
		reply := detail.Shown(new(r.Do(line)))
		if !reply.IsErr() || strings.Contains(string(reply.Str), "counts milliseconds") != want {
			t.Errorf("%s answers %v", line, reply)
		}
	}
}
