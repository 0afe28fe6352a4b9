package router

import (
	"fmt"
	"strings"
	"testing"

	"millrace/resp"
)

// door is a command that takes a value in the place of %, and a command that shows the value as in shown.
type door struct{ set, get, shown string }

// send sends the command of d, and returns its reply. value may have blanks.
func (d door) send(c *client, value string) string {
	argv := argvOf(d.set)
	for i, word := range argv {
		argv[i] = []byte(strings.ReplaceAll(strings.ReplaceAll(string(word), "+", " "), "%", value))
	}
	c.raw(resp.AppendCommand(nil, argv...))
	return c.recv()
}

// takes checks that d reads value as want.
func (d door) takes(c *client, value string, want any) {
	c.t.Helper()
	if reply := d.send(c, value); reply[0] == '-' {
		c.t.Errorf("%s with %q: %s", d.set, value, reply)
	}
	if d.get == "" {
		return
	}
	if got := c.do(d.get); !strings.Contains(got, fmt.Sprintf(d.shown, want)) {
		c.t.Errorf("%s with %q: %s, want %v", d.set, value, got, want)
	}
}

// valuesClient has the stream s with the group g and a pending entry. The cluster is at level 2, where all forms work too.
func valuesClient(t *testing.T) *client {
	c := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return 2 } }).dial()
	for _, line := range []string{"XADD s 1-0 f v", "XADD p 1-0 f v", "XGROUP CREATE s g 0", "XGROUP CFGSET s g ACK-TIMEOUT 1h", "XREADGROUP GROUP g c STREAMS s >"} {
		c.do(line)
	}
	return c
}

func TestSizesInEachDoor(t *testing.T) { onFakeClock(t, testSizesInEachDoor) }

func testSizesInEachDoor(t *testing.T) {
	c := valuesClient(t)
	for _, d := range []door{
		{"XCFGSET s TRIM-MAXBYTES %", "XINFO STREAM s POLICY", `"trim-maxbytes", :%d,`},
		{"XCFGSET s FULL-BYTES %", "XINFO STREAM s POLICY", `"full-bytes", :%d,`},
		{"CONFIG SET stream-policies 'p'+FULL-BYTES+%", "XINFO STREAM p POLICY", `"full-bytes", :%d,`},
		{"CONFIG SET stream-node-max-bytes %", "CONFIG GET stream-node-max-bytes", `"%d"`},
		{"CONFIG SET large-rate %", "CONFIG GET large-rate", `"%d"`},
		{"CONFIG SET client-output-buffer-limit pubsub+%+0+1m", "CONFIG GET client-output-buffer-limit", `pubsub %d 0 60"`},
		{"ACL SETUSER u limit:bytes=%", "ACL GETUSER u", `limit:bytes=%d"`},
	} {
		for value, want := range map[string]int{"500000": 500_000, "1G": 1e9, "4M": 4e6, "3mb": 3 << 20, "5MiB": 5 << 20, "300Ki": 300 << 10, "0.5 GiB": 1 << 29} {
			if !strings.Contains(d.set, "pubsub") || !strings.Contains(value, " ") { // there a blank separates values
				d.takes(c, value, want)
			}
		}
		for _, value := range []string{"4x", "-1", "1,5G", "5000000.5"} {
			if reply := d.send(c, value); !strings.HasPrefix(reply, "-ERR") {
				t.Errorf("%s with %q: %s", d.set, value, reply)
			}
		}
	}
}

func TestDurationsInEachDoor(t *testing.T) { onFakeClock(t, testDurationsInEachDoor) }

