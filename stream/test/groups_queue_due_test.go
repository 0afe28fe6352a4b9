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

// queueLine returns a random command that uses the features of queues. ids are the IDs and tickets that XADD has answered.
func queueLine(rnd *rand.Rand, ids []string) string {
	pick := func(of ...string) string { return of[rnd.IntN(len(of))] }
	line := pick(
		"XADD $K * k $N", "XADD $K * k $N", "XADD $K * k $N", "XADD $K PX $N900 * k $N", "XADD $K DELAY $N00 * k $N", "XADD $K IDMP p $N DELAY 3s EX 2 * k $N",
		"XGROUP CREATE $K $G 0 MKSTREAM", "_DUE", "_DUE", "_DUE",
		"XREADGROUP GROUP $G $C COUNT $N STREAMS $K >", "XREADGROUP GROUP $G $C STREAMS $K >",
		pick("XREADGROUP GROUP $G $C STREAMS $K 0", "XREADGROUP GROUP $G $C CLAIM 0 STREAMS $K >", "XAUTOCLAIM $K $G $C 0 0", "XCLAIM $K $G $C 0 $I FORCE"),
		"XNACK $K $G "+pick("FAIL", "FATAL", "SILENT")+" IDS 1 $I "+pick("", "FORCE", "DELAY 900", "RETRYCOUNT $N"),
		pick("XACK $K $G $I", "XDEL $K $I", "XACKDEL $K $G DELREF IDS 1 $I"),
		pick("XSCHED SET $K n$G EVERY $Ns * k $N", "XSCHED SET $K n$G CRON @hourly * k $N", "XSCHED CANCEL $K n$G $I"),
		"XGROUP CFGSET $K $G "+pick("ACK-TIMEOUT 300ms MAX-DELIVERIES 2 DEAD-LETTER {s}:dead PAUSED NO", pick("ACK-TIMEOUT OFF", "BACKOFF 100,1s",
			"MAX-DELIVERIES 1", "MAX-DELIVERIES OFF", "DEAD-LETTER s", "DEAD-LETTER OFF", "DEAD-PAUSE 3", "FILTER int(f.k)>3",
			"ACK-TIMEOUT OFF BACKOFF OFF MAX-DELIVERIES OFF DEAD-LETTER OFF DEAD-PAUSE OFF PAUSED NO FILTER OFF")),
		"XREPLAY {s}:dead $K "+pick("", "READD")+" IDS 1 $L",
		pick("XCFGSET $K "+pick("COMPACT k", "COMPACT _dead-id", "COMPACT OFF", "FULL-BYTES 1kb", "FULL-BYTES OFF", "TRIM-MAXLEN 20 TRIM-REFS ACKED"), pick(
			"COPY $K {s}t REPLACE", "RENAME {s}t $K", "RESTORE $K", "RESTORE $K", "DEL $K", "PEXPIRE $K 900", "_CLEANUP", "XTRIM $K MAXLEN 3",
			"XGROUP DESTROY $K $G", "XGROUP DELCONSUMER $K $G $C", "XGROUP SETID $K $G 0")),
	)
	return strings.NewReplacer("$K", pick("s", "s", "s", "s", "{s}t", "{s}:dead"), "$G", pick("g", "h"), "$C", pick("c", "d"),
		"$N", fmt.Sprint(1+rnd.IntN(9)), "$I", pick(ids[max(0, len(ids)-8):]...)).Replace(line)
}

// TestQueuesWriteTheSameBytes is TestPoliciesWriteTheSameBytes for retries, dead letters, schedules, compaction and filters.
func TestQueuesWriteTheSameBytes(t *testing.T) {
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		steady, forgetful := statetest.NewRig(t), statetest.NewRig(t)
		ids := []string{"1-0"}
		for step := range 600 {
			line := queueLine(rnd, ids)
			if last := steady.Do("XREVRANGE {s}:dead + - COUNT 1").Elems; len(last) > 0 {
				line = strings.Replace(line, "$L", string(last[0].Elems[0].Str), 1)
			}
			argv := statetest.Argv(strings.Fields(line)...)
			restores := strings.HasPrefix(line, "RESTORE")
			if restores {
				argv = append(argv, []byte("0"), steady.Do("DUMP s").Str, []byte("REPLACE"))
			}
			a, b := steady.Run(argv), forgetful.Run(argv)
			if a.String() != b.String() || restores && len(argv[3]) > 0 && a.IsErr() {
				t.Fatalf("seed %d, step %d: %s answers %v and %v", seed, step, line, a, b)
			}
			if strings.HasPrefix(line, "XADD") && !a.IsErr() {
				ids = append(ids, string(a.Str))
			}
			if err := state.Check(steady.Reader(), 0, 16383); err != nil {
				t.Fatalf("seed %d, step %d: %s: %v", seed, step, line, err)
			}
			steady.NowMS += rnd.Int64N(100)
			forgetful.NowMS = steady.NowMS
			forgetful.State.Reset()
		}
		if !slices.Equal(dump(steady), dump(forgetful)) {
			t.Fatalf("seed %d: the replicas differ", seed)
		}
		settle(steady, 60_000) // it fails if something is due for ever
		steady.Check(t)
	}
}

