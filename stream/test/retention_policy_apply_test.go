package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"millrace/state"
	"millrace/state/statetest"
)

// TestPoliciesWriteTheSameBytes applies random commands to two replicas with policies. One of them loses its caches
// again and again. Both must store the same records, and all counts must be right.
func TestPoliciesWriteTheSameBytes(t *testing.T) {
	for seed := range uint64(12) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		steady, forgetful := statetest.NewRig(t), statetest.NewRig(t)
		steady.NowMS, forgetful.NowMS = 1_000_000_000_000, 1_000_000_000_000
		pick := func(of ...string) string { return of[rnd.IntN(len(of))] }
		both := func(line string) {
			t.Helper()
			if a, b := steady.Show(line), forgetful.Show(line); a != b {
				t.Fatalf("seed %d: %s answers %s and %s", seed, line, a, b)
			}
		}
		both(fmt.Sprintf("_SETTING stream-node-max-entries %d", 1+rnd.IntN(20)))
		for _, key := range []string{"{s}", "{s}t"} {
			both("XGROUP CREATE " + key + " g 0 MKSTREAM")
		}
		next := 1
		for range 400 {
			key, id := pick("{s}", "{s}t"), func() int { return max(1, next-rnd.IntN(300)) }
			switch rnd.IntN(12) {
			case 0, 1, 2:
				for range rnd.IntN(60) {
					both(fmt.Sprintf("XADD %s %d f %s", key, next, strings.Repeat("x", rnd.IntN(90))))
					next++
				}
			case 3:
				both(fmt.Sprintf("XADD %s * f v", pick("{s}star", "{s}star2")))
				both(fmt.Sprintf("XADD %s PX %d %d f v", key, 1+rnd.IntN(5000), next))
				next++
			case 4:
				both(fmt.Sprintf("XREADGROUP GROUP g c COUNT %d STREAMS %s >", 1+rnd.IntN(50), key))
			case 5:
				both(fmt.Sprintf("XACK %s g %d %d %d", key, id(), id(), id()))
			case 6:
				both(fmt.Sprintf("XDEL %s %d %d", key, id(), id()))
			case 7:
				both(fmt.Sprintf("XCFGSET %s %s", pick(key, "{s}star"), pick(
					"TRIM-MAXLEN 50", "TRIM-MAXLEN 0", "TRIM-MAXLEN OFF", "TRIM-MAXBYTES 2kb", "TRIM-MAXBYTES DEFAULT", "TRIM-MAXAGE 5s", "TRIM-MAXAGE DEFAULT",
					"TRIM-REFS ACKED", "TRIM-REFS KEEPREF", "TRIM-REFS DEFAULT", "FULL-BYTES 4kb", "FULL-BYTES OFF")))
			case 8:
				both(pick("COPY {s} {s}t REPLACE", "COPY {s}t {s} REPLACE", "RENAME {s}star {s}star2", "XTRIM {s} MAXLEN ~ 70", "XTRIM {s}t MAXLEN 20"))
			default:
				both("_DUE")
			}
			wait := rnd.Int64N(700)
			steady.NowMS += wait
			forgetful.NowMS += wait
			if rnd.IntN(3) == 0 {
				forgetful.State.Reset()
			}
			if err := state.Check(steady.Reader(), 0, 16383); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if a, b := dump(steady), dump(forgetful); !slices.Equal(a, b) {
			t.Fatalf("seed %d: the replicas have %d and %d records, which differ", seed, len(a), len(b))
		}
	}
}

// settle runs the commands that the leader would propose until afterMS have passed. It returns their number.
func settle(r *statetest.Rig, afterMS int64) (n int) {
	r.T.Helper()
	for end := r.NowMS + afterMS; ; n++ {
		argv, againMS, err := r.State.Due(r.Reader(), r.NowMS)
		switch {
		case err != nil:
			r.T.Fatal(err)
		case argv != nil:
			r.Apply(argv)
		case againMS == 0 || againMS > end:
			r.NowMS = end
			return n
		default:
			r.NowMS = againMS
		}
		if n > 100_000 {
			r.T.Fatalf("%s is due again and again", argv)
		}
	}
}

// expect fails unless a command answers want.
func expect(r *statetest.Rig, line, want string) {
	r.T.Helper()
	if got := r.Show(line); got != want {
		r.T.Fatalf("%s answers %s, not %s", line, got, want)
	}
}

