package test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/state/statetest"
)

// valueOf returns a value of n bytes.
func valueOf(n int) string { return strings.Repeat("x", n) }

// fullQueue returns a rig whose stream q has the entries 1-0 to 10-0 with the fields k and v, and is full. The group g has
// read four of them. setup runs before the entries are added.
func fullQueue(t *testing.T, setup ...string) *statetest.Rig {
	t.Helper()
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE q g 0 MKSTREAM")
	for _, line := range setup {
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
	for i := range 10 {
		r.Do(fmt.Sprintf("XADD q %d-0 k %d v %s", i+1, i, valueOf(200)))
	}
	r.Do("XREADGROUP GROUP g c COUNT 4 STREAMS q >")
	expect(r, "XCFGSET q FULL-BYTES 1kb", "+OK")
	settle(r, 0)
	return r
}

func TestFullStreamTakesWritesThatMakeRoom(t *testing.T) {
	const (
		queue   = "XCFGSET q TRIM-MAXLEN 0 TRIM-REFS ACKED"
		compact = "XCFGSET q COMPACT k"
		beat    = "XSCHED SET q beat EVERY 1h * task report"
	)
	same, larger := " k 3 v "+valueOf(200), " k 3 v "+valueOf(300)
	fields := " FIELDS 2" + same
	for _, test := range []struct{ setup, line, want string }{
		{"", "XADD q 11-0" + same, "-FULL"},
		{"", "XADD q MAXLEN 10 11-0" + same, `"11-0"`},
		{"", "XADD q MAXLEN 10 11-0" + larger, "-FULL"},
		{"", "XADD q MAXLEN 11 11-0" + same, "-FULL"},
		{"", "XADD q MAXLEN 2 11-0 v " + valueOf(5000), `"11-0"`},
		{"", "XADD q MAXLEN ~ 5 11-0" + same, "-FULL"}, // it has one chunk
		{"", "XADD q MINID 2 11-0" + same, `"11-0"`},
		{"", "XADD q MINID 1 11-0" + same, "-FULL"},
		{"", "XADD q ACKED MAXLEN 1 11-0" + same, "-FULL"},
		{"", "XADD q DELREF MAXLEN 1 11-0" + same, `"11-0"`},
		{"XCFGSET q TRIM-MAXLEN 10", "XADD q 11-0" + same, `"11-0"`},
		{"XCFGSET q TRIM-MAXLEN 10 TRIM-REFS ACKED", "XADD q 11-0" + same, "-FULL"},
		{compact, "XADD q 11-0" + same, `"11-0"`},
		{compact, "XADD q EX 60 11-0 k 3", `"11-0"`},
		{compact, "XADD q 11-0" + larger, "-FULL"},
		{compact, "XADD q 11-0 k new", "-FULL"},
		{compact, "XADD q DELAY 1s * k 3", "-FULL"},
		{compact, "XACKADD q g c IDS 1 1-0 ADD q 11-0" + fields, `["11-0"]`},
		{queue, "XACKADD q g c IDS 1 1-0 ADD q 11-0" + fields, `["11-0"]`},
		{queue, "XACKADD q g c IDS 1 1-0 ADD q 11-0" + fields + " ADD q 12-0" + fields, "-FULL"},
		{queue, "XACKADD q g c IDS 2 1-0 1-0 ADD q 11-0" + fields + " ADD q 12-0" + fields, "-FULL"},
		{queue, "XACKADD q g c IDS 2 1-0 2-0 ADD q 11-0" + fields + " ADD q 12-0" + fields, `["11-0", "12-0"]`},
		{queue + ";XGROUP CREATE q other 0", "XACKADD q g c IDS 1 1-0 ADD q 11-0" + fields, "-FULL"},
		{"", "XACKADD q g c IDS 1 1-0 ADD q 11-0" + fields, "-FULL"}, // the entry would stay
		{beat, beat, ":4600000"},
		{beat, "XSCHED SET q beat EVERY 2h * task r", ":8200000"},
		{beat, beat + "s", "-FULL"},
		{beat, "XSCHED SET q other EVERY 1h * a b", "-FULL"},
		{"", "XGROUP CREATE q g 0 MKSTREAM", "-BUSYGROUP"},
		{"", "XGROUP CREATECONSUMER q g d", ":1"},
		{"", "XGROUP CFGSET q g ACK-TIMEOUT 30s", "+OK"},
		{queue, queue, "+OK"},
	} {
		r := fullQueue(t, strings.FieldsFunc(test.setup, func(c rune) bool { return c == ';' })...)
		before := r.Show("XINFO STREAM q FULL")
		got := r.Show(test.line)
		if !strings.HasPrefix(got, test.want) {
			t.Errorf("after %q, %.90s answers %s, not %s", test.setup, test.line, got, test.want)
		}
		if got[0] == '-' && r.Show("XINFO STREAM q FULL") != before {
			t.Errorf("after %q, %.90s is refused and changes the stream", test.setup, test.line)
		}
		r.Check(t)
	}
}

func TestFullStreamAtLevel2(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(2)
	for _, line := range []string{"XSCHED SET q beat EVERY 1h * a b", "XADD q 1-0 k 1 v " + valueOf(2000), "XCFGSET q COMPACT k FULL-BYTES 1kb"} {
		r.Do(line)
	}
	settle(r, 0)
	for _, line := range []string{"XSCHED SET q beat EVERY 1h * a b", "XADD q MAXLEN 1 2-0 k 2", "XADD q 2-0 k 1"} {
		if got := r.Show(line); !strings.HasPrefix(got, "-FULL") {
			t.Errorf("%s answers %s", line, got)
		}
	}
}

func TestRepeatsPassFullAndFence(t *testing.T) {
	r := statetest.NewRig(t)
	const beat = "XSCHED SET q beat EVERY 1h * a b"
	add := "XADD q IDMP p 1 * v " + valueOf(2000)
	first, id := r.Show(beat), r.Show(add)
	expect(r, "XCFGSET q FULL-BYTES 1kb", "+OK")
	expect(r, add, id)
	r.Do("XFENCE q")
	expect(r, beat, first)
	if got := r.Show("XSCHED SET q beat EVERY 2h * a b"); !strings.HasPrefix(got, "-FENCED") {
		t.Errorf("another schedule for a stream with a fence: %s", got)
	}
}

func TestScheduledEntryReplacesOneInFullStream(t *testing.T) {
	r := fullQueue(t, "XCFGSET q COMPACT k", "XADD q DELAY 5100 * k 0", "XADD q DELAY 5200 * k new")
	settle(r, 5100)
	expect(r, "XRANGE q 11 +", `[["1005100-0", ["k", "0"]]]`)
	if n := settle(r, 10_000); n > 30 {
		t.Errorf("an entry without room leads to %d records in ten seconds", n)
	}
	expect(r, "XLEN q", ":10")
	r.Check(t)
}

func TestLettersAndFullStreams(t *testing.T) {
	r := fullQueue(t, "XGROUP CFGSET q g MAX-DELIVERIES 1 DEAD-LETTER {q}dead")
	r.Do("XADD {q}dead 1-0 k 0 v " + valueOf(5000))
	r.Do("XCFGSET {q}dead COMPACT k FULL-BYTES 1kb")
	settle(r, 0)
	r.Do("XNACK q g FATAL IDS 2 1-0 2-0") // the first letter replaces the large entry
	settle(r, 0)
	expect(r, "XLEN {q}dead", ":2")
	r.Do("XDEL q 2-0")
	if got := r.Show("XREPLAY {q}dead q READD IDS 2 1000000-0 1000000-1"); !strings.HasPrefix(got, "-FULL") {
		t.Errorf("an XREPLAY that adds an entry answers %s", got)
	}
	expect(r, "XREPLAY {q}dead q READD IDS 1 1000000-0", "[:1]")
	r.Check(t)
}

// TestRoomFollowsTheTrim runs each XADD on a full stream and on a copy without a limit. All entries have one size, so the
// full stream must take it exactly if the copy does not grow.
func TestRoomFollowsTheTrim(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	pick := func(of ...string) string { return of[rnd.IntN(len(of))] }
	r, passed := statetest.NewRig(t), 0
	r.Do("_SETTING stream-node-max-entries 4")
	const rounds = 300
	for range rounds {
		r.Do("DEL q {q}free")
		n := 6 + rnd.IntN(12)
		for id := 1; id <= n; id++ {
			r.Do(fmt.Sprintf("XADD q %d-0 v %s", id, valueOf(400)))
		}
		if rnd.IntN(4) > 0 {
			r.Do("XGROUP CREATE q g 0")
			r.Do(fmt.Sprintf("XREADGROUP GROUP g c COUNT %d STREAMS q >", 1+rnd.IntN(n)))
			r.Do(fmt.Sprintf("XACK q g %d %d", 1+rnd.IntN(n), 1+rnd.IntN(n)))
		}
		r.Do(fmt.Sprintf("XDEL q %d", 1+rnd.IntN(2*n)))
		r.Do("COPY q {q}free")
		r.Do("XCFGSET q FULL-BYTES 1kb")
		settle(r, 0)
		threshold := fmt.Sprint(1 + rnd.IntN(n+1))
		words := fmt.Sprintf("%s %s %s 99-0", pick("KEEPREF", "DELREF", "ACKED"), pick("MAXLEN", "MINID"),
			pick(threshold, "~ "+threshold, "~ "+threshold+" LIMIT 3"))
		length := r.Do("XLEN q").Int
		r.Do("XADD {q}free " + words + " v " + valueOf(400))
		want := r.Do("XLEN {q}free").Int <= length
		if got := r.Do("XADD q " + words + " v " + valueOf(400)); got.IsErr() == want {
			t.Fatalf("XADD %s on %d entries answers %v, and leaves %s without a limit", words, length, got, r.Show("XLEN {q}free"))
		}
		if want {
			passed++
		}
	}
	if passed < rounds/5 || passed > rounds*4/5 {
		t.Errorf("%d of %d commands have passed", passed, rounds)
	}
}
