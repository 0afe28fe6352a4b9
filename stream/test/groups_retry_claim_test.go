package test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
)

// doAll runs commands that are separated by semicolons. "+500" lets so many milliseconds pass, with the work that is due.
func doAll(r *statetest.Rig, lines string) {
	r.T.Helper()
	for line := range strings.SplitSeq(lines, ";") {
		var ms int64
		if _, err := fmt.Sscanf(line, "+%d", &ms); err == nil {
			settle(r, ms)
		} else if line == "" {
			continue
		} else if v := r.Do(line); v.IsErr() {
			r.T.Fatalf("%s: %v", line, v)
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
func gets(r *statetest.Rig, lines string) int {
	r.T.Helper()
	at := strings.LastIndexByte(lines, ';') + 1
	doAll(r, lines[:at])
	return strings.Count(r.Show(lines[at:]), `"job"`)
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
		r := statetest.NewRig(t)
		for _, way := range waysToDelivery {
			doAll(r, "DEL s;"+oneJob+";"+lines)
			if gets(r, way)+gets(r, way) != 0 {
				t.Errorf("%s: %s delivers the entry", state, way)
			}
			if r.Do("XPENDING s g").Elems[0].Int != 1 {
				t.Errorf("%s: %s loses the entry", state, way)
			}
			r.Check(t)
		}
	}
}

// TestEveryWayCounts asks again and again in one way. The entry is delivered as often as the policy says, and gets one letter.
func TestEveryWayCounts(t *testing.T) {
	for _, way := range waysToDelivery {
		if strings.Contains(way, "NOACK") {
			continue
		}
		r := statetest.NewRig(t)
		doAll(r, oneJob+";XGROUP CFGSET s g MAX-DELIVERIES 3 DEAD-LETTER {s}:dead")
		deliveries := 1
		for i := 0; i < 30 && (r.Show("XLEN {s}:dead") == ":0" || !strings.Contains(way, "SETID")); i++ {
			deliveries += gets(r, way)
			settle(r, 300)
		}
		if letters := r.Show("XLEN {s}:dead"); deliveries != 3 || letters != ":1" {
			t.Errorf("%s: %d deliveries and %s letters", way, deliveries, letters)
		}
		r.Check(t)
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
			r := statetest.NewRig(t)
			doAll(r, oneJob+";"+c.before)
			expect(r, c.line, c.want)
			r.Check(t)
		})
	}
}

// TestNoClaimAfterTheDeadline claims an entry whose time is over before _DUE has deleted it.
func TestNoClaimAfterTheDeadline(t *testing.T) {
	for _, way := range waysToDelivery {
		r := statetest.NewRig(t)
		r.Do("XGROUP CREATE s g 0 MKSTREAM")
		for i := range 300 { // more than an XREADGROUP deletes
			r.Do(fmt.Sprintf("XADD s PX 400 0-%d f v", i+1))
		}
		doAll(r, "XADD s PX 500 1 f job;"+readNew)
		r.NowMS += 500
		if gets(r, way) != 0 {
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
			r := statetest.NewRig(t)
			paused := func(want bool, letters string) {
				t.Helper()
				expect(r, "XLEN {s}:dead", letters)
				if got := r.Show("XINFO GROUPS s POLICY"); strings.Contains(got, `"paused", "YES"`) != want {
					t.Fatalf("paused should be %t: %s", want, got)
				}
				r.Check(t)
			}
			const read = "XREADGROUP GROUP g c COUNT 20 STREAMS s >"
			fill(r, "s", 1, 60)
			doAll(r, "XGROUP CREATE s g 0;XGROUP CFGSET s g ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {s}:dead DEAD-PAUSE 5")
			doAll(r, read+";+800;"+read+";+300")
			paused(true, ":5")
			r.Do("XGROUP CFGSET s g PAUSED NO")
			r.State.Reset()
			doAll(r, after+";+2000")
			paused(false, ":40")
			doAll(r, read+";+500;XGROUP CFGSET s g PAUSED NO;+500") // this one ends no pause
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
			r := statetest.NewRig(t)
			doAll(r, twoLetters(c.deadOfH))
			expect(r, "XREPLAY "+c.first, c.answer)
			expect(r, "XREPLAY "+c.second, "[:-1]")
			expect(r, "XLEN "+c.deadOfH, ":1") // the letter of the other entry
			if g, h := gets(r, readNew), gets(r, "XREADGROUP GROUP h c STREAMS s >"); g != 1 || h != 1 {
				t.Errorf("the groups get the job %d and %d times", g, h)
			}
			r.Check(t)
		})
	}
}

// TestReplayOfAnEntryUnderWay replays a letter after XGROUP SETID has delivered its entry again. The worker keeps it.
func TestReplayOfAnEntryUnderWay(t *testing.T) {
	r := statetest.NewRig(t)
	doAll(r, oneJob+";XGROUP CFGSET s g DEAD-LETTER {s}:dead;XNACK s g FATAL IDS 1 1;+1;XGROUP SETID s g 0;"+readNew)
	expect(r, "XREPLAY {s}:dead s IDS 1 1000000-0", "[:1]")
	expect(r, readNew, "*-1")
}

// TestLetterOutlivesItsEntry gives up an entry with a deadline. Neither its letter nor the copy by READD has one.
func TestLetterOutlivesItsEntry(t *testing.T) {
	r := statetest.NewRig(t)
	doAll(r, "XADD s EX 5 1 f job;XADD s EX 5 2 f late;XGROUP CREATE s g 0;XGROUP CFGSET s g ACK-TIMEOUT 9s MAX-DELIVERIES 1 DEAD-LETTER {s}:dead;"+
		readNew+";XNACK s g FATAL IDS 1 1;+60000")
	expect(r, "XLEN s", ":0")
	expect(r, "XLEN {s}:dead", ":1")
	expect(r, "XREPLAY {s}:dead s IDS 1 1000000-0", "[:0]")
	expect(r, "XREPLAY {s}:dead s READD IDS 1 1000000-0", "[:2]")
	settle(r, 60_000)
	expect(r, "XLEN s", ":1")
}

// TestRepeatAfterCancel repeats a delayed XADD whose entry was canceled. The entry stays canceled.
func TestRepeatAfterCancel(t *testing.T) {
	r := statetest.NewRig(t)
	const add = "XADD s IDMP p 1 DELAY 1s * f job"
	expect(r, add, `"@1001000-1"`)
	expect(r, "XSCHED CANCEL s @1001000-1", ":1")
	expect(r, add, `"@1001000-1"`)
	settle(r, 2000)
	expect(r, "XLEN s", ":0")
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
		r := statetest.NewRig(t)
		r.State.SetLevel(level.Three - 1)
		at := strings.LastIndexByte(c.line, ';') + 1
		doAll(r, c.before+";"+c.line[:at])
		expect(r, c.line[at:], c.want)
	}
}
