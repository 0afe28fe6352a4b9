package test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
)

// An XREADGROUP answers the same whether the entries were read ahead or not, while two groups read a long
// stream of which entries are deleted and trimmed.
func TestReadAhead(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 4))
	hot, cold := statetest.NewRig(t), statetest.NewRig(t)
	both := func(format string, args ...any) resp.Value {
		t.Helper()
		line := fmt.Sprintf(format, args...)
		cold.State.Reset()
		got, want := hot.Do(line), cold.Do(line)
		if got.String() != want.String() {
			t.Fatalf("%.80s: %.200s, not %.200s", line, got, want)
		}
		return got
	}
	both("XGROUP CREATE s a 0 MKSTREAM")
	both("XGROUP CREATE s b 0 MKSTREAM")
	last := 0              // entry added
	at := map[string]int{} // the last entry that each group has read
	groups := []string{"a", "b"}
	for range 4000 {
		g := groups[rnd.IntN(10)/9]
		switch n := rnd.IntN(200); {
		case last-at["a"] < 100:
			for range 100 {
				last++
				both("XADD s %d-0 f v%d", last, last)
			}
		case n < 140:
			if v := both("XREADGROUP GROUP %s c COUNT %d STREAMS s >", g, 1+rnd.IntN(4)); !v.IsNull() {
				entries := v.Elems[1].Elems
				id := 0
				fmt.Sscanf(string(entries[len(entries)-1].Elems[0].Str), "%d-0", &id)
				at[g] = id
			}
		case n < 180:
			both("XDEL s %d-0", at["a"]+rnd.IntN(20))
		case n < 190:
			both("XTRIM s MINID %d-0", max(at["a"]+rnd.IntN(20)-10, 0))
		default:
			at[g] = max(at[g]-rnd.IntN(20), 0)
			both("XGROUP SETID s %s %d-0", g, at[g])
		}
	}
}

// An entry may get the ID of a trimmed one that was read ahead.
func TestReadAheadOfReturnedID(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	for n := range 40 {
		r.Do(fmt.Sprintf("XADD s %d-0 f old", n+1))
	}
	for _, line := range []string{"XREADGROUP GROUP g c COUNT 2 STREAMS s >", "XTRIM s MAXLEN 0", "XSETID s 2-0", "XADD s 3-0 f new"} {
		if v := r.Do(line); v.IsErr() {
			t.Fatal(line, v)
		}
	}
	if got := r.Do("XREADGROUP GROUP g c COUNT 2 STREAMS s >").String(); got != `{"s": [["3-0", ["f", "new"]]]}` {
		t.Error(got)
	}
}
