package test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"millrace/state/statetest"
)

// The lag of the census is the number of entries after the position, whatever was deleted.
func TestCensusLag(t *testing.T) {
	r, random := statetest.NewRig(t), rand.New(rand.NewPCG(1, 2))
	for i := 1; i <= 450; i++ {
		r.Do(fmt.Sprintf("XADD s %d-1 f v", i))
	}
	r.Do("XGROUP CREATE s g 0")
	for i := range 600 {
		r.Do(fmt.Sprintf("XDEL s %d-1 %d-1 %d-1", random.IntN(450), 200+i%110, 450-i/8))
		r.Do(fmt.Sprintf("XTRIM s MINID %d", i/4))
		at := random.IntN(460)
		r.Do(fmt.Sprintf("XGROUP SETID s g %d-1", at))
		got, want := r.Do("_CENSUSGROUPS s g").Elems[0].Elems[3].Int, len(r.Do(fmt.Sprintf("XRANGE s (%d-1 +", at)).Elems)
		if int(got) != want {
			t.Fatalf("step %d, at %d: a lag of %d, and %d entries follow", i, at, got, want)
		}
	}
}
