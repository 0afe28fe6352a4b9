package collection

import (
	"bytes"
	"math"
	"slices"
	"testing"
)

// TestSortable checks that the bytes of scores are in the order of numbers.
func TestSortable(t *testing.T) {
	scores := []float64{
		math.Inf(-1), -math.MaxFloat64, -1e300, -2, -1.5, -1, -math.SmallestNonzeroFloat64, 0, math.SmallestNonzeroFloat64, 0.1, 1,
		math.Nextafter(1, 2), 1.5, 2, 1 << 53, 1e300, math.MaxFloat64, math.Inf(1),
	}
	var keys [][]byte
	for _, s := range scores {
		for _, member := range []string{"", "\x00", "a", "a\x00", "b", "\xff"} {
			keys = append(keys, appendScored(nil, s, []byte(member)))
		}
		if got := scoreOf(sortable(s)); got != s {
			t.Errorf("%v is read as %v", s, got)
		}
	}
	if !slices.IsSortedFunc(keys, bytes.Compare) {
		t.Error("the keys are not in order")
	}
	for score, want := range map[float64]uint64{-1: 0x400fffffffffffff, 0: 1 << 63, 1: 0xbff0000000000000} {
		if got := sortable(score); got != want {
			t.Errorf("%v is %x, not %x", score, got, want)
		}
	}
}
