package portable

import (
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
)

type unary = func(float64) float64

func ofFirst(f unary) func(x, y float64) float64 {
	return func(x, _ float64) float64 { return f(x) }
}

var functions = []struct {
	name         string
	ours, theirs func(x, y float64) float64
}{
	{"Exp", ofFirst(Exp), ofFirst(math.Exp)},
	{"Log", ofFirst(Log), ofFirst(math.Log)},
	{"Log10", ofFirst(Log10), ofFirst(math.Log10)},
	{"Sin", ofFirst(Sin), ofFirst(math.Sin)},
	{"Cos", ofFirst(Cos), ofFirst(math.Cos)},
	{"Tan", ofFirst(Tan), ofFirst(math.Tan)},
	{"Asin", ofFirst(Asin), ofFirst(math.Asin)},
	{"Acos", ofFirst(Acos), ofFirst(math.Acos)},
	{"Atan", ofFirst(Atan), ofFirst(math.Atan)},
	{"Sinh", ofFirst(Sinh), ofFirst(math.Sinh)},
	{"Cosh", ofFirst(Cosh), ofFirst(math.Cosh)},
	{"Tanh", ofFirst(Tanh), ofFirst(math.Tanh)},
	{"Pow", Pow, math.Pow},
	{"Atan2", Atan2, math.Atan2},
}

// eachPoint calls fn for special and random arguments, which are the same on every processor.
func eachPoint(fn func(x, y float64)) {
	special := []float64{0, math.Copysign(0, -1), 1, -1, 0.5, 2, -3, 1e-300, 1000, -1000, math.Inf(1), math.Inf(-1), math.NaN()}
	for _, x := range special {
		for _, y := range special {
			fn(x, y)
		}
	}
	r := rand.NewPCG(1, 2)
	random := func() float64 { return math.Ldexp(float64(int64(r.Uint64())>>11), int(r.Uint64()%16)-62) }
	for range 2000 {
		fn(random(), random())
	}
}

func TestCloseToPackageMath(t *testing.T) {
	for _, f := range functions {
		eachPoint(func(x, y float64) {
			got, want := f.ours(x, y), f.theirs(x, y)
			same := math.Float64bits(got) == math.Float64bits(want) || math.IsNaN(got) && math.IsNaN(want)
			if !same && !(math.Abs(got/want-1) < 1e-11) {
				t.Errorf("%s(%v, %v) = %v, want about %v", f.name, x, y, got, want)
			}
		})
	}
}

// TestSameBitsEverywhere pins the results, which are part of the log format.
func TestSameBitsEverywhere(t *testing.T) {
	const want = 0x81b9a516e40a40cf
	h := fnv.New64a()
	for _, f := range functions {
		eachPoint(func(x, y float64) { fmt.Fprintln(h, f.ours(x, y)) })
	}
	if got := h.Sum64(); got != want {
		t.Errorf("the digest of all results is %#x, want %#x", got, uint64(want))
	}
}

func TestPowersOfTenAndTwoAreExact(t *testing.T) {
	for n := -300; n <= 300; n++ {
		want, _ := strconv.ParseFloat(fmt.Sprint("1e", n), 64)
		if got := Pow(10, float64(n)); got != want || Log10(want) != float64(n) {
			t.Errorf("10^%d = %v, and its logarithm %v", n, got, Log10(want))
		}
	}
	for n := -1074; n <= 1024; n++ {
		if got := Pow(2, float64(n)); got != math.Ldexp(1, n) {
			t.Errorf("2^%d = %v", n, got)
		}
	}
}
