package test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/state/statetest"
	"millrace/stream/protocol"
)

const (
	emptyStartMS  = 1_800_000_000_000
	emptyMinuteMS = 60_000
)

// emptyRig has a rule that deletes s and {s}… after a minute, and then runs a script of expectLines.
func emptyRig(t *testing.T, script string) *statetest.Rig {
	r := statetest.NewRig(t)
	r.NowMS = emptyStartMS
	setPolicies(r, "s DELETE-EMPTY 1m; {s}* DELETE-EMPTY 1m")
	settle(r, 0)
	expectLines(r, script)
	return r
}

// wantStays lets time pass, after which the key must exist. The heads are decoded anew, as after a restart.
func wantStays(r *statetest.Rig, key string, ms int64) {
	r.T.Helper()
	r.State.Reset()
	settle(r, ms)
	expectLines(r, "EXISTS "+key+" => :1")
}

// wantGoes checks that a key goes after so much time, and not a millisecond earlier.
func wantGoes(r *statetest.Rig, key string, ms int64) {
	r.T.Helper()
	if ms > 0 {
		wantStays(r, key, ms-1)
	}
	settle(r, min(ms, 1))
	expectLines(r, "EXISTS "+key+" => :0")
}

func TestEmptyStreamGoesOnTime(t *testing.T) {
	for script, ms := range map[string]int64{
		"XADD s 1-0 f v\nXDEL s 1-0":                               emptyMinuteMS,
		"XADD s 1-0 f v\nXTRIM s MAXLEN 0":                         emptyMinuteMS,
		"XADD s MAXLEN 0 * f v":                                    emptyMinuteMS,
		"XADD s PX 5000 * f v":                                     5000 + emptyMinuteMS,
		"XADD s * f v\nXCFGSET s TRIM-MAXAGE 5s":                   5001 + emptyMinuteMS,
		"XADD s MAXLEN 0 * f v\nXCFGSET s DELETE-EMPTY 2s":         2000,
		"XADD s IDMP p 1 MAXLEN 0 * f v":                           100_000,
		"XADD s IDMP p 1 MAXLEN 0 * f v\nXCFGSET s IDMP-MAXSIZE 5": emptyMinuteMS, // which forgets the token
	} {
		t.Run(script, func(t *testing.T) { wantGoes(emptyRig(t, script), "s", ms) })
	}
}

func TestEntryBeginsTheEmptyTimeAnew(t *testing.T) {
	r := emptyRig(t, "XADD s MAXLEN 0 * f v")
	wantStays(r, "s", emptyMinuteMS-1)
	expectLines(r, "XADD s MAXLEN 0 * f v")
	wantStays(r, "s", emptyMinuteMS-1)
	expectLines(r, "XADD s * f v")
	wantStays(r, "s", 100*emptyMinuteMS)
	expectLines(r, "XTRIM s MAXLEN 0")
	wantStays(r, "s", emptyMinuteMS/2)
	expectLines(r, "XTRIM s MAXLEN 0\nXCFGSET s DELETE-EMPTY 2m") // neither is an entry
	wantGoes(r, "s", 3*emptyMinuteMS/2)
}

func TestEmptyStreamGoesWithItsLastUse(t *testing.T) {
	uses := [][2]string{
		{"XGROUP CREATE s g 0 MKSTREAM", "XGROUP DESTROY s g => :1"},
		{"XADD s DELAY 30d * f v", fmt.Sprintf("XSCHED CANCEL s @%d-1 => :1", emptyStartMS+30*24*60*emptyMinuteMS)},
		{"XSCHED SET s daily EVERY 30d * f v", "XSCHED CANCEL s daily => :1"},
		{"XFENCE s", "XFENCE s OFF => :0"},
	}
	for last := range uses {
		t.Run(uses[last][0], func(t *testing.T) {
			r := emptyRig(t, "EXISTS s => :0")
			for _, use := range uses {
				expectLines(r, use[0])
			}
			for i, use := range uses {
				if i != last {
					expectLines(r, use[1])
				}
			}
			wantStays(r, "s", 2*emptyMinuteMS)
			if n := settle(r, 100*emptyMinuteMS); n != 0 {
				t.Errorf("the stream costs %d records while it stays", n)
			}
			expectLines(r, uses[last][1])
			wantGoes(r, "s", 0)
		})
	}
}

func TestDeleteEmptyOfRuleAndStream(t *testing.T) {
	r := emptyRig(t, "XADD old MAXLEN 0 * f v\nXADD s MAXLEN 0 * f v\nXCFGSET s DELETE-EMPTY OFF => +OK")
	r.WantShown("XINFO STREAM s POLICY", `"own", ["delete-empty"]`)
	r.WantShown("XINFO STREAM s POLICY", `"delete-empty", $-1`)
	wantStays(r, "s", 100*emptyMinuteMS)
	expectLines(r, "XCFGSET s DELETE-EMPTY DEFAULT => +OK")
	r.WantShown("XINFO STREAM s POLICY", `"delete-empty", :60000`)
	wantGoes(r, "s", emptyMinuteMS)

	setPolicies(r, "old DELETE-EMPTY 1h30m") // the stream has long been empty, and counts from now
	wantGoes(r, "old", 90*emptyMinuteMS)

	expectLines(r, "XADD old MAXLEN 0 * f v")
	r.NowMS += 100 * emptyMinuteMS
	setPolicies(r, "") // while the stream is due
	wantStays(r, "old", 100*emptyMinuteMS)
}