// TestWorkQueue keeps an entry until each group has acknowledged it.
func TestWorkQueue(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XADD q 1-0 f v") // before there is a policy or a group
	expect(r, "XCFGSET q TRIM-MAXLEN 0 TRIM-REFS ACKED", "+OK")
	r.Do("XADD q 2-0 f v")
	r.Do("XADD q 3-0 f v")
	settle(r, 5000)
	expect(r, "XLEN q", ":3") // nobody has read them
	r.Do("XGROUP CREATE q a 0")
	r.Do("XGROUP CREATE q b 0")
	for _, group := range []string{"a", "b"} {
		r.Do("XREADGROUP GROUP " + group + " c STREAMS q >")
	}
	r.Do("XACK q a 1-0 2-0 3-0")
	r.Do("XACK q b 1-0 3-0")
	settle(r, 1000)
	expect(r, "XRANGE q - +", `[["2-0", ["f", "v"]]]`)
	if v := r.Show("XINFO GROUPS q"); strings.Contains(v, `"lag", $-1`) {
		t.Errorf("a lag is unknown: %s", v)
	}
	if n := settle(r, 3_600_000); n > 2 {
		t.Errorf("an entry that a group holds leads to %d records in an hour", n)
	}
	r.Do("XACK q b 2-0")
	settle(r, 1000)
	expect(r, "XLEN q", ":0")
	r.Check(t)
}

// TestFull refuses entries while a group that nobody reads holds all others.
func TestFull(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE q dead 0 MKSTREAM")
	expect(r, "XCFGSET q TRIM-MAXLEN 0 TRIM-REFS ACKED FULL-BYTES 10kb", "+OK")
	settle(r, 0)
	added := 0
	for ; added < 1000; added++ {
		if v := r.Do("XADD q * f " + strings.Repeat("x", 100)); v.IsErr() {
			if !strings.HasPrefix(string(v.Str), "FULL The stream holds 10") || added < 90 || added > 100 {
				t.Fatalf("after %d entries: %v", added, v)
			}
			break
		}
	}
	r.Do("XREADGROUP GROUP dead c COUNT 1000 STREAMS q >")
	if v := r.Do("XADD q * f v"); !v.IsErr() {
		t.Fatal("an XADD makes room although all entries are pending")
	}
	r.Do("XGROUP CREATE q live $")
	r.Do("XGROUP DESTROY q dead")
	if v := r.Do("XADD q * f v"); v.IsErr() {
		t.Fatalf("after the group is gone: %v", v)
	}
	r.Check(t)
}

// TestLongStreamGetsAPolicy trims a long stream in bounded steps.
func TestLongStreamGetsAPolicy(t *testing.T) {
	for _, option := range []string{"TRIM-MAXLEN 5", "TRIM-MAXBYTES 1kb", "TRIM-MAXAGE 1s"} {
		r := statetest.NewRig(t)
		r.Do("_SETTING stream-node-max-entries 4")
		fill(r, "s", 1, 20_000)
		expect(r, "XCFGSET s "+option, "+OK")
		if n := r.Do("XLEN s").Int; n < 15_000 {
			t.Errorf("%s: XCFGSET deletes all but %d entries at once", option, n)
		}
		if n := settle(r, 5000); n > 40 {
			t.Errorf("%s: %d records", option, n)
		}
		if n := r.Do("XLEN s").Int; n > 100 {
			t.Errorf("%s: %d entries are left", option, n)
		}
		r.Check(t)
	}
}

// TestHeldFront keeps the first entries of a stream pending in many groups. The entries behind them go all the same, and then
// nothing is due any more.
func TestHeldFront(t *testing.T) {
	for _, rule := range []string{"TRIM-MAXLEN 250", "TRIM-MAXBYTES 2500"} {
		r := statetest.NewRig(t)
		fill(r, "s", 1, 300)
		for g := range 60 {
			r.Do(fmt.Sprintf("XGROUP CREATE s g%d 0", g))
			r.ReadAll(fmt.Sprint("g", g), "s")
			r.Do(fmt.Sprintf("XACK s g%d%s", g, statetest.IDList(151, 150, 1)))
		}
		expect(r, "XCFGSET s TRIM-REFS ACKED "+rule, "+OK")
		if n := settle(r, 3_600_000); n > 200 {
			t.Errorf("%s: %d records in an hour", rule, n)
		}
		if n := r.Do("XLEN s").Int; n > 255 {
			t.Errorf("%s: %d entries are left", rule, n)
		}
		expect(r, "XRANGE s - + COUNT 1", `[["1-0", ["f", "v"]]]`)
		r.Check(t)
	}
}

