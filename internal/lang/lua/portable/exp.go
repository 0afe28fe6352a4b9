package portable

import "math"

var (
	ln2  = wide{0.6931471805599453, 2.3190468138462996e-17}
	ln10 = log(10)
)

// maxExponent is an x beyond which e^x and e^-x are out of the range of a float64.
const maxExponent = 750

// exp returns e^x as m * 2^n, for an x within maxExponent.
func exp(x wide) (m wide, n int) {
	k := math.Round(x.hi / ln2.hi)
	return series(x.sub(ln2.times(k)), inverseFactorials[:], 1), int(k)
}

// log returns the logarithm of a finite x above 0, from ln m = 2 atanh((m-1)/(m+1)).
func log(x float64) wide {
	m, n := math.Frexp(x)
	if m < math.Sqrt2/2 {
		m, n = m+m, n-1
	}
	z := sum(m, -1).div(sum(m, 1))
	return series(z.mul(z), inverseOdds[:], 1).mul(z).times(2).add(ln2.times(float64(n)))
}

// roundedExp returns e^x for any x.
func roundedExp(x wide) float64 {
	switch {
	case math.IsNaN(x.hi):
		return x.hi
	case x.hi > maxExponent:
		return math.Inf(1)
	case x.hi < -maxExponent:
		return 0
	}
	m, n := exp(x)
	return math.Ldexp(m.hi, n)
}

// isRegular reports whether x is finite and not zero. For all other arguments, package math
// returns constants that are the same everywhere.
func isRegular(x float64) bool { return x != 0 && math.Abs(x) <= math.MaxFloat64 }

// Exp returns e^x.
func Exp(x float64) float64 { return roundedExp(wide{hi: x}) }

// Log returns the natural logarithm of x.
func Log(x float64) float64 {
	if x < 0 || !isRegular(x) {
		return math.Log(x)
	}
	return log(x).hi
}

// Log10 returns the decimal logarithm of x.
func Log10(x float64) float64 {
	if x < 0 || !isRegular(x) {
		return math.Log(x)
	}
	return log(x).div(ln10).hi
}

// Pow returns x^y, with the special cases of math.Pow.
func Pow(x, y float64) float64 {
	if !isRegular(x) || !isRegular(y) {
		return math.Pow(x, y)
	}
	whole := y == math.Trunc(y)
	if x < 0 {
		switch {
		case !whole:
			return math.NaN()
		case math.Abs(y) < 1<<53 && int64(y)%2 != 0:
			return -Pow(-x, y)
		}
		return Pow(-x, y)
	}
	if x == 1 {
		return 1
	}
	if whole && y > 0 && y <= 64 && x > 0x1p-14 && x < 0x1p14 {
		return integerPower(x, int(y))
	}
	ln := log(x)
	if estimate := float64(ln.hi * y); math.Abs(estimate) > maxExponent {
		return roundedExp(wide{hi: estimate})
	}
	return roundedExp(ln.times(y))
}

// integerPower returns x^n by squaring. That is exact for a power such as 10^23, which lies
// so close to the middle of two float64 that a series might round it the wrong way.
func integerPower(x float64, n int) float64 {
	result, square := one, wide{hi: x}
	for ; n > 1; n /= 2 {
		if n%2 == 1 {
			result = result.mul(square)
		}
		square = square.mul(square)
	}
	return result.mul(square).hi
}

// tiny is a magnitude below which sin, tan and their relatives round to their argument.
const tiny = 0x1p-28

// hyperbolic returns sinh x and cosh x, both divided by 2^n, for an x from 0 on.
func hyperbolic(x float64) (sinh, cosh wide, n int) {
	m, n := exp(wide{hi: min(x, maxExponent)})
	inverse := one.div(m).scale(-2 * n)
	return m.sub(inverse), m.add(inverse), n - 1
}

// Sinh returns the hyperbolic sine of x.
func Sinh(x float64) float64 {
	if math.IsNaN(x) || math.Abs(x) < tiny {
		return x
	}
	sinh, _, n := hyperbolic(math.Abs(x))
	return math.Copysign(math.Ldexp(sinh.hi, n), x)
}

// Cosh returns the hyperbolic cosine of x.
func Cosh(x float64) float64 {
	if math.IsNaN(x) {
		return x
	}
	_, cosh, n := hyperbolic(math.Abs(x))
	return math.Ldexp(cosh.hi, n)
}

// Tanh returns the hyperbolic tangent of x.
func Tanh(x float64) float64 {
	if math.IsNaN(x) || math.Abs(x) < tiny {
		return x
	}
	sinh, cosh, _ := hyperbolic(math.Abs(x))
	return math.Copysign(sinh.div(cosh).hi, x)
}
