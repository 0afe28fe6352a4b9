package state_test

import (
	"math"
	"testing"

	"millrace/state/statetest"
)

// ReadWithin ends the replies that a caller continues, refuses the others, and says which.
func TestReadWithin(t *testing.T) {
	r := wideRig(t)
	for _, tc := range []struct {
		lines  []string
		within int
		fits   bool
	}{
		{[]string{"XRANGE s - + COUNT 10"}, 64 << 10, true},
		{[]string{"XRANGE s - +"}, 64 << 10, false},
		{[]string{"XRANGE s - +"}, 4 << 20, true},
		{[]string{"XPENDING s g - + 2000"}, 64 << 10, false},
		{[]string{"XINFO STREAM s FULL COUNT 0"}, 64 << 10, false},
		{[]string{"DUMP s"}, 64 << 10, false},
		{[]string{"MGET k k"}, 64 << 10, false},
		{[]string{"XREAD STREAMS s 0"}, 64 << 10, true}, // ends early
		{[]string{"XREAD STREAMS s 0", "GET k"}, 64 << 10, false},
		{[]string{"GET h", "XLEN s"}, 64 << 10, true},
		{[]string{"LCS h h LEN"}, 64 << 10, true},
	} {
		_, refusal, taken, err := r.State.ReadWithin(r.Reader(), r.NowMS, statetest.Commands(tc.lines...), tc.within, nil)
		if err != nil || refusal != nil {
			t.Fatalf("%q: %v, %v", tc.lines, refusal, err)
		}
		if fits := taken != math.MaxInt; fits != tc.fits {
			t.Errorf("%q within %d bytes: fits %v, want %v", tc.lines, tc.within, fits, tc.fits)
		} else if fits && taken > 2*tc.within {
			t.Errorf("%q within %d bytes takes %d", tc.lines, tc.within, taken)
		}
	}
}
