package streams_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/base/level"
)

// doAll runs commands that are separated by semicolons. "+500" lets so many milliseconds pass, with the work that is due.
func (r *rig) doAll(lines string) {
	r.t.Helper()
	for line := range strings.SplitSeq(lines, ";") {
		var ms int64
		if _, err := fmt.Sscanf(line, "+%d", &ms); err == nil {
			r.settle(ms)
		} else if line == "" {
			continue
		} else if v := r.do(line); v.IsErr() {
			r.t.Fatalf("%s: %v", line, v)
		}
	}
}

const (
	oneJob  = "XADD s 1 f job;XGROUP CREATE s g 0;XGROUP CFGSET s g ACK-TIMEOUT 1s BACKOFF 1s MAX-DELIVERIES 2;" + readNew
	readNew = "XREADGROUP GROUP g c STREAMS s >"
)

// waysToDelivery are the commands with which the consumer c can ask for the entry 1-0.
var waysToDelivery = []string{
	"XCLAIM s g c 0 1", "XCLAIM s g other 0 1", "XCLAIM s g c 0 1 FORCE", "XCLAIM s g c 0 1 IDLE 5000", "XCLAIM s g c 0 1 TIME 1",
	"XAUTOCLAIM s g c 0 0", "XAUTOCLAIM s g other 0 0", "XREADGROUP GROUP g c STREAMS s 0",
	"XGROUP SETID s g 0;" + readNew, "XGROUP SETID s g 0;XREADGROUP GROUP g c NOACK STREAMS s >",
	readNew, "XREADGROUP GROUP g c CLAIM 0 STREAMS s >",
}

// gets runs commands, and returns how often the reply of the last one has the job.
func (r *rig) gets(lines string) int {
	r.t.Helper()
	at := strings.LastIndexByte(lines, ';') + 1
	r.doAll(lines[:at])
	return strings.Count(r.show(lines[at:]), `"job"`)
}

// TestNoWayPassesThePolicy asks for an entry in every way, in each state in which the policy holds it back.
func TestNoWayPassesThePolicy(t *testing.T) {
	for state, lines := range map[string]string{
		"pause after a time-out":  "+1500",
		"pause after FAIL":        "XNACK s g FAIL IDS 1 1",
		"DELAY":                   "XNACK s g FAIL IDS 1 1 DELAY 1h;+5000",
		"FATAL":                   "XNACK s g FATAL IDS 1 1;+5000",
		"FATAL without a limit":   "XGROUP CFGSET s g MAX-DELIVERIES OFF;XNACK s g FATAL IDS 1 1;XNACK s g SILENT IDS 1 1;+5000",
		"last delivery":           "+2000;" + readNew,
		"last delivery timed out": "+2000;" + readNew + ";+1000",
		"SILENT when spent":       "+2000;" + readNew + ";+1000;XNACK s g SILENT IDS 1 1",
		"limit lowered just now":  "+2000;XGROUP CFGSET s g MAX-DELIVERIES 1",
	} {
		r := newRig(t)
		for _, way := range waysToDelivery {
			r.doAll("DEL s;" + oneJob + ";" + lines)
			if r.gets(way)+r.gets(way) != 0 {
				t.Errorf("%s: %s delivers the entry", state, way)
			}
			if r.do("XPENDING s g").Elems[0].Int != 1 {
				t.Errorf("%s: %s loses the entry", state, way)
			}
			r.check(t)
		}
	}
}

// TestEveryWayCounts asks again and again in one way. The entry is delivered as often as the policy says, and gets one letter.
func TestEveryWayCounts(t *testing.T) {
	for _, way := range waysToDelivery {
		if strings.Contains(way, "NOACK") {
			continue
		}
		r := newRig(t)
		r.doAll(oneJob + ";XGROUP CFGSET s g MAX-DELIVERIES 3 DEAD-LETTER {s}:dead")
		deliveries := 1
		for i := 0; i < 30 && (r.show("XLEN {s}:dead") == ":0" || !strings.Contains(way, "SETID")); i++ {
			deliveries += r.gets(way)
			r.settle(300)
		}
		if letters := r.show("XLEN {s}:dead"); deliveries != 3 || letters != ":1" {
			t.Errorf("%s: %d deliveries and %s letters", way, deliveries, letters)
		}
		r.check(t)
	}
}

