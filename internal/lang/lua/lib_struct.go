package lua

import (
	"fmt"
	"math"
	"strings"
)

const (
	maxIntegerBytes = 32 // of the options i and I
	nativeAlignment = 8  // of the option ! without a number
)

func structLibrary() value {
	return library{
		"pack":   nativeValue(structPack),
		"unpack": nativeValue(structUnpack),
		"size":   nativeValue(structSize),
	}.freeze()
}

// A layout reads the format of a function of struct, field by field. Native sizes and byte
// order are those of amd64.
type layout struct {
	m         *machine
	format    string // what is left of it
	bigEndian bool
	alignment int

	option byte // of the current field
	size   int  // of the current field; 0 for s and c0, whose size varies
}

func newLayout(m *machine, a args) layout {
	format := m.stringArg(a, 0)
	m.step(2 * len(format))
	format, _, _ = strings.Cut(format, "\x00")
	return layout{m: m, format: format, alignment: 1}
}

// next moves to the next field, and reports whether there is one.
func (l *layout) next() bool {
	for l.format != "" {
		l.option, l.format = l.format[0], l.format[1:]
		switch l.option {
		case ' ':
		case '<', '>':
			l.bigEndian = l.option == '>'
		case '!':
			if l.alignment = l.count(nativeAlignment); l.alignment == 0 || l.alignment&(l.alignment-1) != 0 {
				l.m.failf("alignment %d is not a power of 2", l.alignment)
			}
		default:
			l.size = l.fieldSize()
			return true
		}
	}
	return false
}

func (l *layout) fieldSize() int {
	switch l.option {
	case 's':
		return 0
	case 'b', 'B', 'x':
		return 1
	case 'h', 'H':
		return 2
	case 'f':
		return 4
	case 'l', 'L', 'T', 'd':
		return 8
	case 'c':
		return l.count(1)
	case 'i', 'I':
		n := l.count(4)
		if n > maxIntegerBytes {
			l.m.failf("integral size %d is larger than limit of %d", n, maxIntegerBytes)
		}
		return n
	}
	l.m.failArg(0, fmt.Sprintf("invalid format option '%s'", []byte{l.option}))
	return 0
}

// count reads the number after an option, or returns otherwise if there is none.
func (l *layout) count(otherwise int) int {
	if !isDigit(byteAt(l.format, 0)) {
		return otherwise
	}
	n := 0
	for ; isDigit(byteAt(l.format, 0)); l.format = l.format[1:] {
		if n = 10*n + int(l.format[0]-'0'); n > math.MaxInt32 {
			l.m.failf("integral size overflow")
		}
	}
	return n
}

// padding returns the bytes that align the current field after offset.
func (l *layout) padding(offset int) int {
	if l.size == 0 || l.option == 'c' {
		return 0
	}
	n := min(l.size, l.alignment)
	return (n - offset&(n-1)) & (n - 1)
}

// shift returns the place, in bits, of byte i of the current field in its number.
func (l *layout) shift(i int) int {
	if l.bigEndian {
		i = l.size - 1 - i
	}
	return 8 * i
}

func structPack(m *machine, a args) {
	l, out := newLayout(m, a), buffer{m: m}
	for arg := 1; l.next(); {
		out.addRepeated(0, l.padding(out.b.Len()))
		if l.option == 'x' {
			out.addByte(0)
			continue
		}
		if arg == len(a) {
			a = append(a, nilValue) // Redis's message names nil, not "no value"
		}
		if l.option == 'c' || l.option == 's' {
			l.packString(&out, a, arg)
		} else {
			l.packNumber(&out, m.numberArg(a, arg))
		}
		arg++
	}
	m.push(out.value())
}

func (l *layout) packString(out *buffer, a args, arg int) {
	s := l.m.stringArg(a, arg)
	if len(s) < l.size {
		l.m.failArg(arg+1, "string too short")
	}
	if l.size > 0 {
		s = s[:l.size]
	}
	if out.addString(s); l.option == 's' {
		out.addByte(0)
	}
}

func (l *layout) packNumber(out *buffer, f float64) {
	n := truncateUnsigned(f)
	switch l.option {
	case 'f':
		n = uint64(float32Bits(f))
	case 'd':
		n = floatBits(f)
	}
	for i := range l.size {
		out.addByte(byte(n >> l.shift(i)))
	}
}

func structUnpack(m *machine, a args) {
	l, data, at := newLayout(m, a), m.stringArg(a, 1), len(m.stack)
	pos := m.optionalInt(a, 2, 1) - 1
	if pos < 0 {
		m.failArg(2, "offset must be 1 or greater")
	}
	need := func(n int) {
		if n < 0 || n > len(data)-pos {
			m.failArg(1, "data string too short")
		}
	}
	for ; l.next(); pos += l.size {
		pos += l.padding(pos)
		if need(l.size); len(m.stack)-at >= maxValues-len(a) {
			m.failf("stack overflow (too many results)")
		}
		switch l.option {
		case 'x':
		case 'c':
			if l.size == 0 {
				l.size = l.popSize(at)
				need(l.size)
			}
			m.push(m.newString(data[pos : pos+l.size]))
		case 's':
			s, _, found := strings.Cut(data[pos:], "\x00")
			if m.scan(len(s)); !found {
				m.failf("unfinished string in data")
			}
			m.push(m.newString(s))
			l.size = len(s) + 1
		default:
			m.push(numberValue(l.unpackNumber(data[pos:])))
		}
	}
	m.push(intValue(pos + 1))
}

// popSize removes the last of the results that start at slot at, which is the size of a c0.
func (l *layout) popSize(at int) int {
	if last := len(l.m.stack) - 1; last >= at {
		if f, ok := l.m.toNumber(l.m.popFirst(last)); ok {
			return int(truncate(f))
		}
	}
	l.m.failf("format 'c0' needs a previous size")
	return 0
}

func (l *layout) unpackNumber(data string) float64 {
	var n uint64
	for i := range l.size {
		n |= uint64(data[i]) << l.shift(i)
	}
	switch {
	case l.option == 'f':
		return float64(math.Float32frombits(uint32(n)))
	case l.option == 'd':
		return math.Float64frombits(n)
	case l.option >= 'a':
		return float64(signExtend(n, l.size))
	}
	return float64(n)
}

func structSize(m *machine, a args) {
	l, size := newLayout(m, a), 0
	for l.next() {
		if l.option == 's' {
			m.failArg(0, "option 's' has no fixed size")
		}
		if l.option == 'c' && l.size == 0 {
			m.failArg(0, "option 'c0' has no fixed size")
		}
		size += l.padding(size) + l.size
	}
	m.push(intValue(size))
}
