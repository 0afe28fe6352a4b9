package quota

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestDivide(t *testing.T) {
	for _, tc := range []struct {
		name        string
		limit       uint64
		needs       []Need
		first, next int
		want        []uint64
		scarce      bool
	}{
		{"enough for all", 100, []Need{{}, {Wanted: 40}, {}}, 0, 0, []uint64{20, 60, 20}, false},
		{"one hot key", 100, []Need{{}, {Wanted: 500}, {}}, 0, 0, []uint64{0, 100, 0}, true},
		{"a small need comes first", 10, []Need{{Wanted: 1}, {Wanted: 50}, {Wanted: 90}}, 0, 0, []uint64{1, 5, 4}, true},
		{"fewer places than partitions", 2, []Need{{Wanted: 9}, {Wanted: 9}, {Wanted: 9}}, 2, 1, []uint64{1, 0, 1}, true},
		{"a hot key goes on while it gives way", 10, []Need{{Wanted: 99, Over: 10}, {Wanted: 99}}, 1, 1, []uint64{5, 0}, true},
		{"stuck jobs count", 10, []Need{{Wanted: 8, Over: 8}, {Wanted: 99}}, 0, 0, []uint64{5, 2}, true},
		{"the only place is in use out of turn", 1, []Need{{Wanted: 9, Over: 1}, {Wanted: 9}}, 1, 1, []uint64{0, 0}, true},
		{"the limit was lowered", 2, []Need{{Wanted: 9, Over: 1}, {Wanted: 9, Over: 3}}, 0, 0, []uint64{0, 0}, true},
	} {
		if d := Divide(tc.limit, tc.needs, tc.first); !slices.Equal(d.Allowed, tc.want) || d.Next != tc.next || d.Scarce != tc.scarce {
			t.Errorf("%s: %+v, want %v, scarce %t, next %d", tc.name, d, tc.want, tc.scarce, tc.next)
		}
	}
}

// No unit is given twice, and none is left while a partition wants it.
func TestDivideUsesTheLimitOnce(t *testing.T) {
	rnd := rand.New(rand.NewPCG(76, 1))
	for range 20_000 {
		limit, needs, over := 1+rnd.Uint64N(30), make([]Need, 1+rnd.IntN(8)), uint64(0)
		for i := range needs {
			needs[i].Wanted = rnd.Uint64N(12)
			needs[i].Over = rnd.Uint64N(needs[i].Wanted+1) * rnd.Uint64N(2)
			over += needs[i].Over
		}
		d, sum := Divide(limit, needs, rnd.IntN(len(needs))), uint64(0)
		for i, n := range needs {
			sum += max(d.Allowed[i], n.Over)
		}
		if sum > max(limit, over) || d.Scarce && sum < limit {
			t.Fatalf("%d for %v: %+v", limit, needs, d)
		}
	}
}

func TestNeedStaysWhileItIsNearEnough(t *testing.T) {
	for _, tc := range []struct {
		told, allowed, used, waiting uint64
		want                         Need
	}{
		{0, 0, 0, 5, Need{Wanted: 5}},
		{5, 5, 4, 0, Need{Wanted: 4}},
		{1000, 1000, 950, 0, Need{Wanted: 1000}},
		{1000, 1000, 640, 0, Need{Wanted: 660}},
		{1000, 10, 10, 1, Need{Wanted: 1000}},
		{1000, 10, 12, 0, Need{Wanted: 1000, Over: 12}},
	} {
		if got := (Need{Wanted: tc.told}).Next(tc.allowed, tc.used, tc.waiting); got != tc.want {
			t.Errorf("%+v: %+v", tc, got)
		}
	}
}
