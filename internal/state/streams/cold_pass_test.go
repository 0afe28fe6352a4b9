package streams_test

import (
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/state/statetest"
	"millrace/internal/state/streams"
)

// In each case the entries 1-0 to 8-0 of s are cold, and the group g is due to deliver some of them. They have one key.
func TestReadGroupPassesOverColdEntries(t *testing.T) {
	const read = "XREADGROUP GROUP g c "
	for name, tc := range map[string]struct {
		before, after string // lines around the upload
		read          string
		local, cold   string // the IDs in the replies before and after the load
	}{
		"retries": {
			"XGROUP CREATE s g 0;XGROUP CFGSET s g ACK-TIMEOUT 1h;" + read + "COUNT 6 STREAMS s >;XGROUP SETID s g $",
			"XADD s 9-0 f v;" + read + "STREAMS s >;XNACK s g FAIL IDS 1 9-0;XGROUP CFGSET s g ACK-TIMEOUT 10s;XADD s 10-0 f v",
			"STREAMS s >", "9-0 10-0", "1-0 2-0 3-0 4-0 5-0 6-0",
		},
		"ordered": {
			"XGROUP CREATE s g 0 ORDERED k;" + read + "STREAMS s >",
			"XACK s g 1-0;XADD s 9-0 f v;XADD s 10-0 k other",
			"STREAMS s >", "10-0", "2-0",
		},
		"claim": {
			"XGROUP CREATE s g 0;" + read + "COUNT 2 STREAMS s >;XGROUP SETID s g $",
			"XADD s 9-0 f v",
			"CLAIM 5000 STREAMS s >", "9-0", "1-0 2-0",
		},
		"another stream": {
			"XGROUP CREATE s g 0;XGROUP CREATE {s}t g 0 MKSTREAM",
			"XADD {s}t 9-0 f v",
			"COUNT 2 STREAMS s {s}t > >", "9-0", "1-0 2-0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := agedRig(t, 8)
			play := func(lines string) {
				for line := range strings.SplitSeq(lines, ";") {
					if v := r.once(line); v.IsErr() {
						t.Fatalf("%s: %s", line, v.Str)
					}
				}
			}
			play(tc.before)
			r.keep(0)
			play(tc.after)
			settle(r.Rig, 20_000)
			r.wantEntries(entriesOf(r.once(read+tc.read)), tc.local)
			r.State.Touched()
			r.once(read + tc.read)
			if keys, _ := r.State.Touched(); r.State.Missed() == nil || !r.State.Missed().Passed || len(keys) > 0 {
				t.Fatalf("without local entries: the miss is %+v, and %q are touched", r.State.Missed(), keys)
			}
			r.load(r.State.Wishes())
			r.wantEntries(entriesOf(r.once(read+tc.read)), tc.cold)
			r.Check(t)
		})
	}
}

func TestLevelThreePassesOverNothing(t *testing.T) {
	r := newColdRig(statetest.NewRig(t))
	r.State.SetLevel(level.Three)
	r.age("s", 1, 4)
	r.keep(0)
	for _, line := range []string{"XGROUP CREATE s g 0", "XGROUP CREATE {s}t g 0 MKSTREAM", "XADD {s}t 9-0 f v"} {
		r.do(line)
	}
	r.wantMiss("XREADGROUP GROUP g c STREAMS s {s}t > >", 1)
}

// The pending entries have more blocks than one call may use. A router chooses entries until their sizes reach RetakeBytes.
func TestSurveyWeighsColdBlocks(t *testing.T) {
	r := allCold(t, 2200, 2200)
	retake, size := "_XRETAKE s g c HISTORY 0", int64(0)
	for _, row := range r.do("_XSURVEY s g c HISTORY 0 0-1 10000").Elems[1].Elems {
		if size < streams.RetakeBytes {
			retake, size = retake+" "+string(row.Elems[0].Str), size+row.Elems[1].Int
		}
	}
	if v := r.do(retake); size < streams.RetakeBytes || v.IsErr() || len(v.Elems[0].Elems) == 0 {
		t.Fatalf("%d bytes were chosen: %s", size, v.Str)
	}
}