// TestSizesAfterALongTrim cuts a long stream from its end, so that the bytes of its chunks have to be added up again.
func TestSizesAfterALongTrim(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("_SETTING stream-node-max-entries 1")
	const entries = 80_000
	for i := 0; i < entries; i += 20_000 {
		fill(r, "s", i+1, i+20_000)
	}
	r.Do("XCFGSET s FULL-BYTES 1kb")
	settle(r, 1000)
	expect(r, "XTRIM s MAXLEN 100", fmt.Sprint(":", entries-100))
	settle(r, 1000)
	if v := r.Do("XADD s * f v"); !v.IsErr() {
		t.Error("the stream does not know its bytes any more")
	}
	r.Check(t)
}

// TestManyEntriesEndAtOnce deletes entries with one deadline in steps, none of which passes the tombstones of those before.
func TestManyEntriesEndAtOnce(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	const entries = 5000
	for range entries {
		r.Do("XADD s PXAT 2000000 * f v")
	}
	r.Do("XADD s * f v")
	r.ReadAll("g", "s")
	r.NowMS = 2_000_000
	for before := entries + 1; before > 1; {
		if n := r.Passed("_DUE"); n > 3000 {
			t.Fatalf("with %d entries left, _DUE passes %d records", before, n)
		}
		r.Do("_DUE")
		left := int(r.Do("XLEN s").Int)
		if left == before {
			t.Fatalf("_DUE leaves %d entries", left)
		}
		before = left
	}
	r.Check(t)
	if n := r.Do("XPENDING s g").Elems[0].Int; n != 1 {
		t.Errorf("%d entries are pending", n)
	}
}