// TestClaimsUnderAPolicy has the claims that a policy treats differently from others.
func TestClaimsUnderAPolicy(t *testing.T) {
	const last, pending = "+2000;" + readNew + ";", "XPENDING s g RETRY - + 9"
	for _, c := range []struct{ name, before, line, want string }{
		{"heartbeat in the last delivery", last + "+900;XCLAIM s g c 0 1 JUSTID;+900", pending, `[["1-0", "c", :900, :2, :100, "taken"]]`},
		{"late heartbeat", "+1500", "XCLAIM s g c 0 1 JUSTID", `["1-0"]`},
		{"heartbeat when spent", last + "+1000", "XCLAIM s g c 0 1 JUSTID", "[]"},
		{"heartbeat when paused", "XGROUP CFGSET s g PAUSED YES", "XCLAIM s g c 0 1 JUSTID", `["1-0"]`},
		{"JUSTID in a pause", "+1500", "XCLAIM s g d 0 1 JUSTID", "[]"},
		{"JUSTID after FATAL", "XNACK s g FATAL IDS 1 1", "XCLAIM s g c 0 1 JUSTID", "[]"},
		{"too young to give up", last + "XCLAIM s g d 500 1", pending, `[["1-0", "c", :0, :2, :1000, "taken"]]`},
		{"one ID many times", "", "XCLAIM s g d 0 1 1 1 1", `[["1-0", ["f", "job"]]]`},
		{"RETRYCOUNT beyond the limit", "XCLAIM s g d 0 1 RETRYCOUNT 3", pending, `[["1-0", "", :-1, :2, :-1, "spent"]]`},
		{"RETRYCOUNT below the limit", last + "XCLAIM s g d 0 1 RETRYCOUNT 1", pending, `[["1-0", "d", :0, :1, :2000, "taken"]]`},
		{"RETRYCOUNT when spent", "XNACK s g FATAL IDS 1 1", "XCLAIM s g d 0 1 RETRYCOUNT 1", "[]"},
		{"XNACK revives", "XNACK s g FATAL IDS 1 1;XNACK s g SILENT IDS 1 1 RETRYCOUNT 0", pending, `[["1-0", "", :-1, :0, :0, "ready"]]`},
		{"SILENT twice", last + "XNACK s g SILENT IDS 2 1 1", pending, `[["1-0", "", :-1, :1, :0, "ready"]]`},
		{"history in a pause", "+1500;XREADGROUP GROUP g c STREAMS s 0", pending, `[["1-0", "", :-1, :1, :500, "waiting"]]`},
		{"history when paused", "XGROUP CFGSET s g PAUSED YES", "XREADGROUP GROUP g c STREAMS s 0", `[["s", [["1-0", ["f", "job"]]]]]`},
		{"XCLAIM when paused", "XGROUP CFGSET s g PAUSED YES", "XCLAIM s g d 0 1", "[]"},
		{"XAUTOCLAIM when paused", "XGROUP CFGSET s g PAUSED YES", "XAUTOCLAIM s g d 0 0", `["0-0", [], []]`},
		{"FORCE when paused", "XADD s 2 f v;XGROUP CFGSET s g PAUSED YES", "XCLAIM s g d 0 2 FORCE", "[]"},
		{"FORCE and a filter", "XADD s 2 f v;XADD s 3 f w;XGROUP CFGSET s g FILTER f.f=='w'", "XCLAIM s g d 0 2 3 FORCE", `[["3-0", ["f", "w"]]]`},
		{"an import", "XACK s g 1;XGROUP CFGSET s g PAUSED YES FILTER false DEAD-LETTER {s}:d;XCLAIM s g d 0 1 RETRYCOUNT 7 FORCE JUSTID",
			pending, `[["1-0", "d", :0, :7, :1000, "taken"]]`},
		{"a retry after SETID", "XNACK s g SILENT IDS 1 1;XGROUP SETID s g 0", readNew, `[["s", [["1-0", ["f", "job"]]]]]`},
		{"no policy", "XGROUP CFGSET s g ACK-TIMEOUT OFF BACKOFF OFF MAX-DELIVERIES OFF;XNACK s g FATAL IDS 1 1", "XCLAIM s g d 0 1", `[["1-0", ["f", "job"]]]`},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			r.doAll(oneJob + ";" + c.before)
			r.expect(c.line, c.want)
			r.check(t)
		})
	}
}

