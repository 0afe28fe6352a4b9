package account

import "testing"

func TestShare(t *testing.T) {
	a := New(100 * Step)
	var s, other Share
	for _, tc := range []struct {
		share *Share
		has   int
		used  int64
		over  bool
	}{
		{&s, Step - 1, 0, false}, // too little to report
		{&s, Step, Step, false},
		{&s, 2*Step - 1, Step, false},
		{&other, 99 * Step, 100 * Step, false},
		{&s, 2 * Step, 101 * Step, true},
		{&s, Step, 100 * Step, false},
		{&s, 1, 100 * Step, false},
		{&s, 0, 99 * Step, false}, // the end of a holder leaves nothing behind
		{&other, 0, 0, false},
	} {
		if over := tc.share.Set(a, tc.has); over != tc.over || a.Used() != tc.used {
			t.Errorf("a holder of %d bytes: %d used, over %v; want %d, %v", tc.has, a.Used(), over, tc.used, tc.over)
		}
	}
}
