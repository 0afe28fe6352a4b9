package lua

import (
	"fmt"
	"math/bits"
)

func bitLibrary() value {
	return library{
		"tobit":   unaryBits(func(x uint32) uint32 { return x }),
		"bnot":    unaryBits(func(x uint32) uint32 { return ^x }),
		"bswap":   unaryBits(bits.ReverseBytes32),
		"band":    foldBits(func(x, y uint32) uint32 { return x & y }),
		"bor":     foldBits(func(x, y uint32) uint32 { return x | y }),
		"bxor":    foldBits(func(x, y uint32) uint32 { return x ^ y }),
		"lshift":  shiftBits(func(x uint32, n int) uint32 { return x << n }),
		"rshift":  shiftBits(func(x uint32, n int) uint32 { return x >> n }),
		"arshift": shiftBits(func(x uint32, n int) uint32 { return uint32(int32(x) >> n) }),
		"rol":     shiftBits(bits.RotateLeft32),
		"ror":     shiftBits(func(x uint32, n int) uint32 { return bits.RotateLeft32(x, -n) }),
		"tohex":   nativeValue(bitToHex),
	}.freeze()
}

// bitsArg returns the low 32 bits of the integer nearest to argument i. Adding 2^52 + 2^51
// moves them to the low end of the mantissa.
func (m *machine) bitsArg(a args, i int) uint32 {
	return uint32(floatBits(m.numberArg(a, i) + (1<<52 + 1<<51)))
}

func bitsValue(x uint32) value { return intValue(int(int32(x))) }

func unaryBits(op func(uint32) uint32) value {
	return nativeValue(func(m *machine, a args) { m.push(bitsValue(op(m.bitsArg(a, 0)))) })
}

func foldBits(op func(x, y uint32) uint32) value {
	return nativeValue(func(m *machine, a args) {
		x := m.bitsArg(a, 0)
		for i := len(a) - 1; i > 0; i-- {
			x = op(x, m.bitsArg(a, i))
		}
		m.push(bitsValue(x))
	})
}

func shiftBits(op func(x uint32, n int) uint32) value {
	return nativeValue(func(m *machine, a args) { m.push(bitsValue(op(m.bitsArg(a, 0), int(m.bitsArg(a, 1)%32)))) })
}

// bitToHex prints up to eight digits, in capitals if their number is negative.
func bitToHex(m *machine, a args) {
	x, format, digits := m.bitsArg(a, 0), "%08x", 8
	if len(a) > 1 {
		digits = int(int32(m.bitsArg(a, 1)))
	}
	if digits < 0 {
		format, digits = "%08X", -digits
	}
	m.alloc(numberTextBytes)
	m.push(m.newString(fmt.Sprintf(format, x)[8-min(digits, 8):]))
}