// TestNoClaimAfterTheDeadline claims an entry whose time is over before _DUE has deleted it.
func TestNoClaimAfterTheDeadline(t *testing.T) {
	for _, way := range waysToDelivery {
		r := newRig(t)
		r.do("XGROUP CREATE s g 0 MKSTREAM")
		for i := range 300 { // more than an XREADGROUP deletes
			r.do(fmt.Sprintf("XADD s PX 400 0-%d f v", i+1))
		}
		r.doAll("XADD s PX 500 1 f job;" + readNew)
		r.nowMS += 500
		if r.gets(way) != 0 {
			t.Errorf("%s delivers the entry", way)
		}
	}
}

// TestResume lets broken workers fail on many entries. Their letters do not pause the group again, but new failures do.
func TestResume(t *testing.T) {
	for name, after := range map[string]string{
		"time-outs": "", "history": "XREADGROUP GROUP g c STREAMS s 0", "claim": "XAUTOCLAIM s g d 0 0", "consumer deleted": "XGROUP DELCONSUMER s g c",
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			paused := func(want bool, letters string) {
				t.Helper()
				r.expect("XLEN {s}:dead", letters)
				if got := r.show("XINFO GROUPS s POLICY"); strings.Contains(got, `"paused", "YES"`) != want {
					t.Fatalf("paused should be %t: %s", want, got)
				}
				r.check(t)
			}
			const read = "XREADGROUP GROUP g c COUNT 20 STREAMS s >"
			r.fill("s", 1, 60)
			r.doAll("XGROUP CREATE s g 0;XGROUP CFGSET s g ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {s}:dead DEAD-PAUSE 5")
			r.doAll(read + ";+800;" + read + ";+300")
			paused(true, ":5")
			r.do("XGROUP CFGSET s g PAUSED NO")
			r.state.Reset()
			r.doAll(after + ";+2000")
			paused(false, ":40")
			r.doAll(read + ";+500;XGROUP CFGSET s g PAUSED NO;+500") // this one ends no pause
			paused(true, ":45")
		})
	}
}

// twoLetters are commands after which the groups g and h have given up the entry 1-0, and the stream has deleted it.
func twoLetters(deadOfH string) string {
	return "XADD s 1 f job;XADD s 2 f other;XGROUP CREATE s g 0;XGROUP CREATE s h 0;" + readNew + ";XREADGROUP GROUP h c STREAMS s >;" +
		"XGROUP CFGSET s g DEAD-LETTER {s}:dead;XGROUP CFGSET s h DEAD-LETTER " + deadOfH +
		";XNACK s g FATAL IDS 1 1;+1;XNACK s h FATAL IDS 2 1 2;+1;XDEL s 1 2"
}

// TestTwinLetters replays the letters that two groups have made of one entry. Each group gets the job once.
func TestTwinLetters(t *testing.T) {
	const ofG, ofH = " 1000000-0", " 1000001-0"
	for _, c := range []struct{ name, deadOfH, first, answer, second string }{
		{"in one call", "{s}:dead", "{s}:dead s READD IDS 2" + ofG + ofH, "[:2, :2]", "{s}:dead s READD IDS 1" + ofH},
		{"the older one first", "{s}:dead", "{s}:dead s READD IDS 1" + ofG, "[:2]", "{s}:dead s READD IDS 1" + ofH},
		{"the newer one first", "{s}:dead", "{s}:dead s READD IDS 1" + ofH, "[:2]", "{s}:dead s READD IDS 1" + ofG},
		{"in two streams", "{s}:h", "{s}:dead s READD IDS 1" + ofG, "[:2]", "{s}:h s READD IDS 1" + ofH},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			r.doAll(twoLetters(c.deadOfH))
			r.expect("XREPLAY "+c.first, c.answer)
			r.expect("XREPLAY "+c.second, "[:-1]")
			r.expect("XLEN "+c.deadOfH, ":1") // the letter of the other entry
			if g, h := r.gets(readNew), r.gets("XREADGROUP GROUP h c STREAMS s >"); g != 1 || h != 1 {
				t.Errorf("the groups get the job %d and %d times", g, h)
			}
			r.check(t)
		})
	}
}

