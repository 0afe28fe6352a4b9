package test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
)

// look runs _XHISTORY for the consumer c of the group g of s.
func look(r *statetest.Rig, options string) (most, seal, reply resp.Value) {
	r.T.Helper()
	v := r.Do("_XHISTORY GROUP g c " + options + " STREAMS s 0")
	if len(v.Elems) != 3 {
		r.T.Fatalf("_XHISTORY answers %v", v)
	}
	return v.Elems[0], v.Elems[1], v.Elems[2]
}

// count runs _XREVIEWED, and reports whether it counted the deliveries.
func count(r *statetest.Rig, most, seal resp.Value) bool {
	r.T.Helper()
	v := r.Do(fmt.Sprintf("_XREVIEWED %s %s GROUP g c STREAMS s 0", most.Str, seal.Str))
	if v.IsErr() {
		r.T.Fatalf("_XREVIEWED answers %v", v)
	}
	return !v.IsNull()
}

// TestHistoryInTwoSteps compares a history that is read on a view and then counted with that of one XREADGROUP, after
// random commands.
func TestHistoryInTwoSteps(t *testing.T) {
	one, two := statetest.NewRig(t), statetest.NewRig(t)
	rng := rand.New(rand.NewPCG(1, 2))
	both := func(line string) {
		if a, b := one.Show(line), two.Show(line); a != b {
			t.Fatalf("%s answers %s and %s", line, a, b)
		}
	}
	both("XGROUP CREATE s g 0 MKSTREAM")
	id := func() string { return fmt.Sprint(1+rng.IntN(300), "-1") }
	for i := range 300 {
		one.NowMS++
		two.NowMS++
		both(fmt.Sprintf("XADD s %d-1 field %s", i+1, strings.Repeat("v", rng.IntN(2000))))
		switch rng.IntN(6) {
		case 0:
			both("XDEL s " + id())
		case 1:
			both("XACK s g " + id())
		case 2:
			both("XCLAIM s g c 0 " + id())
		case 3:
			both("XREADGROUP GROUP g d COUNT 3 STREAMS s >")
		case 4:
			both("XREADGROUP GROUP g c COUNT 9 STREAMS s >")
		case 5:
			both("XTRIM s MAXLEN ~ 150")
		}
		options := []string{"", "COUNT 3", "MAXSIZE 4000", "MAXCOUNT 7"}[rng.IntN(4)]
		want := one.Show("XREADGROUP GROUP g c " + options + " STREAMS s 0")
		most, seal, got := look(two, options)
		if resp.Print(got, 2) != want {
			t.Fatalf("round %d: the history is %s, not %s", i, resp.Print(got, 2), want)
		}
		if !count(two, most, seal) {
			t.Fatalf("round %d: nothing has changed, but the seal is refused", i)
		}
		both("XPENDING s g - + 300")
		both("XINFO CONSUMERS s g")
	}
}

// TestHistorySealed changes a stream between the two steps.
func TestHistorySealed(t *testing.T) {
	for _, test := range []struct {
		between string // commands, separated by semicolons
		options string
		counted bool
	}{
		{"", "", true},
		{"XADD s 9-1 f v", "", true},
		{"XADD s 9-1 f v; XREADGROUP GROUP g d STREAMS s >", "", true},
		{"XADD s 9-1 f v; XREADGROUP GROUP g c STREAMS s >", "", false},
		{"XADD s 9-1 f v; XREADGROUP GROUP g c STREAMS s >", "COUNT 3", true}, // the new one would not be in the reply
		{"XACK s g 2-1", "", false},
		{"XCLAIM s g d 0 2-1", "", false},
		{"XDEL s 2-1", "", false},
		{"XTRIM s MAXLEN 0; XSETID s 0-1; XADD s 1-1 other a; XADD s 2-1 other b; XADD s 3-1 other c", "", false},
		{"XTRIM s MINID 2", "", false},
		{"XGROUP DELCONSUMER s g c", "", false},
		{"XGROUP DESTROY s g", "", false},
		{"DEL s", "", false},
		{"DEL s; XADD s 1-1 a a; XADD s 2-1 a a; XADD s 3-1 a a; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >", "", false},
		{"DEL s; SET s v", "", false},
	} {
		r := statetest.NewRig(t)
		for _, line := range []string{
			"XADD s 1-1 f v", "XADD s 2-1 f v", "XADD s 3-1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >",
		} {
			r.Do(line)
		}
		most, seal, _ := look(r, test.options)
		for line := range strings.SplitSeq(test.between, ";") {
			if line = strings.TrimSpace(line); line == "" {
				continue
			}
			if v := r.Do(line); v.IsErr() {
				t.Fatalf("%s: %v", line, v)
			}
		}
		before := r.Show("XPENDING s g - + 10")
		if got := count(r, most, seal); got != test.counted {
			t.Errorf("%q: counted is %t", test.between, got)
		}
		if after := r.Show("XPENDING s g - + 10"); (after != before) != test.counted {
			t.Errorf("%q: %s became %s", test.between, before, after)
		}
	}
}

// TestHistoryReadsNoEntries counts the deliveries of large entries, for which a record must not read them.
func TestHistoryReadsNoEntries(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	for i := range 20 {
		r.Apply(append(statetest.Argv("XADD", "s", fmt.Sprint(i+1, "-1"), "f"), make([]byte, 100_000)))
		r.Do("XREADGROUP GROUP g c STREAMS s >")
	}
	most, seal, reply := look(r, "")
	if n := len(reply.Elems[1].Elems); n != 20 {
		t.Fatalf("the history has %d entries", n)
	}
	if !count(r, most, seal) {
		t.Fatal("the seal is refused")
	}
	if spent := r.State.Spent(); spent > 200 {
		t.Errorf("the record cost %d units, as if it had read the entries", spent)
	}
}
