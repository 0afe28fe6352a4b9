package streams_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"millrace/internal/state"
)

// TestPoliciesWriteTheSameBytes applies random commands to two replicas with policies. One of them loses its caches
// again and again. Both must store the same records, and all counts must be right.
func TestPoliciesWriteTheSameBytes(t *testing.T) {
	for seed := range uint64(12) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		steady, forgetful := newRig(t), newRig(t)
		steady.nowMS, forgetful.nowMS = 1_000_000_000_000, 1_000_000_000_000
		pick := func(of ...string) string { return of[rnd.IntN(len(of))] }
		both := func(line string) {
			t.Helper()
			if a, b := steady.show(line), forgetful.show(line); a != b {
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
			steady.nowMS += wait
			forgetful.nowMS += wait
			if rnd.IntN(3) == 0 {
				forgetful.state.Reset()
			}
			if err := state.Check(steady.reader(), 0, 16383); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if a, b := steady.dump(), forgetful.dump(); !slices.Equal(a, b) {
			t.Fatalf("seed %d: the replicas have %d and %d records, which differ", seed, len(a), len(b))
		}
	}
}

// settle runs the commands that the leader would propose until afterMS have passed. It returns their number.
func (r *rig) settle(afterMS int64) (n int) {
	r.t.Helper()
	for end := r.nowMS + afterMS; ; n++ {
		argv, againMS, err := r.state.Due(r.reader(), r.nowMS)
		switch {
		case err != nil:
			r.t.Fatal(err)
		case argv != nil:
			r.apply(argv)
		case againMS == 0 || againMS > end:
			r.nowMS = end
			return n
		default:
			r.nowMS = againMS
		}
		if n > 100_000 {
			r.t.Fatalf("%s is due again and again", argv)
		}
	}
}

// expect fails unless a command answers want.
func (r *rig) expect(line, want string) {
	r.t.Helper()
	if got := r.show(line); got != want {
		r.t.Fatalf("%s answers %s, not %s", line, got, want)
	}
}

// TestWorkQueue keeps an entry until each group has acknowledged it.
func TestWorkQueue(t *testing.T) {
	r := newRig(t)
	r.do("XADD q 1-0 f v") // before there is a policy or a group
	r.expect("XCFGSET q TRIM-MAXLEN 0 TRIM-REFS ACKED", "+OK")
	r.do("XADD q 2-0 f v")
	r.do("XADD q 3-0 f v")
	r.settle(5000)
	r.expect("XLEN q", ":3") // nobody has read them
	r.do("XGROUP CREATE q a 0")
	r.do("XGROUP CREATE q b 0")
	for _, group := range []string{"a", "b"} {
		r.do("XREADGROUP GROUP " + group + " c STREAMS q >")
	}
	r.do("XACK q a 1-0 2-0 3-0")
	r.do("XACK q b 1-0 3-0")
	r.settle(1000)
	r.expect("XRANGE q - +", `[["2-0", ["f", "v"]]]`)
	if v := r.show("XINFO GROUPS q"); strings.Contains(v, `"lag", $-1`) {
		t.Errorf("a lag is unknown: %s", v)
	}
	if n := r.settle(3_600_000); n > 2 {
		t.Errorf("an entry that a group holds leads to %d records in an hour", n)
	}
	r.do("XACK q b 2-0")
	r.settle(1000)
	r.expect("XLEN q", ":0")
	r.check(t)
}

// TestFull refuses entries while a group that nobody reads holds all others.
func TestFull(t *testing.T) {
	r := newRig(t)
	r.do("XGROUP CREATE q dead 0 MKSTREAM")
	r.expect("XCFGSET q TRIM-MAXLEN 0 TRIM-REFS ACKED FULL-BYTES 10kb", "+OK")
	r.settle(0)
	added := 0
	for ; added < 1000; added++ {
		if v := r.do("XADD q * f " + strings.Repeat("x", 100)); v.IsErr() {
			if !strings.HasPrefix(string(v.Str), "FULL The stream holds 10") || added < 90 || added > 100 {
				t.Fatalf("after %d entries: %v", added, v)
			}
			break
		}
	}
	r.do("XREADGROUP GROUP dead c COUNT 1000 STREAMS q >")
	if v := r.do("XADD q * f v"); !v.IsErr() {
		t.Fatal("an XADD makes room although all entries are pending")
	}
	r.do("XGROUP CREATE q live $")
	r.do("XGROUP DESTROY q dead")
	if v := r.do("XADD q * f v"); v.IsErr() {
		t.Fatalf("after the group is gone: %v", v)
	}
	r.check(t)
}

// TestLongStreamGetsAPolicy trims a long stream in bounded steps.
func TestLongStreamGetsAPolicy(t *testing.T) {
	for _, option := range []string{"TRIM-MAXLEN 5", "TRIM-MAXBYTES 1kb", "TRIM-MAXAGE 1s"} {
		r := newRig(t)
		r.do("_SETTING stream-node-max-entries 4")
		r.fill("s", 1, 20_000)
		r.expect("XCFGSET s "+option, "+OK")
		if n := r.do("XLEN s").Int; n < 15_000 {
			t.Errorf("%s: XCFGSET deletes all but %d entries at once", option, n)
		}
		if n := r.settle(5000); n > 40 {
			t.Errorf("%s: %d records", option, n)
		}
		if n := r.do("XLEN s").Int; n > 100 {
			t.Errorf("%s: %d entries are left", option, n)
		}
		r.check(t)
	}
}

// TestHeldFront keeps the first entries of a stream pending in many groups. The entries behind them go all the same, and then
// nothing is due any more.
func TestHeldFront(t *testing.T) {
	for _, rule := range []string{"TRIM-MAXLEN 250", "TRIM-MAXBYTES 2500"} {
		r := newRig(t)
		r.fill("s", 1, 300)
		for g := range 60 {
			r.do(fmt.Sprintf("XGROUP CREATE s g%d 0", g))
			r.readAll(fmt.Sprint("g", g), "s")
			r.do(fmt.Sprintf("XACK s g%d%s", g, idList(151, 150, 1)))
		}
		r.expect("XCFGSET s TRIM-REFS ACKED "+rule, "+OK")
		if n := r.settle(3_600_000); n > 200 {
			t.Errorf("%s: %d records in an hour", rule, n)
		}
		if n := r.do("XLEN s").Int; n > 255 {
			t.Errorf("%s: %d entries are left", rule, n)
		}
		r.expect("XRANGE s - + COUNT 1", `[["1-0", ["f", "v"]]]`)
		r.check(t)
	}
}

// TestSizesAfterALongTrim cuts a long stream from its end, so that the bytes of its chunks have to be added up again.
func TestSizesAfterALongTrim(t *testing.T) {
	r := newRig(t)
	r.do("_SETTING stream-node-max-entries 1")
	const entries = 80_000
	for i := 0; i < entries; i += 20_000 {
		r.fill("s", i+1, i+20_000)
	}
	r.do("XCFGSET s FULL-BYTES 1kb")
	r.settle(1000)
	r.expect("XTRIM s MAXLEN 100", fmt.Sprint(":", entries-100))
	r.settle(1000)
	if v := r.do("XADD s * f v"); !v.IsErr() {
		t.Error("the stream does not know its bytes any more")
	}
	r.check(t)
}

// TestManyEntriesEndAtOnce deletes entries with one deadline in steps, none of which passes the tombstones of those before.
func TestManyEntriesEndAtOnce(t *testing.T) {
	r := newRig(t)
	r.do("XGROUP CREATE s g 0 MKSTREAM")
	const entries = 5000
	for range entries {
		r.do("XADD s PXAT 2000000 * f v")
	}
	r.do("XADD s * f v")
	r.readAll("g", "s")
	r.nowMS = 2_000_000
	for before := entries + 1; before > 1; {
		if n := r.passed("_DUE"); n > 3000 {
			t.Fatalf("with %d entries left, _DUE passes %d records", before, n)
		}
		r.do("_DUE")
		left := int(r.do("XLEN s").Int)
		if left == before {
			t.Fatalf("_DUE leaves %d entries", left)
		}
		before = left
	}
	r.check(t)
	if n := r.do("XPENDING s g").Elems[0].Int; n != 1 {
		t.Errorf("%d entries are pending", n)
	}
}

// TestDumpKeepsPolicy restores a stream under another name. It deletes the same entries as the first one.
func TestDumpKeepsPolicy(t *testing.T) {
	r := newRig(t)
	for _, line := range []string{
		"XADD s * f v", "XADD s PX 5000 * f v", "XADD s PX 9000 * f v", "XADD s * f v",
		"XCFGSET s TRIM-MAXLEN 3 TRIM-REFS ACKED FULL-BYTES 1mb", "XGROUP CREATE s g $",
	} {
		if v := r.do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
	payload := r.do("DUMP s").Str
	if v := r.run([][]byte{[]byte("RESTORE"), []byte("t"), []byte("0"), payload}); v.IsErr() {
		t.Fatal(v)
	}
	for _, wait := range []int64{0, 2000, 4000, 9000} {
		r.settle(wait)
		for _, line := range []string{"XRANGE %s - +", "XINFO STREAM %s POLICY"} {
			if a, b := r.show(fmt.Sprintf(line, "s")), r.show(fmt.Sprintf(line, "t")); a != b {
				t.Errorf("after %d ms more, "+line+" answers %s, and for s %s", wait, "t", b, a)
			}
		}
		r.check(t)
	}
	r.expect("XLEN t", ":1")
}

// TestEndedEntriesAreNotDelivered reads a stream in which far more entries are due than an XREADGROUP deletes.
func TestEndedEntriesAreNotDelivered(t *testing.T) {
	r := newRig(t)
	r.do("XGROUP CREATE s g 0 MKSTREAM")
	for range 1000 {
		r.do("XADD s PXAT 2000000 * f old")
	}
	r.do("XADD s * f new")
	r.nowMS = 2_000_000
	if got := r.show("XREADGROUP GROUP g c STREAMS s >"); strings.Contains(got, "old") || !strings.Contains(got, "new") {
		t.Errorf("the group gets %.200s", got)
	}
	r.check(t)
}

// TestWorkOfDueIsBounded lets 200 entries end at once. In one stream, many groups hold them. The other has many chunks, which
// have yet to be added up.
func TestWorkOfDueIsBounded(t *testing.T) {
	due, _ := state.Lookup(argvOf("_DUE"))
	for _, held := range []bool{true, false} {
		r := newRig(t)
		r.do("_SETTING stream-node-max-entries 1")
		for i := range 200 {
			r.do(fmt.Sprintf("XADD s PXAT 2000000 %d f v", i+1))
		}
		if held {
			for g := range 700 {
				r.do(fmt.Sprintf("XGROUP CREATE s g%d 0", g))
				r.readAll(fmt.Sprint("g", g), "s")
			}
		} else {
			r.fill("s", 201, 20_000)
			r.fill("s", 20_001, 40_000)
			r.do("XCFGSET s FULL-BYTES 1gb")
		}
		r.nowMS = 2_000_000
		if ops, _ := r.worksOn(argvOf("_DUE")); ops > due.Work.Fixed {
			t.Errorf("held %t: _DUE makes %d operations, more than %d", held, ops, due.Work.Fixed)
		}
		if n := r.settle(0); n > 250 {
			t.Errorf("held %t: %d records", held, n)
		}
		r.expect("XRANGE s - 200", "[]")
		r.check(t)
	}
}

// TestDeadlineComesAgain adds an entry with the ID and the deadline of one that was trimmed. Both have the same key.
func TestDeadlineComesAgain(t *testing.T) {
	r := newRig(t)
	for _, line := range []string{"XADD s PXAT 2000000 5-1 f v", "XTRIM s MAXLEN 0", "XSETID s 4-0", "XADD s PXAT 2000000 5-1 f v", "XADD s PXAT 2000000 5-2 f v"} {
		if v := r.do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
	r.check(t)
	r.settle(2_000_000)
	r.expect("XLEN s", ":0")
	r.check(t)
}

// TestKeysOfTrimmedEntriesGo adds entries that could stay for a month to a stream that keeps 100. Two replicas do that, and one of
// them loses its caches again and again.
func TestKeysOfTrimmedEntriesGo(t *testing.T) {
	r, forgetful := newRig(t), newRig(t)
	both := func(line string) {
		r.do(line)
		forgetful.do(line)
	}
	both("XADD s EX 60 * f v")
	for i := range 10_000 {
		both(fmt.Sprintf("XADD s MAXLEN 100 PX %d * f v", 2_592_000_000-i%7))
		if i%100 == 0 {
			r.nowMS += 10
			forgetful.nowMS = r.nowMS
			both("_DUE")
			forgetful.state.Reset()
		}
		if i%1000 == 0 {
			r.check(t)
		}
	}
	if !slices.Equal(r.dump(), forgetful.dump()) {
		t.Error("the replicas differ")
	}
	r.settle(0)
	if n := len(r.dump()); n > 2000 {
		t.Errorf("a stream of 100 entries has %d records", n)
	}
	r.check(t)
	if n := r.settle(2_592_000_000); n > 200 {
		t.Errorf("%d records in a month", n)
	}
	r.expect("XLEN s", ":0")
	r.check(t)
}

// TestSizesOfAStreamThatLosesItsEnd deletes all chunks behind those that were added up.
func TestSizesOfAStreamThatLosesItsEnd(t *testing.T) {
	r := newRig(t)
	r.do("_SETTING stream-node-max-entries 1")
	r.fill("s", 1, 900)
	r.do("XCFGSET s TRIM-MAXBYTES 1gb")
	r.do("_DUE")
	for n := 900; n > 400; n-- {
		r.do(fmt.Sprintf("XDEL s %d-0", n))
	}
	r.settle(1000)
	r.check(t)
}

// TestOneIDThatIsNoTime adds an entry with an ID of the future. The entries before it go by their own times.
func TestOneIDThatIsNoTime(t *testing.T) {
	r := newRig(t)
	const minute = 60_000
	r.nowMS = 1_000_000_000_000 / (60 * minute) * (60 * minute)
	r.do("XGROUP CREATE s g 0 MKSTREAM")
	r.do("XCFGSET s TRIM-MAXAGE 1h")
	for m := range 60 {
		r.do("XADD s * f v")
		if m == 50 {
			r.do(fmt.Sprintf("XADD s %d-0 f v", r.nowMS+2000))
		}
		r.settle(minute)
	}
	for _, c := range []struct{ minutes, left int }{{30, 30}, {19, 11}, {6, 5}, {5, 0}} {
		if n := r.settle(int64(c.minutes) * minute); n > 3*c.minutes {
			t.Errorf("%d records in %d minutes", n, c.minutes)
		}
		if n := int(r.do("XLEN s").Int); n < c.left || n > c.left+2 {
			t.Errorf("after %d minutes more, %d entries are left, not %d", c.minutes, n, c.left)
		}
	}
	r.check(t)
}