// TestReplayOfAnEntryUnderWay replays a letter after XGROUP SETID has delivered its entry again. The worker keeps it.
func TestReplayOfAnEntryUnderWay(t *testing.T) {
	r := newRig(t)
	r.doAll(oneJob + ";XGROUP CFGSET s g DEAD-LETTER {s}:dead;XNACK s g FATAL IDS 1 1;+1;XGROUP SETID s g 0;" + readNew)
	r.expect("XREPLAY {s}:dead s IDS 1 1000000-0", "[:1]")
	r.expect(readNew, "*-1")
}

// TestLetterOutlivesItsEntry gives up an entry with a deadline. Neither its letter nor the copy by READD has one.
func TestLetterOutlivesItsEntry(t *testing.T) {
	r := newRig(t)
	r.doAll("XADD s EX 5 1 f job;XADD s EX 5 2 f late;XGROUP CREATE s g 0;XGROUP CFGSET s g ACK-TIMEOUT 9s MAX-DELIVERIES 1 DEAD-LETTER {s}:dead;" +
		readNew + ";XNACK s g FATAL IDS 1 1;+60000")
	r.expect("XLEN s", ":0")
	r.expect("XLEN {s}:dead", ":1")
	r.expect("XREPLAY {s}:dead s IDS 1 1000000-0", "[:0]")
	r.expect("XREPLAY {s}:dead s READD IDS 1 1000000-0", "[:2]")
	r.settle(60_000)
	r.expect("XLEN s", ":1")
}

// TestRepeatAfterCancel repeats a delayed XADD whose entry was canceled. The entry stays canceled.
func TestRepeatAfterCancel(t *testing.T) {
	r := newRig(t)
	const add = "XADD s IDMP p 1 DELAY 1s * f job"
	r.expect(add, `"@1001000-1"`)
	r.expect("XSCHED CANCEL s @1001000-1", ":1")
	r.expect(add, `"@1001000-1"`)
	r.settle(2000)
	r.expect("XLEN s", ":0")
}

// TestDeliveriesAtLevelTwo replays records of the release before level 3, which must lead to the state that they led to there.
func TestDeliveriesAtLevelTwo(t *testing.T) {
	for _, c := range []struct{ before, line, want string }{
		{oneJob + ";XNACK s g FATAL IDS 1 1", "XCLAIM s g d 0 1", `[["1-0", ["f", "job"]]]`},
		{oneJob + ";XNACK s g FATAL IDS 1 1;XGROUP SETID s g 0;" + readNew, "XPENDING s g - + 1", `[["1-0", "c", :0, :1]]`},
		{oneJob + ";+1500", "XREADGROUP GROUP g c STREAMS s 0", `[["s", [["1-0", ["f", "job"]]]]]`},
		{oneJob + ";+1500", "XAUTOCLAIM s g c 0 0 JUSTID", `["0-0", [], []]`},
		{twoLetters("{s}:dead"), "XREPLAY {s}:dead s READD IDS 2 1000000-0 1000001-0;XLEN s", ":2"},
		{"XADD s 1 f v;XADD s 2 f v;XADD s 3 f v;XGROUP CREATE s g 0;XGROUP CFGSET s g DEAD-LETTER {s}:dead DEAD-PAUSE 1;" + readNew,
			"XNACK s g FATAL IDS 3 1 2 3;+9;XGROUP CFGSET s g PAUSED NO;+9;XLEN {s}:dead", ":2"},
	} {
		r := newRig(t)
		r.state.SetLevel(level.Three - 1)
		at := strings.LastIndexByte(c.line, ';') + 1
		r.doAll(c.before + ";" + c.line[:at])
		r.expect(c.line[at:], c.want)
	}
}
