package router

import (
	"strings"
	"testing"

	"millrace/resp"
)

func TestWrongUnitLosesNoJob(t *testing.T) { onFakeClock(t, testWrongUnitLosesNoJob) }

// A worker acknowledges an entry and adds it again for later. The refusal of the second step must take the first one back.
func testWrongUnitLosesNoJob(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	for _, key := range []string{"plain", "orders"} {
		g.wantAll(c, "XGROUP CREATE "+key+" g 0 MKSTREAM", "+OK")
		id := strings.Trim(c.do("XADD "+key+" * k a"), `"`)
		c.do("XREADGROUP GROUP g c STREAMS " + key + " >")
		for _, to := range []string{key, "a", "b", "c"} { // of all shards
			g.wantAll(c, "MULTI", "+OK", "XACK "+key+" g "+id, "+QUEUED", "XADD "+to+" DELAY 30000000000 * k b", "+QUEUED",
				"EXEC", "-"+textExecRefused+"wrong unit: DELAY", "XPENDING "+key+" g", "[:1,")
		}
	}
	g.wantAll(c, "RPUSH jobs x", ":1",
		"EVAL redis.call('XADD','{jobs}s','DELAY','30000000000','*','job',redis.call('LPOP',KEYS[1])) 1 jobs", "-UNDONE", "LLEN jobs", ":1")
}

func TestWrongUnitOutOfRange(t *testing.T) { onFakeClock(t, testWrongUnitOutOfRange) }

func testWrongUnitOutOfRange(t *testing.T) {
	g := newPartRig(t, nil)
	c := g.dial()
	g.wantAll(c, "XGROUP CREATE s g 0 MKSTREAM", "+OK")
	for line, want := range map[string]string{
		"XADD s DELAY 3600000000000 * a 1":          "DELAY 3600000000000 looks like nanoseconds: write 3600s",
		"XGROUP CFGSET s g ACK-TIMEOUT 30000000000": "ACK-TIMEOUT 30000000000 looks like nanoseconds: write 30s",
		"XGROUP CFGSET s g ACK-TIMEOUT 30":          "ACK-TIMEOUT 30 looks like seconds: write 30s",
		"XSCHED SET s n EVERY 60 * a 1":             "EVERY 60 looks like seconds: write 60s",
		"XCFGSET s TRIM-MAXAGE 7":                   "TRIM-MAXAGE 7 looks like seconds: write 7s",
	} {
		script := "redis.call('XADD','s','*','a','1');redis.call('" + strings.ReplaceAll(line, " ", "','") + "')"
		g.wantAll(c, line, "-ERR wrong unit: "+want,
			"MULTI", "+OK", "XADD s * a 1", "+QUEUED", line, "+QUEUED", "EXEC", "-"+textExecRefused+"wrong unit: "+want)
		if runsInScripts := strings.HasPrefix(line, "XADD") || strings.HasPrefix(line, "XGROUP"); runsInScripts {
			g.wantAll(c, "EVAL "+script+" 1 s", "-UNDONE")
		}
		g.wantAll(c, "XLEN s", ":0")
	}
}

func TestWrongUnitsOnPartitions(t *testing.T) { onFakeClock(t, testWrongUnitsOnPartitions) }

func testWrongUnitsOnPartitions(t *testing.T) {
	g := newPartRig(t, nil)
	const refused = "-ERR wrong unit"
	g.wantAll(g.dial(),
		"XGROUP CREATE orders g 0", "+OK",
		"XADD orders DELAY 30000000000 * k a", refused,
		"XCFGSET orders TRIM-MAXAGE 3600", refused,
		"XCFGSET orders TRIM-MAXAGE 3600ms", "+OK",
		"XCFGSET orders TRIM-MAXAGE 3600 TRIM-MAXLEN 5", "+OK",
		"XGROUP CFGSET orders g ACK-TIMEOUT 300", refused,
		"XGROUP CFGSET orders g ACK-TIMEOUT 300ms", "+OK",
		"XGROUP CFGSET orders g ACK-TIMEOUT 300 MAX-DELIVERIES 3", "+OK",
		"XNACK orders g FAIL IDS 2 1-0 1-1 DELAY 500000000", refused,
		"XPART SCALE orders 8", "+OK")
}

func TestWrongUnitsInPolicies(t *testing.T) { onFakeClock(t, testWrongUnitsInPolicies) }

func testWrongUnitsInPolicies(t *testing.T) {
	for _, conditional := range []bool{false, true} {
		c := newRig(t, 3, nil).dial()
		stored := ""
		for _, step := range []struct{ text, want string }{
			{"a TRIM-MAXLEN 1; b TRIM-MAXAGE 3600", "rule 2: TRIM-MAXAGE 3600 looks like seconds: write 3600s, or 3600ms"},
			{"b TRIM-MAXAGE 7", "rule 1: TRIM-MAXAGE 7 looks like seconds: write 7s"},
			{"b TRIM-MAXAGE 3600ms", "+OK"},
			{"b TRIM-MAXAGE 3600", "+OK"}, // now it is stored as release 1.2 took it
			{"a TRIM-MAXLEN 1; b TRIM-MAXAGE 3600", "+OK"},
			{"a TRIM-MAXAGE 3600; b TRIM-MAXAGE 3600", "rule 1"},
			{"b TRIM-MAXAGE 7200", "rule 1"},
		} {
			argv := append(argvOf("CONFIG SET stream-policies"), []byte(step.text))
			if conditional {
				argv = append(argv, []byte(ifPolicies), []byte(stored))
			}
			c.raw(resp.AppendCommand(nil, argv...))
			if got := c.recv(); !strings.Contains(got, step.want) {
				t.Errorf("%q: got %s, want %s", step.text, got, step.want)
			}
			if step.want == "+OK" {
				stored = step.text
			}
			if got := c.do("CONFIG GET stream-policies"); !strings.Contains(got, `"`+stored+`"`) {
				t.Errorf("after %q, the rules are %s", step.text, got)
			}
		}
	}
}