func testDurationsInEachDoor(t *testing.T) {
	c := valuesClient(t)
	for d, perSecond := range map[door]int{
		{"XCFGSET s TRIM-MAXAGE %", "XINFO STREAM s POLICY", `"trim-maxage", :%d,`}:                    1000,
		{"CONFIG SET stream-policies p+TRIM-MAXAGE+%", "XINFO STREAM p POLICY", `"trim-maxage", :%d,`}: 1000,
		{"XGROUP CFGSET s g ACK-TIMEOUT %", "XINFO GROUPS s POLICY", `"ack-timeout", :%d,`}:            1000,
		{"XGROUP CFGSET s g BACKOFF 1s,% DEAD-LETTER {s}d", "XINFO GROUPS s POLICY", `%d`}:             1000,
		{"CONFIG SET timeout %", "CONFIG GET timeout", `"%d"`}:                                         1,
		{"CONFIG SET stream-idmp-duration %", "CONFIG GET stream-idmp-duration", `"%d"`}:               1,
		{"CONFIG SET latency-monitor-threshold %", "CONFIG GET latency-monitor-threshold", `"%d"`}:     1000,
		{"CONFIG SET slowlog-log-slower-than %", "CONFIG GET slowlog-log-slower-than", `"%d"`}:         1e6,
		{set: "XADD s DELAY % * f v"}:             0,
		{set: "XNACK s g FAIL IDS 1 1-0 DELAY %"}: 0,
		{set: "XSCHED SET s n EVERY % * f v"}:     0,
	} {
		for value, seconds := range map[string]int{"1h30m": 5400, "2.5h": 9000, "1D": 86400, "0.1w": 60480, "7m": 420, "2 min": 120} {
			d.takes(c, value, seconds*perSecond)
		}
		for value, cause := range map[string]string{"6M": "write 6m for minutes, or 180d for months", "1y": "365d", "5x": "not a duration", "1ns": "not a multiple"} {
			if reply := d.send(c, value); !strings.HasPrefix(reply, "-ERR") || !strings.Contains(reply, cause) {
				t.Errorf("%s with %q: %s", d.set, value, reply)
			}
		}
	}
	c.want("XADD s EX 1h * f v", `-ERR value is not an integer or out of range: EX "1h"`) // Redis's options stay integers
	c.want("XCFGSET s IDMP-DURATION 1h", "-ERR value is not an integer or out of range")
}

func TestTimesAndSwitchesInEachDoor(t *testing.T) { onFakeClock(t, testTimesAndSwitchesInEachDoor) }

func testTimesAndSwitchesInEachDoor(t *testing.T) {
	c := valuesClient(t)
	for _, value := range []string{"1971-01-01 00:00:00", "1971-01-01T02:00:00+02:00", "31536000000", "@31536000"} { // the fake clock is in 1970
		c.do("DEL t")
		door{"XADD t AT % * f v", "XSCHED LIST t", ":%d,"}.takes(c, value, 31_536_000_000)
	}
	for value, want := range map[string]string{"yes": "YES", "TRUE": "YES", "on": "YES", "no": "NO", "false": "NO", "off": "NO"} {
		door{"XGROUP CFGSET s g PAUSED %", "XINFO GROUPS s POLICY", `"paused", "%s"`}.takes(c, value, want)
		if reply := c.do("CONFIG SET appendonly " + value); (reply == "+OK") != (want == "YES") {
			t.Errorf("appendonly %s: %s", value, reply)
		}
	}
}

func TestValuesInMulti(t *testing.T) { onFakeClock(t, testValuesInMulti) }

func testValuesInMulti(t *testing.T) {
	c := valuesClient(t)
	c.want("MULTI", "+OK")
	c.want("XCFGSET s TRIM-MAXAGE 1w", "+QUEUED")
	c.want("XCFGSET s TRIM-MAXAGE 6M", "+QUEUED")
	c.want("EXEC", `[+OK, -ERR TRIM-MAXAGE: "6M" is ambiguous: write 6m for minutes, or 180d for months]`)
	if got := c.do("XINFO STREAM s POLICY"); !strings.Contains(got, `"trim-maxage", :604800000,`) {
		t.Errorf("the policy is %s", got)
	}
}

func TestWrongWordIsNamed(t *testing.T) { onFakeClock(t, testWrongWordIsNamed) }

func testWrongWordIsNamed(t *testing.T) {
	c := valuesClient(t)
	long := strings.Repeat("x", 64)
	for line, end := range map[string]string{
		"XGROUP CFGSET s g BACKOF 1s":                  `ERR syntax error: unexpected "BACKOF"`,
		"XGROUP CFGSET s g BACKOFF":                    `"BACKOFF" needs a value`,
		"XGROUP CFGSET s g PAUSED y" + long:            `got "y` + long[1:] + `"...`,
		"XADD s DELAY soon * f v":                      `got "soon"`,
		"XREPLAY {s}d s IDS 2 1-1 last":                `got "last"`,
		"XACKADD s g c IDS 1 1-1 PUT s * FIELDS 1 f v": `expected ADD, got "PUT"`,
		// Redis gives these for the same input.
		"XCFGSET s TRIM-MAXAEG 1": "ERR syntax error",
		"XADD s IFLAST x * f v":   "stream command argument",
		"XDEL s last":             "stream command argument",
		"XGROUP SETID nope g 0":   "automatically.",
	} {
		if reply := c.do(line); !strings.HasSuffix(reply, end) {
			t.Errorf("%s: %s, want the end %s", line, reply, end)
		}
	}
}
