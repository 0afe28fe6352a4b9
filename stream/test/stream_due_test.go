package test

import (
	"fmt"
	"testing"

	"millrace/state/statetest"
)

// A short _DUE does a quarter of the work, and short ones alone finish it.
func TestShortDue(t *testing.T) {
	steps := func(short bool) (n int) {
		r := statetest.NewRig(t)
		for i := range 2000 {
			r.Do(fmt.Sprintf("XADD s DELAY 1000 * n %d", i))
		}
		for r.NowMS += 1000; ; n++ {
			argv, _, err := r.State.Due(r.Reader(), r.NowMS)
			if err != nil || n > 2000 {
				t.Fatalf("after %d steps: %v", n, err)
			}
			if argv == nil {
				break
			}
			if short {
				argv = r.State.Shorten(argv)
			}
			r.Apply(argv)
		}
		if got := r.Do("XLEN s").Int; got != 2000 {
			t.Errorf("%d entries were added", got)
		}
		r.Check(t)
		return n
	}
	if whole, short := steps(false), steps(true); short < 3*whole || short > 5*whole {
		t.Errorf("%d whole steps, %d short ones", whole, short)
	}
}