// TestDumpKeepsPolicy restores a stream under another name. It deletes the same entries as the first one.
func TestDumpKeepsPolicy(t *testing.T) {
	r := statetest.NewRig(t)
	for _, line := range []string{
		"XADD s * f v", "XADD s PX 5000 * f v", "XADD s PX 9000 * f v", "XADD s * f v",
		"XCFGSET s TRIM-MAXLEN 3 TRIM-REFS ACKED FULL-BYTES 1mb", "XGROUP CREATE s g $",
	} {
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
	payload := r.Do("DUMP s").Str
	if v := r.Run([][]byte{[]byte("RESTORE"), []byte("t"), []byte("0"), payload}); v.IsErr() {
		t.Fatal(v)
	}
	for _, wait := range []int64{0, 2000, 4000, 9000} {
		settle(r, wait)
		for _, line := range []string{"XRANGE %s - +", "XINFO STREAM %s POLICY"} {
			if a, b := r.Show(fmt.Sprintf(line, "s")), r.Show(fmt.Sprintf(line, "t")); a != b {
				t.Errorf("after %d ms more, "+line+" answers %s, and for s %s", wait, "t", b, a)
			}
		}
		r.Check(t)
	}
	expect(r, "XLEN t", ":1")
}

// TestEndedEntriesAreNotDelivered reads a stream in which far more entries are due than an XREADGROUP deletes.
func TestEndedEntriesAreNotDelivered(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	for range 1000 {
		r.Do("XADD s PXAT 2000000 * f old")
	}
	r.Do("XADD s * f new")
	r.NowMS = 2_000_000
	if got := r.Show("XREADGROUP GROUP g c STREAMS s >"); strings.Contains(got, "old") || !strings.Contains(got, "new") {
		t.Errorf("the group gets %.200s", got)
	}
	r.Check(t)
}

// TestWorkOfDueIsBounded lets 200 entries end at once. In one stream, many groups hold them. The other has many chunks, which
// have yet to be added up.
func TestWorkOfDueIsBounded(t *testing.T) {
	due, _ := state.Lookup(statetest.Argv("_DUE"))
	for _, held := range []bool{true, false} {
		r := statetest.NewRig(t)
		r.Do("_SETTING stream-node-max-entries 1")
		for i := range 200 {
			r.Do(fmt.Sprintf("XADD s PXAT 2000000 %d f v", i+1))
		}
		if held {
			for g := range 700 {
				r.Do(fmt.Sprintf("XGROUP CREATE s g%d 0", g))
				r.ReadAll(fmt.Sprint("g", g), "s")
			}
		} else {
			fill(r, "s", 201, 20_000)
			fill(r, "s", 20_001, 40_000)
			r.Do("XCFGSET s FULL-BYTES 1gb")
		}
		r.NowMS = 2_000_000
		if ops, _ := r.WorksOn(statetest.Argv("_DUE")); ops > due.Work.Fixed {
			t.Errorf("held %t: _DUE makes %d operations, more than %d", held, ops, due.Work.Fixed)
		}
		if n := settle(r, 0); n > 250 {
			t.Errorf("held %t: %d records", held, n)
		}
		expect(r, "XRANGE s - 200", "[]")
		r.Check(t)
	}
}

// TestDeadlineComesAgain adds an entry with the ID and the deadline of one that was trimmed. Both have the same key.
func TestDeadlineComesAgain(t *testing.T) {
	r := statetest.NewRig(t)
	for _, line := range []string{"XADD s PXAT 2000000 5-1 f v", "XTRIM s MAXLEN 0", "XSETID s 4-0", "XADD s PXAT 2000000 5-1 f v", "XADD s PXAT 2000000 5-2 f v"} {
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
	r.Check(t)
	settle(r, 2_000_000)
	expect(r, "XLEN s", ":0")
	r.Check(t)
}

// TestKeysOfTrimmedEntriesGo adds entries that could stay for a month to a stream that keeps 100. Two replicas do that, and one of
// them loses its caches again and again.
func TestKeysOfTrimmedEntriesGo(t *testing.T) {
	r, forgetful := statetest.NewRig(t), statetest.NewRig(t)
	both := func(line string) {
		r.Do(line)
		forgetful.Do(line)
	}
	both("XADD s EX 60 * f v")
	for i := range 10_000 {
		both(fmt.Sprintf("XADD s MAXLEN 100 PX %d * f v", 2_592_000_000-i%7))
		if i%100 == 0 {
			r.NowMS += 10
			forgetful.NowMS = r.NowMS
			both("_DUE")
			forgetful.State.Reset()
		}
		if i%1000 == 0 {
			r.Check(t)
		}
	}
	if !slices.Equal(dump(r), dump(forgetful)) {
		t.Error("the replicas differ")
	}
	settle(r, 0)
	if n := len(dump(r)); n > 2000 {
		t.Errorf("a stream of 100 entries has %d records", n)
	}
	r.Check(t)
	if n := settle(r, 2_592_000_000); n > 200 {
		t.Errorf("%d records in a month", n)
	}
	expect(r, "XLEN s", ":0")
	r.Check(t)
}

// TestSizesOfAStreamThatLosesItsEnd deletes all chunks behind those that were added up.
func TestSizesOfAStreamThatLosesItsEnd(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("_SETTING stream-node-max-entries 1")
	fill(r, "s", 1, 900)
	r.Do("XCFGSET s TRIM-MAXBYTES 1gb")
	r.Do("_DUE")
	for n := 900; n > 400; n-- {
		r.Do(fmt.Sprintf("XDEL s %d-0", n))
	}
	settle(r, 1000)
	r.Check(t)
}

// TestOneIDThatIsNoTime adds an entry with an ID of the future. The entries before it go by their own times.
func TestOneIDThatIsNoTime(t *testing.T) {
	r := statetest.NewRig(t)
	const minute = 60_000
	r.NowMS = 1_000_000_000_000 / (60 * minute) * (60 * minute)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	r.Do("XCFGSET s TRIM-MAXAGE 1h")
	for m := range 60 {
		r.Do("XADD s * f v")
		if m == 50 {
			r.Do(fmt.Sprintf("XADD s %d-0 f v", r.NowMS+2000))
		}
		settle(r, minute)
	}
	for _, c := range []struct{ minutes, left int }{{30, 30}, {19, 11}, {6, 5}, {5, 0}} {
		if n := settle(r, int64(c.minutes)*minute); n > 3*c.minutes {
			t.Errorf("%d records in %d minutes", n, c.minutes)
		}
		if n := int(r.Do("XLEN s").Int); n < c.left || n > c.left+2 {
			t.Errorf("after %d minutes more, %d entries are left, not %d", c.minutes, n, c.left)
		}
	}
	r.Check(t)
}
