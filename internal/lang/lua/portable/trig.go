package portable

import "math"

// π/2 is halfPi + halfPiRest.
var halfPi = wide{1.5707963267948966, 6.123233995736766e-17}

const halfPiRest = -1.4973849048591698e-33

// maxAngle is the magnitude from which neighbouring float64 are a radian apart. The sine of
// such an angle means nothing, and is NaN here.
const maxAngle = 1 << 52

// sinCos returns the sine and cosine of x.
func sinCos(x float64) (sin, cos wide) {
	if !(math.Abs(x) < maxAngle) {
		return wide{hi: math.NaN()}, wide{hi: math.NaN()}
	}
	quarters := math.Round(x / halfPi.hi)
	r := wide{hi: x}.sub(product(quarters, halfPi.hi)).sub(product(quarters, halfPi.lo)).sub(product(quarters, halfPiRest))
	square := r.mul(r).neg()
	sin, cos = series(square, inverseFactorials[1:], 2).mul(r), series(square, inverseFactorials[:], 2)
	for range int64(quarters) & 3 {
		sin, cos = cos, sin.neg()
	}
	return sin, cos
}

// Sin returns the sine of x.
func Sin(x float64) float64 {
	if math.Abs(x) < tiny {
		return x
	}
	sin, _ := sinCos(x)
	return sin.hi
}

// Cos returns the cosine of x.
func Cos(x float64) float64 {
	_, cos := sinCos(x)
	return cos.hi
}

// Tan returns the tangent of x.
func Tan(x float64) float64 {
	if math.Abs(x) < tiny {
		return x
	}
	sin, cos := sinCos(x)
	return sin.div(cos).hi
}

// angle returns the angle of the point (x, y), for a y from 0 on.
func angle(y, x wide) wide {
	switch {
	case x.hi < 0:
		return halfPi.times(2).sub(angle(y, x.neg()))
	case y.hi > x.hi:
		return halfPi.sub(angle(x, y))
	}
	// Halve the angle twice, so that the series converges quickly.
	t := y.div(x)
	if t.hi < 0x1p-60 {
		return t
	}
	for range 2 {
		t = t.div(one.add(one.add(t.mul(t)).sqrt()))
	}
	return series(t.mul(t).neg(), inverseOdds[:], 1).mul(t).times(4)
}

// Atan2 returns the angle of the point (x, y), with the special cases of math.Atan2.
func Atan2(y, x float64) float64 {
	if !isRegular(x) || !isRegular(y) {
		return math.Atan2(y, x)
	}
	_, n := math.Frexp(max(math.Abs(x), math.Abs(y)))
	return math.Copysign(angle(wide{hi: math.Abs(y)}.scale(-n), wide{hi: x}.scale(-n)).hi, y)
}

// Atan returns the arc tangent of x.
func Atan(x float64) float64 {
	switch {
	case math.Abs(x) < tiny:
		return x
	case math.IsInf(x, 0):
		return math.Copysign(halfPi.hi, x)
	}
	return Atan2(x, 1)
}

// otherLeg returns the square root of 1 - x², which is NaN for an x beyond 1.
func otherLeg(x float64) wide { return sum(1, -x).mul(sum(1, x)).sqrt() }

// Asin returns the arc sine of x.
func Asin(x float64) float64 {
	if math.Abs(x) < tiny {
		return x
	}
	return math.Copysign(angle(wide{hi: math.Abs(x)}, otherLeg(x)).hi, x)
}

// Acos returns the arc cosine of x.
func Acos(x float64) float64 { return angle(otherLeg(x), wide{hi: x}).hi }
