package test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/state/statetest"
)

// TestHeldEntriesAreRemembered runs random commands on two streams. On one of them, each trim with ACKED
// has forgotten what earlier ones found out. Both must answer the same and keep the same entries.
func TestHeldEntriesAreRemembered(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 7))
		r, forgetful := statetest.NewRig(t), statetest.NewRig(t)
		both := func(line string) {
			t.Helper()
			ForgetHeld(forgetful.State.LastCall(), "s")
			if got, want := r.Show(line), forgetful.Show(line); got != want {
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