// The walk after a change of the rules takes many records, and no stream goes under the old rule meanwhile.
func TestDeleteEmptyEndsBeforeTheWalk(t *testing.T) {
	r := emptyRig(t, "EXISTS s => :0")
	for i := range 500 {
		r.Do(fmt.Sprintf("XADD {s}%d MAXLEN 0 * f v", i))
	}
	r.NowMS += emptyMinuteMS
	setPolicies(r, "")
	settle(r, emptyMinuteMS)
	expectLines(r, "_DBSIZE => :500")
}

func TestEmptyStreamsGoInBoundedSteps(t *testing.T) {
	r := emptyRig(t, "XADD {s}full * f v")
	var adds [][][]byte
	for i := range 1500 {
		adds = append(adds, statetest.Argv("XADD", fmt.Sprint("{s}", i), "IDMP", "p", "1", "MAXLEN", "0", "*", "f", "v"))
		if len(adds) == 100 {
			r.Apply(adds...)
			adds = nil
		}
	}
	settle(r, 0)
	if n := settle(r, 99_999); n != 0 {
		t.Errorf("%d records before any stream is due", n)
	}
	r.NowMS++
	settleInBounds(r, t)
	expectLines(r, "_DBSIZE => :1")
	if _, againMS, _ := r.State.Due(r.Reader(), r.NowMS); againMS != 0 {
		t.Errorf("a stream with an entry is due at %d", againMS)
	}
}

func TestDeleteEmptyRefusals(t *testing.T) {
	r := emptyRig(t, `XADD s 1-0 f v
		XCFGSET missing DELETE-EMPTY 1h => -ERR no such key
		XCFGSET s DELETE-EMPTY 999ms => -ERR DELETE-EMPTY must be OFF, DEFAULT or between 1 second and 10 years
		XCFGSET s DELETE-EMPTY 3600 => -ERR wrong unit: DELETE-EMPTY 3600 looks like seconds
		XCFGSET s DELETE-EMPTY 1h delete-empty 2h => -ERR DELETE-EMPTY specified multiple times
		XCFGSET s DELETE-EMPTY 3600ms => +OK
		XCFGSET s DELETE-EMPTY 3600 => +OK
		XCFGSET s DELETE-EMPTY 1w => +OK`)
	r.WantShown("XINFO STREAM s POLICY", `"delete-empty", :604800000`)
	if err := protocol.CheckWrittenPolicies("s DELETE-EMPTY 60000"); err == nil || !strings.Contains(err.Error(), "needs a unit") {
		t.Errorf("a bare number in a file: %v", err)
	}
	if protocol.RefuseUnitsOfPolicies([]byte("s DELETE-EMPTY 3600"), nil) == nil {
		t.Error("CONFIG SET takes seconds for milliseconds")
	}
}

func TestDeleteEmptyNeedsItsLevel(t *testing.T) {
	payload := emptyRig(t, "XADD s 1-0 f v\nXCFGSET s DELETE-EMPTY 1h").Do("DUMP s").Str
	r := statetest.NewRig(t)
	r.State.SetLevel(level.EmptyStreamsGo - 1)
	expectLines(r, "XADD s 1-0 f v")
	before := r.Records()
	const refusal = "ERR DELETE-EMPTY needs feature level 7"
	for _, tc := range []struct {
		argv [][]byte
		want string
	}{
		{statetest.Argv("XCFGSET", "s", "TRIM-MAXLEN", "5", "DELETE-EMPTY", "DEFAULT"), refusal},
		{statetest.Argv("_SETTING", "stream-policies", "s DELETE-EMPTY OFF"), refusal},
		{statetest.Argv("RESTORE", "other", "0", string(payload)), "ERR Bad data format"},
	} {
		if got := string(r.Run(tc.argv).Str); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s answers %q", tc.argv[0], got)
		}
		if r.Records() != before {
			t.Errorf("%s has changed the state", tc.argv[0])
		}
	}
	if got := r.Show("XINFO STREAM s POLICY"); strings.Contains(got, "delete-empty") {
		t.Errorf("XINFO answers %s", got)
	}
}

// A reader that remembers the last ID gets the first entry of the next stream with that name.
func TestEmptyStreamOutlastsItsLastID(t *testing.T) {
	last := fmt.Sprint(emptyStartMS+10*emptyMinuteMS, "-5")
	r := emptyRig(t, "XADD s MAXLEN 0 "+last+" f v\nXADD {s}never MAXLEN 0 18446744073709551615-0 f v")
	wantGoes(r, "s", 10*emptyMinuteMS+1)
	expectLines(r, "XADD s IFLAST "+last+" * f v => -WRONGLAST The last ID is 0-0\nXADD s NOMKSTREAM * f v => $-1\nXADD s IFLAST 0-0 * f next => \"")
	r.WantShown("XREAD STREAMS s "+last, "next")
	wantStays(r, "{s}never", 1000*24*60*emptyMinuteMS)
}

