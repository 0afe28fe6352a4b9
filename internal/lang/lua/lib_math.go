package lua

import (
	"math"

	"millrace/internal/lang/lua/portable"
)

// transcendentalSteps is the cost of a function of package portable.
const transcendentalSteps = 64

func mathLibrary() value {
	const radiansPerDegree = float64(math.Pi) / 180
	return library{
		"huge": numberValue(math.Inf(1)),
		"pi":   numberValue(math.Pi),

		// IEEE 754 defines these results exactly, so Go's are the same everywhere.
		"abs":   unaryMath(math.Abs, 0),
		"ceil":  unaryMath(math.Ceil, 0),
		"floor": unaryMath(math.Floor, 0),
		"sqrt":  unaryMath(math.Sqrt, 0),
		"deg":   unaryMath(func(x float64) float64 { return x / radiansPerDegree }, 0),
		"rad":   unaryMath(func(x float64) float64 { return x * radiansPerDegree }, 0),
		"fmod":  nativeValue(mathFMod),
		"mod":   nativeValue(mathFMod),
		"frexp": nativeValue(mathFrExp),
		"ldexp": nativeValue(mathLdExp),
		"modf":  nativeValue(mathModF),
		"max":   extremum(func(x, best float64) bool { return x > best }),
		"min":   extremum(func(x, best float64) bool { return x < best }),

		"exp":   unaryMath(portable.Exp, transcendentalSteps),
		"log":   unaryMath(portable.Log, transcendentalSteps),
		"log10": unaryMath(portable.Log10, transcendentalSteps),
		"sin":   unaryMath(portable.Sin, transcendentalSteps),
		"cos":   unaryMath(portable.Cos, transcendentalSteps),
		"tan":   unaryMath(portable.Tan, transcendentalSteps),
		"asin":  unaryMath(portable.Asin, transcendentalSteps),
		"acos":  unaryMath(portable.Acos, transcendentalSteps),
		"atan":  unaryMath(portable.Atan, transcendentalSteps),
		"sinh":  unaryMath(portable.Sinh, transcendentalSteps),
		"cosh":  unaryMath(portable.Cosh, transcendentalSteps),
		"tanh":  unaryMath(portable.Tanh, transcendentalSteps),
		"pow":   binaryMath(portable.Pow),
		"atan2": binaryMath(portable.Atan2),

		"random":     nativeValue(mathRandom),
		"randomseed": nativeValue(func(m *machine, a args) { m.random.seed(uint32(truncate(m.numberArg(a, 0)))) }),
	}.freeze()
}

func unaryMath(fn func(float64) float64, steps int) value {
	return nativeValue(func(m *machine, a args) {
		m.step(steps)
		m.push(numberValue(fn(m.numberArg(a, 0))))
	})
}

func binaryMath(fn func(x, y float64) float64) value {
	return nativeValue(func(m *machine, a args) {
		m.step(transcendentalSteps)
		m.push(numberValue(fn(m.numberArg(a, 0), m.numberArg(a, 1))))
	})
}

func extremum(better func(x, best float64) bool) value {
	return nativeValue(func(m *machine, a args) {
		best := m.numberArg(a, 0)
		for i := 1; i < len(a); i++ {
			if x := m.numberArg(a, i); better(x, best) {
				best = x
			}
		}
		m.push(numberValue(best))
	})
}

func mathFMod(m *machine, a args) {
	x, y := m.numberArg(a, 0), m.numberArg(a, 1)
	_, xExponent := math.Frexp(x)
	_, yExponent := math.Frexp(y)
	m.step(max(0, xExponent-yExponent)) // math.Mod subtracts once for each bit of the quotient
	m.push(numberValue(math.Mod(x, y)))
}

func mathFrExp(m *machine, a args) {
	fraction, exponent := math.Frexp(m.numberArg(a, 0))
	m.stack = append(m.stack, numberValue(fraction), intValue(exponent))
}

func mathLdExp(m *machine, a args) {
	m.push(numberValue(math.Ldexp(m.numberArg(a, 0), m.intArg(a, 1))))
}

func mathModF(m *machine, a args) {
	x := m.numberArg(a, 0)
	whole, fraction := math.Modf(x)
	if math.IsInf(x, 0) {
		fraction = math.Copysign(0, x)
	}
	m.stack = append(m.stack, numberValue(whole), numberValue(fraction))
}

// A randomState is the generator of POSIX's lrand48. Redis uses it too, so a script that
// sets a seed draws the same numbers there.
type randomState uint64

func (r *randomState) seed(n uint32) { *r = randomState(n)<<16 | 0x330e }

// fraction returns a number from 0 up to, but not including, 1.
func (r *randomState) fraction() float64 {
	*r = (*r*0x5deece66d + 0xb) & (1<<48 - 1)
	return float64(*r>>17%math.MaxInt32) / math.MaxInt32
}

func mathRandom(m *machine, a args) {
	r, low := m.random.fraction(), 1
	switch len(a) {
	case 0:
		m.push(numberValue(r))
		return
	case 1:
	case 2:
		low = m.intArg(a, 0)
	default:
		m.failf("wrong number of arguments")
	}
	high := m.intArg(a, len(a)-1)
	if low > high {
		m.failArg(len(a)-1, "interval is empty")
	}
	m.push(numberValue(math.Floor(r*float64(high-low+1)) + float64(low)))
}