// TestDeadPause rejects all entries. The group stops after a hundred letters, and makes the others when it goes on.
func TestDeadPause(t *testing.T) {
	r := statetest.NewRig(t)
	fill(r, "s", 1, 250)
	r.Do("XGROUP CREATE s g 0")
	expect(r, "XGROUP CFGSET s g DEAD-LETTER {s}:dead DEAD-PAUSE 100", "+OK")
	r.ReadAll("g", "s")
	expect(r, "XNACK s g FATAL IDS 250"+statetest.IDList(1, 250, 1), ":250")
	for _, want := range []string{":100", ":250"} {
		settle(r, 60_000)
		expect(r, "XLEN {s}:dead", want)
		r.Do("XGROUP CFGSET s g PAUSED NO")
	}
	r.Check(t)
}

// settleInBounds runs _DUE until nothing is due, and checks the work of each record.
func settleInBounds(r *statetest.Rig, t *testing.T) {
	t.Helper()
	due, _ := state.Lookup(statetest.Argv("_DUE"))
	for range 10_000 {
		argv, _, err := r.State.Due(r.Reader(), r.NowMS)
		if err != nil {
			t.Fatal(err)
		}
		if argv == nil {
			r.Check(t)
			return
		}
		if ops, _ := r.WorksOn(argv); ops > due.Work.Fixed {
			t.Fatalf("%s makes %d operations, more than %d", argv, ops, due.Work.Fixed)
		}
		r.Apply(argv)
	}
	t.Fatal("something is due again and again")
}

// TestManyLettersAtOnce lets 3,000 deliveries time out in one millisecond, in one group and in many.
func TestManyLettersAtOnce(t *testing.T) {
	for _, groups := range []int{1, 600} {
		r := statetest.NewRig(t)
		fill(r, "s", 1, 3000/groups)
		for g := range groups {
			r.Do(fmt.Sprintf("XGROUP CREATE s g%d 0", g))
			r.Do(fmt.Sprintf("XGROUP CFGSET s g%d ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {s}:dead", g))
			r.ReadAll(fmt.Sprint("g", g), "s")
		}
		r.NowMS += 1000
		settleInBounds(r, t)
		expect(r, "XLEN {s}:dead", ":3000")
		if n := settle(r, 3_600_000); n > 10 {
			t.Errorf("%d groups without pending entries lead to %d records in an hour", groups, n)
		}
	}
}

// TestManyPromotionsAtOnce lets thousands of entries fall due in one stream. That of another stream does not wait for them.
func TestManyPromotionsAtOnce(t *testing.T) {
	r := statetest.NewRig(t)
	for i := range 5000 {
		r.Do(fmt.Sprintf("XADD s AT 2000000 * n %d", i))
	}
	r.Do("XADD t AT 2000001 * f v")
	r.NowMS = 2_000_002
	r.Do("_DUE")
	r.Do("_DUE")
	expect(r, "XLEN t", ":1")
	settleInBounds(r, t)
	expect(r, "XLEN s", ":5000")
	for i, e := range r.Do("XRANGE s - +").Elems {
		if got := string(e.Elems[1].Elems[1].Str); got != fmt.Sprint(i) {
			t.Fatalf("entry %d was scheduled as number %s", i, got)
		}
	}
}

// TestCompactionBesideWrites sets COMPACT on a long stream and goes on writing. The newest entry of each value stays.
func TestCompactionBesideWrites(t *testing.T) {
	r, rnd, newest := statetest.NewRig(t), rand.New(rand.NewPCG(1, 4)), map[string]string{}
	for i := range 6000 {
		value := fmt.Sprint(rnd.IntN(700))
		newest[value] = string(r.Do("XADD s * k " + value).Str)
		if i == 5000 {
			r.Do("XCFGSET s COMPACT k")
		} else if i%300 == 0 {
			r.Do("_DUE")
		}
	}
	settleInBounds(r, t)
	expect(r, "XLEN s", fmt.Sprint(":", len(newest)))
	for _, e := range r.Do("XRANGE s - +").Elems {
		if want := newest[string(e.Elems[1].Elems[1].Str)]; want != string(e.Elems[0].Str) {
			t.Fatalf("%v has stayed in place of %s", e, want)
		}
	}
	r.Do("XCFGSET s COMPACT OFF")
	r.Do("XTRIM s MAXLEN 0")
	settleInBounds(r, t)
	if n := len(dump(r)); n > 10 {
		t.Errorf("an empty stream has %d records", n)
	}
}