func TestWatchSeesOnlyTheDeletion(t *testing.T) {
	r := emptyRig(t, "XADD s PX 1000 * f v")
	settle(r, 2000)
	guard := fmt.Sprint("_WATCHED s ", r.Do("_MODIFIED s").Elems[0].Int)
	wantStays(r, "s", emptyMinuteMS/2)
	expectLines(r, guard+" => +OK")
	settle(r, emptyMinuteMS)
	expectLines(r, guard+" => $-1")
}

func TestDeleteEmptyFollowsCopies(t *testing.T) {
	r := emptyRig(t, "XADD {t}a MAXLEN 0 * f v\nXCFGSET {t}a DELETE-EMPTY 2m\nXADD s MAXLEN 0 * f v")
	settle(r, emptyMinuteMS/2)
	expectLines(r, "COPY {t}a {t}copy => :1\nRENAME {t}a {t}renamed => +OK\nRENAME s x{s} => +OK")
	r.Run(statetest.Argv("RESTORE", "{t}restored", "0", string(r.Do("DUMP {t}copy").Str)))
	wantStays(r, "{t}copy", 3*emptyMinuteMS/2-1)
	wantGoes(r, "{t}renamed", 1)
	expectLines(r, "EXISTS {t}copy => :0")
	wantGoes(r, "{t}restored", emptyMinuteMS/2)
	wantStays(r, "x{s}", 100*emptyMinuteMS) // no rule fits its new name
}

func TestEmptyDeadLettersComeBack(t *testing.T) {
	r := emptyRig(t, "XGROUP CREATE s g 0 MKSTREAM\nXGROUP CFGSET s g ACK-TIMEOUT 1h DEAD-LETTER {s}dead => +OK")
	for _, id := range []string{"1-0", "2-0"} {
		expectLines(r, "XADD s "+id+" f v\nXREADGROUP GROUP g c STREAMS s >\nXNACK s g FATAL IDS 1 "+id+" => :1")
		settle(r, 1000)
		expectLines(r, "XTRIM {s}dead MAXLEN 0 => :1")
		wantGoes(r, "{s}dead", emptyMinuteMS)
	}
}

func TestColdEntriesKeepTheirStream(t *testing.T) {
	r := agedRig(t, 8)
	r.keep(0)
	r.wantReply("XINFO STREAM s POLICY", `"cold-entries", :8`)
	r.wantReply("XCFGSET s DELETE-EMPTY 1m", "OK")
	wantStays(r.Rig, "s", 100*emptyMinuteMS)
	r.wantReply("XTRIM s MAXLEN 0", "8")
	wantGoes(r.Rig, "s", emptyMinuteMS)
	r.keep(0)
	r.wantObjects(0)
}

func TestEmptyCopyCountsFromItsPromotion(t *testing.T) {
	r := emptyRig(t, "_MIRROR m following s host:1 c")
	epoch := fmt.Sprint(r.NowMS)
	if replies := r.Apply(statetest.Commands("_MIRRORED s "+epoch+" 0-0 1", "XADD s MAXLEN 0 1-0 f v")...); replies[0].IsNull() {
		t.Fatal("the mirror may not write")
	}
	wantStays(r, "s", 100*emptyMinuteMS)
	expectLines(r, "_MIRROR m promoted")
	wantGoes(r, "s", emptyMinuteMS)
}

// After a promotion, a rule of the mirror's cluster deletes no stream that the source would have kept.
func TestMirrorKeepsWhatItsSourceKeeps(t *testing.T) {
	rule := protocol.RuleFor("s DELETE-EMPTY 1m", []byte("s"))
	for source, want := range map[string]string{"": "OFF", "s DELETE-EMPTY 1h": "3600000", "s DELETE-EMPTY 1m": ""} {
		if got := protocol.MirroredOptions(nil, protocol.RuleFor(source, []byte("s")), rule)["delete-empty"]; got != want {
			t.Errorf("under %q, the copy gets %q", source, got)
		}
	}
}

func TestPartitionedStreamsStayWhenEmpty(t *testing.T) {
	r := newChangeRig(t)
	r.plain("XADD s MAXLEN 0 * k a", "XCFGSET s DELETE-EMPTY 1m")
	r.change(
		"XPART CONVERT s 2 BY k",
		"XCFGSET s DELETE-EMPTY 1m",
		"XCFGSET s DELETE-EMPTY 2m -> ERR DELETE-EMPTY is not supported on a partitioned stream",
		"XPART SCALE s 4",
	)
	r.settle(time.Hour)
	r.wantNames(5)
	r.change("XCFGSET s DELETE-EMPTY DEFAULT")

	r = newChangeRig(t)
	r.setLevel(level.EmptyStreamsGo - 1)
	r.change("XPART CREATE s 2 BY k", "XCFGSET s DELETE-EMPTY DEFAULT -> ERR DELETE-EMPTY needs feature level 7")
}
