package test

import (
	"fmt"
	"slices"
	"testing"

	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/state/statetest"
	"millrace/stream/protocol"
)

// largeTrims need many runs on the stream of newTrimRig.
var largeTrims = []string{
	"MINID 301", "MAXLEN 300", "MINID ~ 301 LIMIT 0", "MAXLEN ~ 300 LIMIT 0", "MAXLEN ~ 0 LIMIT 200", "MAXLEN ~ 300",
	"MINID 301 DELREF", "MAXLEN 300 DELREF", "MINID 9999 DELREF", "MAXLEN ~ 0 LIMIT 200 DELREF",
	"MINID 301 ACKED", "MAXLEN 300 ACKED", "MINID 9999 ACKED",
}

// newTrimRig returns a stream s of 600 entries in chunks of two. Its group has read all, and holds the first 100.
func newTrimRig(t *testing.T, bound int) *statetest.Rig {
	r := statetest.NewRig(t)
	r.State.LowerTrimBound(bound)
	r.Do("_SETTING stream-node-max-entries 2")
	fill(r, "s", 1, 600)
	r.Do("XGROUP CREATE s g 0")
	r.Do("XREADGROUP GROUP g c COUNT 100 STREAMS s >")
	r.Do("XGROUP SETID s g 99999")
	return r
}

func finishDue(r *statetest.Rig) {
	for due := dueCommand(r); due != ""; due = dueCommand(r) {
		r.Do(due)
		r.State.Reset() // so that the rests are decoded again
	}
}

func wantSameStream(t *testing.T, got, want *statetest.Rig) {
	t.Helper()
	for _, line := range []string{"XLEN s", "XRANGE s - +", "XPENDING s g"} {
		if g, w := got.Show(line), want.Show(line); g != w {
			t.Fatalf("%s answers %.200s, want %.200s", line, g, w)
		}
	}
	got.Check(t)
}

// A trim that stops at its bound ends like one without a bound, whatever is added meanwhile.
func TestRestOfTrim(t *testing.T) {
	for _, trim := range largeTrims {
		for _, line := range []string{"XTRIM s " + trim, "XADD s " + trim + " 601 f v"} {
			t.Run(line, func(t *testing.T) {
				whole, bounded := newTrimRig(t, 0), newTrimRig(t, 20)
				for _, r := range []*statetest.Rig{whole, bounded} {
					r.Do(line)
					fill(r, "s", 602, 610)
				}
				if bounded.Show("XLEN s") == whole.Show("XLEN s") {
					t.Fatal("the trim has not stopped, so that the test shows nothing")
				}
				bounded.Check(t)
				finishDue(bounded)
				wantSameStream(t, bounded, whole)
			})
		}
	}
}

// The steps of an XTRIM end like a trim without a bound, and their counts add up to its count.
func TestStepsOfTrim(t *testing.T) {
	for _, trim := range largeTrims {
		t.Run(trim, func(t *testing.T) {
			whole, bounded := newTrimRig(t, 0), newTrimRig(t, 20)
			argv := statetest.Commands("XTRIM s " + trim)[0]
			want := whole.Run(argv).Int
			steps := protocol.NewTrimSteps(argv, level.TrimsFinish)
			sum, count := int64(0), 0
			for words, more := steps.First(), true; more; count++ {
				var n int64
				n, words, more = steps.Next(bounded.Apply(slices.Concat(argv, words))[0])
				sum += n
				fill(bounded, "s", 601+count, 601+count)
			}
			fill(whole, "s", 601, 600+count)
			if sum != want || count < 3 {
				t.Errorf("%d steps have deleted %d entries, want %d", count, sum, want)
			}
			wantSameStream(t, bounded, whole)
		})
	}
}

// XADDs behind a trim with a rest take little of it, and keep the cap. A rest of another kind stays beside it.
func TestAddsBehindRest(t *testing.T) {
	r := newTrimRig(t, 200)
	r.Do("_SETTING stream-node-max-entries 1")
	fill(r, "s", 601, 2000)
	r.Do("XADD s MAXLEN 500 2001 f v")
	before := r.Do("XLEN s").Int
	for id := 2002; id < 2005; id++ {
		r.Do(fmt.Sprintf("XADD s MAXLEN 500 %d f v", id))
	}
	if took := before - r.Do("XLEN s").Int; took > 3*2*64 {
		t.Errorf("three XADDs have deleted %d entries", took)
	}
	r.Do("XTRIM s MINID 1601")
	r.Do("RENAME s {s}t")
	finishDue(r)
	r.WantShown("XLEN {s}t", ":404")
	r.Check(t)
}

// A record of level 6 leaves no rest, and a step of the next level waits for its leader.
func TestTrimAtLevelSix(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.Six)
	r.State.LowerTrimBound(20)
	r.Do("_SETTING stream-node-max-entries 2")
	fill(r, "s", 1, 600)
	r.WantShown("XTRIM s MINID 301", ":40")
	if v := r.Apply(statetest.Commands("XTRIM s MINID 301 _STEP")...)[0]; len(v.Elems) != 2 || v.Elems[0].Int != 0 {
		t.Errorf("the step answers %v", v)
	}
	finishDue(r)
	r.WantShown("XLEN s", ":560")
}

