package lua

import (
	"errors"
	"math"
	"strconv"
	"strings"

	"millrace/internal/base/pinned"
)

// textDigits is the number of significant digits that tostring, .. and cjson print.
const textDigits = 14

// spaces are the bytes of C's isspace.
const spaces = " \t\n\v\f\r"

// appendNumber appends f as C's "%.*g" does. Every NaN is "nan", because its sign depends
// on the processor.
func appendNumber(dst []byte, f float64, digits int) []byte {
	switch {
	case math.IsNaN(f):
		return append(dst, "nan"...)
	case math.IsInf(f, 1):
		return append(dst, "inf"...)
	case math.IsInf(f, -1):
		return append(dst, "-inf"...)
	case digits >= textDigits && f != 0 && math.Abs(f) < 1e14 && f == math.Trunc(f):
		return strconv.AppendInt(dst, int64(f), 10)
	}
	return strconv.AppendFloat(dst, f, 'g', digits, 64)
}

// parseNumber reads s as C's strtod does, with optional space around it.
func parseNumber(s string) (float64, bool) {
	s = strings.Trim(s, spaces)
	if s == "" || strings.Contains(s, "_") { // Go allows 0x1_0
		return 0, false
	}
	unsigned := s
	if s[0] == '-' || s[0] == '+' {
		unsigned = s[1:]
	}
	if strings.EqualFold(unsigned, "nan") {
		return math.NaN(), true
	}
	if hasHexPrefix(unsigned) && !strings.ContainsAny(s, "pP") {
		s += "p0"
	}
	f, err := pinned.ParseFloat(s)
	return f, err == nil || errors.Is(err, strconv.ErrRange)
}

func hasHexPrefix(s string) bool {
	return len(s) >= 2 && s[0] == '0' && s[1]|0x20 == 'x'
}

// isSlowNumber reports whether s is a decimal number with an exponent or many digits. strconv
// may then fall back on long arithmetic, which takes tens of microseconds.
func isSlowNumber(s string) bool {
	if len(s) <= 40 && !strings.ContainsAny(s, "eE") {
		return false
	}
	s = strings.TrimLeft(s, spaces+"+-.")
	return isDigit(byteAt(s, 0)) && !hasHexPrefix(s)
}

// parseSteps returns the cost of parseNumber.
func parseSteps(s string) int {
	steps := 4 + len(s)/2
	if isSlowNumber(s) {
		steps += 1024
	}
	return steps
}

// truncate converts f to an integer as amd64 does: NaN and all numbers out of range become
// the least integer. Go leaves these cases to the processor.
func truncate(f float64) int64 {
	if f >= -(1<<63) && f < 1<<63 {
		return int64(f)
	}
	return math.MinInt64
}

// truncateUnsigned converts f to an unsigned integer as C does on amd64.
func truncateUnsigned(f float64) uint64 {
	if f >= 1<<63 {
		return uint64(truncate(f-(1<<63))) ^ 1<<63
	}
	return uint64(truncate(f))
}

// floatBits returns the bits of f, which are the same for every NaN.
func floatBits(f float64) uint64 {
	if math.IsNaN(f) {
		return 0xfff8 << 48
	}
	return math.Float64bits(f)
}

// float32Bits is floatBits in single precision.
func float32Bits(f float64) uint32 {
	if math.IsNaN(f) {
		return 0xffc0 << 16
	}
	return math.Float32bits(float32(f))
}

// toNumber returns a number, or the number that a string spells.
func (m *machine) toNumber(v value) (float64, bool) {
	switch o := v.obj.(type) {
	case number:
		return v.num, true
	case str:
		m.step(parseSteps(string(o)))
		return parseNumber(string(o))
	}
	return 0, false
}

// toString returns a string, or the text of a number.
func (m *machine) toString(v value) (string, bool) {
	switch o := v.obj.(type) {
	case str:
		return string(o), true
	case number:
		m.alloc(numberTextBytes)
		var buf [numberTextBytes]byte
		return string(appendNumber(buf[:0], v.num, textDigits)), true
	}
	return "", false
}
