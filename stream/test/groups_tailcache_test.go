package test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/state/statetest"
)

// An XREADGROUP answers the same whether the entries are in memory or only stored.
func TestRecentEntries(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	hot, cold := statetest.NewRig(t), statetest.NewRig(t)
	both := func(line string) {
		t.Helper()
		cold.State.Reset()
		if got, want := hot.Do(line).String(), cold.Do(line).String(); got != want {
			t.Fatalf("%.80s: %.200s, not %.200s", line, got, want)
		}
	}
	both("XGROUP CREATE s g 0 MKSTREAM")
	id := 0
	for range 3000 {
		switch n := rnd.IntN(20); {
		case n < 10:
			id++
			size := 1 + rnd.IntN(200)
			if n == 0 {
				size = 3000
			}
			both(fmt.Sprintf("XADD s %d-0 f %s", id, strings.Repeat("x", size)))
		case n < 16:
			both(fmt.Sprintf("XREADGROUP GROUP g c COUNT %d STREAMS s >", 1+rnd.IntN(5)))
		case n == 16:
			both(fmt.Sprintf("XDEL s %d-0", max(id-rnd.IntN(4), 1)))
		case n == 17:
			both(fmt.Sprintf("XTRIM s MAXLEN %d", rnd.IntN(20)))
		case n == 18:
			both(fmt.Sprintf("XGROUP SETID s g %d-0", max(id-rnd.IntN(20), 0)))
		default:
			both(fmt.Sprintf("XADD s MAXLEN %d %d-0 f v", rnd.IntN(4), id+1))
			id++
		}
	}
}

// The memory for copies of entries is bounded, however many streams there are.
func TestRecentIsBounded(t *testing.T) {
	r := statetest.NewRig(t)
	most := 0
	for i := range 2500 {
		r.Do(fmt.Sprintf("XGROUP CREATE s%d g 0 MKSTREAM", i))
		r.Do(fmt.Sprintf("XADD s%d 1-0 f v", i))
		most = max(most, WithRecent(r.State.LastCall()))
	}
	if most != 1000 {
		t.Errorf("up to %d streams had copies, want 1000", most)
	}
}
