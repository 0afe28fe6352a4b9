package test

import (
	"reflect"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/state"
	"millrace/state/statetest"
)

// unitsRig has a clock in 2026, and the stream s with an entry that is pending in the group g.
func unitsRig(t *testing.T, featureLevel uint8) *statetest.Rig {
	r := statetest.NewRig(t)
	r.State.SetLevel(featureLevel)
	r.NowMS = 1_777_636_800_000
	expectLines(r, `
		XADD s 1-0 f v => "1-0"
		XGROUP CREATE s g 0 => +OK
		XGROUP CFGSET s g ACK-TIMEOUT 1h => +OK
		XREADGROUP GROUP g c STREAMS s > => [`)
	return r
}

// wrongUnits has commands with a number in the wrong unit, and a spelling that their refusals show.
var wrongUnits = map[string]string{
	"XCFGSET s IDMP-DURATION 3600 TRIM-MAXAGE 3600":        "3600s, or 3600ms",
	"XGROUP CFGSET s g MAX-DELIVERIES 3 ack-timeout 300":   "300s, or 300ms",
	"XGROUP CFGSET s g BACKOFF 1,2":                        "1s,2s, or 1ms,2ms",
	"XNACK s g FAIL IDS 1 1-0 DELAY 500000000":             "500ms",
	"XADD s NOMKSTREAM DELAY 30000000000 * f v":            "30s",
	"XADD s IDMP * x AT 1777640400 * f v":                  "@1777640400",
	"XADD s MAXLEN 5 PXAT 1777640400 2-0 f v":              "EXAT 1777640400",
	"XSCHED SET s n EVERY 3600 * f v":                      "3600s",
	"XSCHED SET s n EVERY 1m UNTIL 1777640400000000 * f v": "1777640400000",
}

func TestWrongUnitsAreRefused(t *testing.T) {
	for line, spelling := range wrongUnits {
		r := unitsRig(t, level.WrongUnitsAreRefused)
		before := r.Records()
		if got := r.Show(line); !strings.HasPrefix(got, "-ERR wrong unit: ") || !strings.Contains(got, "write "+spelling) {
			t.Errorf("%s answers %s", line, got)
		}
		if !reflect.DeepEqual(r.Records(), before) {
			t.Errorf("%s has changed the state", line)
		}
	}
}

// A replica of release 1.2 obeys such a command. What it has stored can be set again afterwards.
func TestStoredNumbersPass(t *testing.T) {
	for line := range wrongUnits {
		r := unitsRig(t, level.Six)
		if reply := r.Do(line); reply.IsErr() {
			t.Errorf("at level 6, %s answers %s", line, reply.Str)
		}
		r.State.SetLevel(level.WrongUnitsAreRefused)
		isSetting := strings.Contains(line, "SET")
		if reply := r.Do(line); reply.IsErr() == isSetting {
			t.Errorf("the repeat of %s answers %v", line, reply)
		}
	}
}

func TestPlausibleNumbersPass(t *testing.T) {
	expectLines(unitsRig(t, level.WrongUnitsAreRefused), `
		XADD s 2-0 delay 30000000000 => "2-0"
		XADD s * at 1777636800 => "1777
		XADD s IDMP at 1777636800 * f v => "1777
		XADD s PX 3600 DELAY 3600 * f v => "@
		XADD s EX 60000 AT 0 * f v => "1777
		XADD s DELAY 30000000000ms * f v => "@
		XADD s AT @1777640400 * f v => "@1777640400000-
		XNACK s g FAIL IDS 1 1-0 DELAY 60 => :1
		XSCHED SET s n EVERY 3600ms * every 7200 => :
		XCFGSET s TRIM-MAXAGE 3600ms => +OK
		XCFGSET s TRIM-MAXAGE 3600 => +OK
		XCFGSET s TRIM-MAXAGE 7200 => -ERR wrong unit
		XCFGSET s LOCAL-MAXAGE 3600 => -ERR wrong unit`)
}

// Below the level, a script can store these refusals, so they stay those of release 1.2.
func TestRefusalsNameTheUnit(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.Six)
	r.NowMS = 1_777_636_800_000
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	for line, want := range map[string]bool{
		"XADD s DELAY 300000000000 * f v":          true,
		"XNACK s g FAIL IDS 1 1-0 DELAY 864000000": true,
		"XGROUP CFGSET s g ACK-TIMEOUT 30":         true,
		"XGROUP CFGSET s g BACKOFF 1s,5000000000":  true,
		"XSCHED SET s n EVERY 60 * f v":            true,
		"XGROUP CFGSET s g ACK-TIMEOUT 8d":         false,
		"XGROUP CFGSET s g MAX-DELIVERIES 20000":   false,
	} {
		argv := statetest.Commands(line)[0]
		reply := r.Apply(argv)[0]
		if c, _ := state.Lookup(argv); c.CheckAt != nil && !reflect.DeepEqual(detail.Shown(c.CheckAt(level.Six, argv)).Str, reply.Str) {
			t.Errorf("a script gets another refusal of %s", line)
		}
		if !reply.IsErr() || strings.Contains(string(reply.Str), "counts milliseconds") != want {
			t.Errorf("%s answers %v", line, reply)
		}
	}
}
