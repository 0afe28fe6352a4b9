package streams_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/state"
	"millrace/internal/state/streams"
)

// TestHeldEntriesAreRemembered runs random commands on two streams. On one of them, each trim with ACKED
// has forgotten what earlier ones found out. Both must answer the same and keep the same entries.
func TestHeldEntriesAreRemembered(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 7))
		r, forgetful := newRig(t), newRig(t)
		both := func(line string) {
			t.Helper()
			streams.ForgetHeld(state.LastCall(forgetful.state), "s")
			if got, want := r.show(line), forgetful.show(line); got != want {
				t.Fatalf("seed %d, %s: answers %.200s, without memory %.200s", seed, line, got, want)
			}
		}
		both(fmt.Sprintf("_SETTING stream-node-max-entries %d", 1+rng.IntN(8)))
		both("XGROUP CREATE s a 0 MKSTREAM")
		both("XGROUP CREATE s b 0")
		id := func() string { return fmt.Sprintf("%d-0", 1+rng.IntN(300)) }
		last := 0
		for range 400 {
			switch n := rng.IntN(20); {
			case n < 6:
				last++
				both(fmt.Sprintf("XADD s MAXLEN %d ACKED %d-0 f v", rng.IntN(40), last))
			case n < 7:
				last++
				both(fmt.Sprintf("XADD s MAXLEN ~ %d LIMIT %d ACKED %d-0 f v", rng.IntN(40), 1+rng.IntN(20), last))
			case n < 8:
				both(fmt.Sprintf("XTRIM s MINID %s ACKED", id()))
			case n < 12:
				both(fmt.Sprintf("XREADGROUP GROUP %c c%d COUNT %d STREAMS s >", "ab"[rng.IntN(2)], rng.IntN(3), 1+rng.IntN(20)))
			case n < 18:
				both(fmt.Sprintf("XACK s %c%s", "ab"[rng.IntN(2)], strings.Repeat(" "+id(), 1+rng.IntN(4))))
			case n < 19:
				both("XDEL s " + id())
			default:
				both([]string{
					"XGROUP DELCONSUMER s a c1", "XGROUP DESTROY s b", "XGROUP CREATE s b 0", "XGROUP SETID s a 0", "XSETID s " + id(),
					"XTRIM s MAXLEN 5 DELREF", "XAUTOCLAIM s a c2 0 0 JUSTID", "XNACK s a FAIL IDS 1 " + id(),
				}[rng.IntN(8)])
			}
			both("XRANGE s - +")
		}
	}
}

// TestHeldEntriesCostNothing checks that a trim with ACKED looks only at what has changed since the last one.
func TestHeldEntriesCostNothing(t *testing.T) {
	r := workRig(t, 5000)
	cost := func(line string) int {
		t.Helper()
		ops, _ := r.worksOn(argvOf(strings.Fields(line)...))
		if v := r.do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
		return ops + r.state.Spent() // an entry of a block takes no operation, but a unit
	}
	if n := cost("XADD held MAXLEN 0 ACKED * f v"); n < 5000 {
		t.Errorf("the first trim makes %d operations: does it look at all entries?", n)
	}
	for _, line := range []string{
		"XADD held MAXLEN 0 ACKED * f v", "XACK held last 7-0 8-0 9-0", "XADD held MAXLEN 0 ACKED * f v", "XTRIM held MINID 4000 ACKED",
		"XACK held last 70-0 800-0 900-0 2001-0 4000-0", "XADD held MAXLEN 0 ACKED * f v",
	} {
		if n := cost(line); n > 500 {
			t.Errorf("%s makes %d operations", line, n)
		}
	}
	if got := r.show("XLEN held"); got != ":4996" {
		t.Errorf("%s entries are left", got)
	}
}