// TestFilterOverManyMisses reads a long stream whose last entry alone matches. No call looks at all entries, and a loop finds it.
func TestFilterOverManyMisses(t *testing.T) {
	r := statetest.NewRig(t)
	fill(r, "s", 1, 20_000)
	r.Do("XADD s 20001 f match")
	calls := 0
	for at := "0"; at != "20001-0" && calls < 100; calls++ {
		at = string(r.Do("XREAD FILTER f.f=='match' STREAMS s " + at).Elems[1].Elems[0].Elems[0].Str)
	}
	if calls < 2 || calls > 20 {
		t.Errorf("XREAD takes %d calls", calls)
	}
	r.Do("XGROUP CREATE s g 0")
	r.Do("XGROUP CFGSET s g FILTER f.f=='match'")
	for calls = 1; r.Do("XREADGROUP GROUP g c STREAMS s >").IsNull() && calls < 100; calls++ {
	}
	if calls < 2 || calls > 20 {
		t.Errorf("XREADGROUP takes %d calls", calls)
	}
	expect(r, "XPENDING s g", `[:1, "20001-0", "20001-0", [["c", "1"]]]`)
}

// TestQueueTravels moves a stream that uses all features. It goes on like one that has stayed.
func TestQueueTravels(t *testing.T) {
	for name, travel := range map[string]func(r *statetest.Rig){
		"COPY and RENAME": func(r *statetest.Rig) {
			expect(r, "COPY s {s}t", ":1")
			expect(r, "RENAME {s}t s", "+OK")
		},
		"DUMP and RESTORE": func(r *statetest.Rig) {
			if v := r.Run(append(statetest.Argv("RESTORE", "s", "0"), r.Do("DUMP s").Str, []byte("REPLACE"))); v.IsErr() {
				t.Fatal(v)
			}
		},
	} {
		stays, moves := statetest.NewRig(t), statetest.NewRig(t)
		both := func(lines ...string) {
			for _, line := range lines {
				if a, b := stays.Show(line), moves.Show(line); a != b || a[0] == '-' {
					t.Errorf("%s: %s answers %s, and %s if the stream stays", name, line, b, a)
				}
			}
		}
		both("XGROUP CREATE s g 0 MKSTREAM", "XCFGSET s COMPACT k", "XADD s 1 k 1", "XADD s 2 k 2", "XADD s 3 k 3", "XADD s DELAY 3s * k 1",
			"XGROUP CFGSET s g ACK-TIMEOUT 1s BACKOFF 1s MAX-DELIVERIES 2 DEAD-LETTER {s}:dead FILTER f.k!='9'", "XSCHED SET s n EVERY 2s * k 9",
			"XREADGROUP GROUP g c STREAMS s >", "XNACK s g FAIL IDS 1 2 DELAY 5000")
		travel(moves)
		if got := moves.Show("XINFO GROUPS s POLICY"); strings.Contains(got, "{s}:dead") {
			t.Errorf("%s: the user gets a way into another stream: %s", name, got)
		}
		both("XGROUP CFGSET s g DEAD-LETTER {s}:dead")
		for range 8 {
			settle(stays, 1000)
			settle(moves, 1000)
			both("XPENDING s g RETRY - + 9", "XREADGROUP GROUP g c STREAMS s >", "XRANGE s - +", "XRANGE {s}:dead - +", "XSCHED LIST s", "XINFO GROUPS s POLICY")
		}
		moves.Check(t)
	}
}

// TestRemovalDuringTheWalk adds a short-lived entry before the walk has come to the one that it replaces.
func TestRemovalDuringTheWalk(t *testing.T) {
	r := statetest.NewRig(t)
	fill(r, "s", 1, 3000)
	r.Do("XADD s * k removed")
	r.Do("XCFGSET s COMPACT k")
	r.Do("XADD s PX 1 * k removed")
	r.NowMS += 5
	settle(r, 2000)
	expect(r, "XLEN s", ":3000")
}

// TestBlockedFilterAfterDel lets a blocked XREAD pass over an entry. Then the stream is made again, with lower IDs.
func TestBlockedFilterAfterDel(t *testing.T) {
	r := statetest.NewRig(t)
	b := r.State.Block(statetest.Argv(strings.Fields("XREAD BLOCK 0 FILTER f.k=='y' STREAMS s 0")...))
	r.Do("XADD s 9 k n")
	for _, want := range []bool{false, true} {
		if ready, err := b.Ready(r.Reader(), r.NowMS); ready != want || err != nil {
			t.Fatalf("ready: %t, %v", ready, err)
		}
		r.Do("DEL s")
		r.Do("XADD s 1 k y")
	}
}
