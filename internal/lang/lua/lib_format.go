package lua

import (
	"math"
	"strconv"
	"strings"
)

// formatFlags are the flags of a directive of string.format.
const formatFlags = "-+ #0"

// A directive is one % of string.format. Go's fmt differs from C's printf in details, such
// as widths in runes and the names of infinities, so it is not used.
type directive struct {
	flags     string
	width     int
	precision int // -1 if there is none
	verb      byte
}

func stringFormat(m *machine, a args) {
	format, out := m.stringArg(a, 0), buffer{m: m}
	for arg := 1; ; {
		m.step(4)
		literal, rest, found := strings.Cut(format, "%")
		if out.addString(literal); !found {
			break
		}
		if byteAt(rest, 0) == '%' {
			out.addByte('%')
			format = rest[1:]
			continue
		}
		if arg >= len(a) {
			m.failArg(arg, "no value")
		}
		var d directive
		format = d.parse(m, rest)
		d.format(&out, a, arg)
		arg++
	}
	m.push(out.value())
}

// parse reads the directive at the start of s, which follows a %, and returns the rest.
func (d *directive) parse(m *machine, s string) string {
	i := 0
	for strings.IndexByte(formatFlags, byteAt(s, i)) >= 0 {
		if i++; i > len(formatFlags) {
			m.failf("invalid format (repeated flags)")
		}
	}
	twoDigits := func() (n int) {
		for end := i + 2; i < end && isDigit(byteAt(s, i)); i++ {
			n = 10*n + int(s[i]-'0')
		}
		return n
	}
	d.flags, d.precision = s[:i], -1
	d.width = twoDigits()
	if byteAt(s, i) == '.' {
		i++
		d.precision = twoDigits()
	}
	if d.verb = byteAt(s, i); isDigit(d.verb) {
		m.failf("invalid format (width or precision too long)")
	}
	return s[min(i+1, len(s)):]
}

func (d *directive) has(flag byte) bool { return strings.IndexByte(d.flags, flag) >= 0 }

// format adds argument i.
func (d *directive) format(out *buffer, a args, i int) {
	m := out.m
	switch d.verb {
	case 'd', 'i':
		n := truncate(m.numberArg(a, i))
		d.integer(out, d.sign(n < 0), strings.TrimPrefix(strconv.FormatInt(n, 10), "-"))
	case 'u', 'o', 'x', 'X':
		d.unsigned(out, truncateUnsigned(m.numberArg(a, i)))
	case 'e', 'E', 'f', 'g', 'G':
		d.float(out, m.numberArg(a, i))
	case 'c':
		d.pad(out, "", string([]byte{byte(truncate(m.numberArg(a, i)))}), false)
	case 's':
		s := m.stringArg(a, i)
		if d.precision >= 0 {
			s = s[:min(len(s), d.precision)]
		}
		d.pad(out, "", s, false)
	case 'q':
		quote(out, m.stringArg(a, i))
	default:
		m.failf("invalid option '%%%s' to 'format'", strings.Trim(string([]byte{d.verb}), "\x00"))
	}
}

func (d *directive) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case d.has('+'):
		return "+"
	case d.has(' '):
		return " "
	}
	return ""
}

// pad adds prefix and body in the directive's width. zeros says whether the flag 0 applies.
func (d *directive) pad(out *buffer, prefix, body string, zeros bool) {
	fill := d.width - len(prefix) - len(body)
	left, zeros := d.has('-'), zeros && d.has('0')
	if !left && !zeros {
		out.addRepeated(' ', fill)
	}
	out.addString(prefix)
	if !left && zeros {
		out.addRepeated('0', fill)
	}
	out.addString(body)
	if left {
		out.addRepeated(' ', fill)
	}
}

func (d *directive) integer(out *buffer, prefix, digits string) {
	if d.precision == 0 && digits == "0" {
		digits = ""
	}
	digits = strings.Repeat("0", max(0, d.precision-len(digits))) + digits
	if d.verb == 'o' && d.has('#') && byteAt(digits, 0) != '0' {
		prefix = "0"
	}
	d.pad(out, prefix, digits, d.precision < 0)
}

func (d *directive) unsigned(out *buffer, n uint64) {
	prefix, base := "", 16
	switch {
	case d.verb == 'u':
		base = 10
	case d.verb == 'o':
		base = 8
	case d.has('#') && n != 0:
		prefix = "0x"
	}
	d.integer(out, d.inCase(prefix), d.inCase(strconv.FormatUint(n, base)))
}

// inCase returns s in capitals if the verb is a capital.
func (d *directive) inCase(s string) string {
	if d.verb < 'a' {
		return strings.ToUpper(s)
	}
	return s
}

func (d *directive) float(out *buffer, f float64) {
	sign := d.sign(math.Signbit(f) && !math.IsNaN(f))
	if f = math.Abs(f); math.IsNaN(f) || math.IsInf(f, 1) {
		d.pad(out, sign, d.inCase(string(appendNumber(nil, f, 1))), false)
		return
	}
	verb, precision := d.verb|0x20, d.precision
	if precision < 0 {
		precision = 6
	}
	// Long arithmetic takes time in the square of the binary exponent.
	_, exponent := math.Frexp(f)
	out.m.step(16 + precision + exponent*exponent/512)
	if verb == 'g' {
		precision = max(precision, 1)
		if d.has('#') {
			verb, precision = keepZeros(f, precision)
		}
	}
	text := strconv.FormatFloat(f, verb, precision, 64)
	if d.has('#') && !strings.Contains(text, ".") {
		mantissa, _, _ := strings.Cut(text, "e")
		text = mantissa + "." + text[len(mantissa):]
	}
	d.pad(out, sign, d.inCase(text), true)
}

// keepZeros returns the verb and precision that print f as %g does, but with trailing zeros.
func keepZeros(f float64, digits int) (verb byte, precision int) {
	_, text, _ := strings.Cut(strconv.FormatFloat(f, 'e', digits-1, 64), "e")
	if exponent, _ := strconv.Atoi(text); exponent >= -4 && exponent < digits {
		return 'f', digits - 1 - exponent
	}
	return 'e', digits - 1
}

// quote adds s as a Lua literal.
func quote(out *buffer, s string) {
	out.addByte('"')
	for i := range len(s) {
		switch c := s[i]; c {
		case '"', '\\', '\n':
			out.addByte('\\')
			out.addByte(c)
		case '\r':
			out.addString(`\r`)
		case 0:
			out.addString(`\000`)
		default:
			out.addByte(c)
		}
	}
	out.addByte('"')
}
