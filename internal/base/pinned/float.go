package pinned

import (
	"errors"
	"math"
	"math/big"
	"math/bits"
	"strconv"
	"strings"
)

const (
	quickDigits = 19  // that the quick conversion of strconv looks at
	slowDigits  = 800 // that the slow one has room for
)

// ParseFloat is strconv.ParseFloat for 64 bits, as in Go 1.26.
func ParseFloat(s string) (float64, error) { return strconv.ParseFloat(FloatText(s), 64) }

// FloatText returns a text from which strconv.ParseFloat reads what Go 1.26 reads from s.
//
// That is s itself, unless it has more than 800 digits before its point. The slow conversion of strconv misreads such a number,
// as if the point stood after the 800th digit. Go 1.27 takes the slow conversion for fewer numbers than Go 1.26. So FloatText
// moves the point there for those that Go 1.26 misreads: a 1 with 801 zeros and e-801 is 0.01.
func FloatText(s string) string {
	if len(s) <= slowDigits || strings.ContainsAny(s, "xX") {
		return s
	}
	if _, err := strconv.ParseFloat(s, 64); errors.Is(err, strconv.ErrSyntax) {
		return s
	}
	number, exponent, _ := strings.Cut(strings.ToLower(strings.ReplaceAll(s, "_", "")), "e")
	whole, fraction, _ := strings.Cut(strings.TrimLeft(number, "+-0"), ".")
	if len(whole) <= slowDigits || !strings.HasPrefix(exponent, "-") { // without a negative exponent, it is too large either way
		return s
	}
	down := 0
	for _, digit := range exponent[1:] {
		if down < 10_000 { // strconv ignores further digits
			down = 10*down + int(digit-'0')
		}
	}
	if readsQuickly(whole+fraction, len(whole)-quickDigits-down) {
		return s
	}
	signAndZeros := number[:strings.IndexAny(number, "123456789")]
	return signAndZeros + whole[:slowDigits] + "." + whole[slowDigits:] + fraction + "e" + exponent
}

// readsQuickly reports whether Go 1.26 does without the slow conversion for a number. exp10 is the exponent of its 19th digit.
func readsQuickly(digits string, exp10 int) bool {
	mantissa, _ := strconv.ParseUint(digits[:quickDigits], 10, 64) // 19 digits fit
	below, ok := eiselLemire(mantissa, exp10)
	if !ok || strings.Trim(digits[quickDigits:], "0") == "" {
		return ok
	}
	above, ok := eiselLemire(mantissa+1, exp10)
	return ok && above == below
}

// eiselLemire returns mantissa × 10^exp10, unless the algorithm of Eisel and Lemire cannot tell it. It gives up in the same
// cases as eiselLemire64 in src/internal/strconv/atofeisel.go of Go 1.26.
func eiselLemire(mantissa uint64, exp10 int) (f float64, ok bool) {
	if exp10 < -348 || exp10 > 347 {
		return 0, false
	}
	powerHigh, powerLow, exp2 := powerOfTen(exp10)
	shift := bits.LeadingZeros64(mantissa)
	mantissa <<= shift

	const spare = 0x1ff // the bits of high below the 54 that decide the result
	high, low := bits.Mul64(mantissa, powerHigh)
	if high&spare == spare && low+mantissa < mantissa { // the rest of the power may carry into the result
		moreHigh, moreLow := bits.Mul64(mantissa, powerLow)
		var carry uint64
		low, carry = bits.Add64(low, moreHigh, 0)
		high += carry
		mayStillCarry := high&spare == spare && low == math.MaxUint64 && moreLow+mantissa < mantissa
		if mayStillCarry {
			return 0, false
		}
	}
	dropped := 9 + int(high>>63)
	kept := high >> dropped
	mayBeHalfway := low == 0 && high&spare == 0 && kept&3 == 1
	rounded, exp := math.Frexp(float64((kept + 1) >> 1))
	exp += exp2 + dropped + 1 - shift
	isNormal := exp >= -1021 && exp <= 1024
	return math.Ldexp(rounded, exp), isNormal && !mayBeHalfway
}

// powerOfTen returns the first 128 bits of 10^exp10, which is high.low × 2^(exp2-64), rounded down.
func powerOfTen(exp10 int) (high, low uint64, exp2 int) {
	const scale = 1400 // bits, which leave more than 128 of 10^-348
	n := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(exp10, -exp10))), nil)
	if exp10 < 0 {
		n.Quo(new(big.Int).Lsh(big.NewInt(1), scale), n)
	} else {
		n.Lsh(n, scale)
	}
	length := n.BitLen()
	n.Rsh(n, uint(length-128))
	low = new(big.Int).And(n, new(big.Int).SetUint64(math.MaxUint64)).Uint64()
	return n.Rsh(n, 64).Uint64(), low, length - scale
}
