package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
	"millrace/stream/protocol"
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

// each applies the command of each number from 1 to last, many in one call.
func (r *coldRig) each(last int, line func(i int) string) {
	r.T.Helper()
	var cmds [][][]byte
	for i := 1; i <= last; i++ {
		cmds = append(cmds, statetest.Argv(strings.Fields(line(i))...))
	}
	for some := range slices.Chunk(cmds, 500) {
		if v := r.Apply(some...)[0]; v.IsErr() {
			r.T.Fatalf("%s: %s", some[0], v.Str)
		}
	}
}

// behindCold returns a rig whose stream s has so many cold entries, and then a local one. prepare gets the number of all before the upload.
func behindCold(t *testing.T, cold int, prepare func(r *coldRig, last int)) *coldRig {
	r := newColdRig(statetest.NewRig(t))
	r.age("s", 1, cold)
	r.do(fmt.Sprintf("XADD s %d-0 f value-%[1]d.", cold+1))
	prepare(r, cold+1)
	r.keep(0)
	return r
}

// takeSingly makes each entry of s pending in a run of its own.
func takeSingly(r *coldRig, last int) {
	r.do("XGROUP CREATE s g 0")
	r.do("XGROUP CFGSET s g ACK-TIMEOUT 1s")
	r.each(last, func(i int) string { return fmt.Sprint("XREADGROUP GROUP g c", i%2, " COUNT 1 STREAMS s >") })
}

// More cold entries are in line than one call looks at, and a local one is behind them.
func TestLocalEntryBehindManyColdOnes(t *testing.T) {
	const read = "XREADGROUP GROUP g c STREAMS s >"
	for name, tc := range map[string]struct {
		cold    int
		prepare func(r *coldRig, last int)
	}{
		"retries": {20_100, takeSingly},
		"ordered": {11_100, func(r *coldRig, last int) { // each entry is parked behind one with the same key
			r.do("DEL s")
			r.each(last, func(i int) string { return fmt.Sprintf("XADD s 0-%d f value-%[1]d.", i) })
			r.age("s", 1, last-1)
			r.do(fmt.Sprintf("XADD s %d-0 f value-%[1]d.", last))
			r.do("XGROUP CREATE s g 0 ORDERED f")
			for range 3 {
				r.do(read)
			}
			r.each(last, func(i int) string { return fmt.Sprint("XACK s g 0-", i) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := behindCold(t, tc.cold, tc.prepare)
			r.NowMS += 2000
			if v := r.once(read); !v.IsNull() {
				t.Fatalf("the first call has no bound, or was undone: %.100s", v.Str)
			}
			r.wantEntries(entriesOf(r.once(read)), fmt.Sprint(tc.cold+1, "-0"))
			if r.once(read); r.State.Missed() == nil {
				t.Fatal("a null hides the cold entries")
			}
			if len(entriesOf(r.do(read))) == 0 {
				t.Fatal("the cold entries are not delivered after their load")
			}
			r.Check(t)
		})
	}
}

func TestLocalLetterBehindColdOnes(t *testing.T) {
	r := behindCold(t, 1100, takeSingly)
	r.do("XGROUP CFGSET s g MAX-DELIVERIES 1 DEAD-LETTER {s}dead")
	settle(r.Rig, 2000)
	r.wantReply("XLEN {s}dead", "1")
	r.Check(t)
	r.load(r.State.Wishes())
	settle(r.Rig, 1000)
	r.wantReply("XLEN {s}dead", "1101")
	r.Check(t)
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
		if size < protocol.RetakeBytes {
			retake, size = retake+" "+string(row.Elems[0].Str), size+row.Elems[1].Int
		}
	}
	if v := r.do(retake); size < protocol.RetakeBytes || v.IsErr() || len(v.Elems[0].Elems) == 0 {
		t.Fatalf("%d bytes were chosen: %s", size, v.Str)
	}
}