// The rest of an exact XTRIM goes into the cold block in which it ends.
func TestRestOfColdTrim(t *testing.T) {
	for _, refs := range []string{"KEEPREF", "DELREF", "ACKED"} {
		r := newColdRig(statetest.NewRig(t))
		r.blockEntries = 4
		fill(r.Rig, "s", 1, 600)
		r.do("XGROUP CREATE s g $")
		r.do("XCFGSET s LOCAL-MAXAGE 1m")
		r.NowMS += 24 * 3_600_000
		r.do("_DUE")
		r.keep(0)
		r.State.LowerTrimBound(20)
		if n := r.do("XTRIM s MINID 303 " + refs).Int; n >= 302 {
			t.Fatalf("%s: the trim has not stopped", refs)
		}
		for range 10 {
			r.NowMS += 1000
			r.do("_DUE")
			r.load(r.State.Wishes())
		}
		r.WantShown("XLEN s", ":298")
		r.Check(t)
	}
}

// trimWays run an XTRIM to its end, and call meanwhile after its first run.
var trimWays = map[string]func(r *statetest.Rig, line string, meanwhile func()) resp.Value{
	"rest": func(r *statetest.Rig, line string, meanwhile func()) resp.Value {
		reply := r.Do(line)
		meanwhile()
		finishDue(r)
		return reply
	},
	"steps": trimInSteps,
}

// trimInSteps returns the reply to the last step.
func trimInSteps(r *statetest.Rig, line string, meanwhile func()) resp.Value {
	argv := statetest.Commands(line)[0]
	steps := protocol.NewTrimSteps(argv, level.TrimsFinish)
	reply := r.Apply(slices.Concat(argv, steps.First()))[0]
	meanwhile()
	for _, words, more := steps.Next(reply); more; _, words, more = steps.Next(reply) {
		reply = r.Apply(slices.Concat(argv, words))[0]
	}
	return reply
}

// ACKED takes no newer entries in place of held ones, and newer entries that are deleted again keep no older ones.
func TestTrimIgnoresNewerEntries(t *testing.T) {
	for way, run := range trimWays {
		for _, trim := range []string{"MAXLEN 50 ACKED", "MAXLEN 300", "MAXLEN 300 DELREF", "MAXLEN 300 ACKED"} {
			t.Run(way+" "+trim, func(t *testing.T) {
				whole, bounded := newTrimRig(t, 0), newTrimRig(t, 20)
				for _, r := range []*statetest.Rig{whole, bounded} {
					run(r, "XTRIM s "+trim, func() {
						fill(r, "s", 601, 620)
						r.Do("XDEL s 601 602 603 610 620")
					})
				}
				wantSameStream(t, bounded, whole)
			})
		}
	}
}

func TestTrimStepMissesItsStream(t *testing.T) {
	const renamed = "ERR the stream was renamed before the trim was done"
	for _, test := range []struct {
		meanwhile []string
		refusal   string
	}{
		{[]string{"RENAME s {s}t"}, renamed},
		{[]string{"RENAME s {s}t", "XADD s 1 f v"}, renamed},
		{[]string{"DEL s"}, ""},
		{[]string{"UNLINK s", "XADD s 1 f v"}, ""},
	} {
		r := newTrimRig(t, 20)
		reply := trimInSteps(r, "XTRIM s MINID 301", func() {
			for _, line := range test.meanwhile {
				r.Do(line)
			}
		})
		if string(reply.Str) != test.refusal || reply.Int != 0 {
			t.Errorf("after %q the step answers %d %s", test.meanwhile, reply.Int, reply.Str)
		}
	}
}

// The records of a large stream are still there until the end of the batch that deletes it.
func TestTrimStepBehindDelete(t *testing.T) {
	r := newTrimRig(t, 20)
	argv := statetest.Commands("XTRIM s MINID 301")[0]
	steps := protocol.NewTrimSteps(argv, level.TrimsFinish)
	_, words, _ := steps.Next(r.Apply(slices.Concat(argv, steps.First()))[0])
	if reply := r.Apply(statetest.Commands("DEL s")[0], slices.Concat(argv, words))[1]; reply.IsErr() {
		t.Errorf("the step answers %s", reply.Str)
	}
}

// An XTRIM with ACKED gets past more held blocks than one run may.
func TestTrimPassesManyHeldBlocks(t *testing.T) {
	for way, run := range trimWays {
		for _, trim := range []string{"MINID 701", "MAXLEN 100"} {
			t.Run(way+" "+trim, func(t *testing.T) {
				r := newColdRig(statetest.NewRig(t))
				r.blockEntries = 4
				fill(r.Rig, "s", 1, 800)
				r.do("XGROUP CREATE s g 0")
				r.do("XREADGROUP GROUP g c COUNT 600 STREAMS s >")
				r.do("XGROUP SETID s g $")
				r.do("XCFGSET s LOCAL-MAXAGE 1m")
				r.NowMS += 24 * 3_600_000
				r.do("_DUE")
				r.keep(0)
				run(r.Rig, "XTRIM s "+trim+" ACKED", func() {})
				r.WantShown("XLEN s", ":700")
				r.Check(t)
			})
		}
	}
}
