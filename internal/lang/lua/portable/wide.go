// Package portable computes powers, logarithms and trigonometric functions with the same
// bits on every processor.
//
// Package math does not: it has assembly for some processors, and the compiler fuses a
// product with a sum on others. Here every product is rounded by a conversion or fused by
// math.FMA, and IEEE 754 defines both exactly. The series run with about 100 bits, so a result
// is almost always the nearest float64, which is also what Redis gets from the C library.
package portable

import "math"

// A wide is the number hi + lo, where hi is the nearest float64.
type wide struct{ hi, lo float64 }

var one = wide{hi: 1}

// sum returns a + b exactly.
func sum(a, b float64) wide {
	s := a + b
	fromB := s - a
	return wide{s, (a - (s - fromB)) + (b - fromB)}
}

// product returns a * b exactly.
func product(a, b float64) wide {
	p := float64(a * b)
	return wide{p, math.FMA(a, b, -p)}
}

func (a wide) neg() wide { return wide{-a.hi, -a.lo} }

func (a wide) add(b wide) wide {
	s := sum(a.hi, b.hi)
	return sum(s.hi, s.lo+(a.lo+b.lo))
}

func (a wide) sub(b wide) wide { return a.add(b.neg()) }

func (a wide) mul(b wide) wide {
	p := product(a.hi, b.hi)
	return sum(p.hi, math.FMA(a.hi, b.lo, math.FMA(a.lo, b.hi, p.lo)))
}

func (a wide) times(f float64) wide { return a.mul(wide{hi: f}) }

func (a wide) div(b wide) wide {
	q := float64(a.hi / b.hi)
	return sum(q, float64(a.sub(b.times(q)).hi/b.hi))
}

func (a wide) sqrt() wide {
	if a.hi == 0 {
		return a
	}
	r := math.Sqrt(a.hi)
	return sum(r, float64(a.sub(product(r, r)).hi/(r+r)))
}

// scale returns a * 2^n.
func (a wide) scale(n int) wide { return wide{math.Ldexp(a.hi, n), math.Ldexp(a.lo, n)} }

// terms is the length of every series. It gives at least 80 bits for the reduced arguments.
const terms = 18

// The coefficients of the series: 1/n! and 1/(2n+1).
var inverseFactorials, inverseOdds = func() (factorials [2 * terms]wide, odds [terms]wide) {
	factorials[0] = one
	for n := 1; n < len(factorials); n++ {
		factorials[n] = factorials[n-1].div(wide{hi: float64(n)})
	}
	for n := range odds {
		odds[n] = one.div(wide{hi: float64(2*n + 1)})
	}
	return factorials, odds
}()

// series returns c[0] + c[stride]*x + c[2*stride]*x² + ….
func series(x wide, c []wide, stride int) wide {
	var s wide
	for n := terms - 1; n >= 0; n-- {
		s = s.mul(x).add(c[n*stride])
	}
	return s
}
