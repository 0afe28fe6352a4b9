package lua

import "math"

// maxPackDepth is the depth at which cmsgpack.pack writes nil for a table, as in Redis.
const maxPackDepth = 16

// The first bytes of MessagePack's formats. The wider forms of a format follow it.
const (
	packFixMap   = 0x80
	packFixArray = 0x90
	packFixStr   = 0xa0
	packNil      = 0xc0
	packFalse    = 0xc2
	packTrue     = 0xc3
	packFloat32  = 0xca
	packFloat64  = 0xcb
	packUint8    = 0xcc
	packInt8     = 0xd0
	packStr8     = 0xd9
	packArray16  = 0xdc
	packMap16    = 0xde
	packNegative = 0xe0
)

func msgpackLibrary() value {
	return library{
		"_NAME":        stringValue("cmsgpack"),
		"_VERSION":     stringValue("lua-cmsgpack 0.4.0"),
		"pack":         nativeValue(msgpackPack),
		"unpack":       nativeValue(func(m *machine, a args) { msgpackUnpack(m, a, 0, 0) }),
		"unpack_one":   nativeValue(func(m *machine, a args) { msgpackUnpack(m, a, 1, m.optionalInt(a, 1, 0)) }),
		"unpack_limit": nativeValue(func(m *machine, a args) { msgpackUnpack(m, a, m.intArg(a, 1), m.optionalInt(a, 2, 0)) }),
	}.freeze()
}

func msgpackPack(m *machine, a args) {
	if len(a) == 0 {
		m.failArg(-1, "MessagePack pack needs input.")
	}
	p := packer{buffer{m: m}}
	for _, v := range a {
		p.pack(v, 0)
	}
	m.push(p.value())
}

type packer struct{ buffer }

// put adds a format and the low size bytes of n, big-endian.
func (p *packer) put(format byte, n uint64, size int) {
	p.addByte(format)
	for i := size - 1; i >= 0; i-- {
		p.addByte(byte(n >> (8 * i)))
	}
}

// putSmallest adds n in the first form that holds it. format has size bytes, and each
// following format twice as many.
func (p *packer) putSmallest(format byte, n uint64, size int) {
	for ; size < 8 && n>>(8*size) != 0; size *= 2 {
		format++
	}
	p.put(format, n, size)
}

// header adds the length of an array or a map.
func (p *packer) header(fixed, wide byte, n int) {
	if n < 16 {
		p.addByte(fixed | byte(n))
	} else {
		p.putSmallest(wide, uint64(n), 2)
	}
}

func (p *packer) pack(v value, depth int) {
	p.m.step(2)
	switch o := v.obj.(type) {
	case boolean:
		if o {
			p.addByte(packTrue)
		} else {
			p.addByte(packFalse)
		}
	case number:
		p.number(v.num)
	case str:
		if len(o) < 32 {
			p.addByte(packFixStr | byte(len(o)))
		} else {
			p.putSmallest(packStr8, uint64(len(o)), 1)
		}
		p.addString(string(o))
	case *table:
		if depth == maxPackDepth {
			p.addByte(packNil)
		} else {
			p.table(o, depth+1)
		}
	default:
		p.addByte(packNil)
	}
}

func (p *packer) number(f float64) {
	switch n := truncate(f); {
	case float64(n) != f && float64(float32(f)) == f:
		p.put(packFloat32, uint64(float32Bits(f)), 4)
	case float64(n) != f:
		p.put(packFloat64, floatBits(f), 8)
	case n >= -32 && n < 128:
		p.addByte(byte(n))
	case n > 0:
		p.putSmallest(packUint8, uint64(n), 1)
	default:
		format, size := byte(packInt8), 1
		for ; n>>(8*size-1) != -1; size *= 2 {
			format++
		}
		p.put(format, uint64(n), size)
	}
}

func (p *packer) table(t *table, depth int) {
	greatest, count := t.arrayShape(p.m)
	if greatest == count {
		p.header(packFixArray, packArray16, count)
		for i := range count {
			p.pack(t.getInt(p.m, i+1), depth)
		}
		return
	}
	p.header(packFixMap, packMap16, count)
	t.each(p.m, func(k, v value) {
		p.pack(k, depth)
		p.pack(v, depth)
	})
}

// msgpackUnpack pushes up to limit values from offset on, after the offset of the next one, which
// is -1 at the end. If limit and offset are 0, it pushes all values and no offset.
func msgpackUnpack(m *machine, a args, limit, offset int) {
	s := m.stringArg(a, 0)
	if offset < 0 || limit < 0 {
		m.failf("Invalid request to unpack with offset of %d and limit of %d.", offset, len(s))
	}
	if offset > len(s) {
		m.failf("Start offset %d greater than input length %d.", offset, len(s))
	}
	u, all, at := unpacker{m, s[offset:]}, limit == 0 && offset == 0, len(m.stack)
	if !all {
		m.push(intValue(-1))
	}
	for n := 0; u.rest != "" && (all || n < limit); n++ {
		if n >= maxValues-len(a) {
			m.failf("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)")
		}
		m.push(u.unpack(0))
	}
	if !all && u.rest != "" {
		m.stack[at] = intValue(len(s) - len(u.rest))
	}
}

type unpacker struct {
	m    *machine
	rest string
}

func (u *unpacker) need(n uint64) {
	if n > uint64(len(u.rest)) {
		u.m.failf("Missing bytes in input.")
	}
}

func (u *unpacker) take(n uint64) string {
	u.need(n)
	s := u.rest[:n]
	u.rest = u.rest[n:]
	return s
}

// uint reads a big-endian number of size bytes.
func (u *unpacker) uint(size uint64) (n uint64) {
	for _, c := range []byte(u.take(size)) {
		n = n<<8 | uint64(c)
	}
	return n
}

func (u *unpacker) unpack(depth int) value {
	if depth > maxDepth {
		u.m.failf("stack overflow (MessagePack data is nested too deep)")
	}
	u.m.step(2)
	switch c := u.uint(1); {
	case c < packFixMap || c >= packNegative:
		return intValue(int(int8(c)))
	case c < packFixArray:
		return u.pairs(c-packFixMap, depth)
	case c < packFixStr:
		return u.array(c-packFixArray, depth)
	case c < packNil:
		return u.m.newString(u.take(c - packFixStr))
	case c == packNil:
		return nilValue
	case c == packFalse || c == packTrue:
		return boolValue(c == packTrue)
	case c == packFloat32:
		return numberValue(float64(math.Float32frombits(uint32(u.uint(4)))))
	case c == packFloat64:
		return numberValue(math.Float64frombits(u.uint(8)))
	case c >= packUint8 && c < packInt8:
		return numberValue(float64(int64(u.uint(1 << (c - packUint8))))) // as in Redis, 2^63 and more wrap around
	case c >= packInt8 && c < packInt8+4:
		size := uint64(1) << (c - packInt8)
		return numberValue(float64(signExtend(u.uint(size), int(size))))
	case c >= packMap16:
		return u.pairs(u.uint(2<<(c-packMap16)), depth)
	case c >= packArray16:
		return u.array(u.uint(2<<(c-packArray16)), depth)
	case c >= packStr8:
		return u.m.newString(u.take(u.uint(1 << (c - packStr8))))
	}
	u.m.failf("Bad data format in input.")
	return nilValue
}

// signExtend reads the low size bytes of n as a signed number.
func signExtend(n uint64, size int) int64 {
	unused := max(0, 64-8*size)
	return int64(n<<unused) >> unused
}

// maxPresized bounds the room that a length in the input reserves before its elements are read.
const maxPresized = 64

func (u *unpacker) array(n uint64, depth int) value {
	t := u.m.newTable(int(min(n, maxPresized)), 0)
	for range n {
		t.append(u.m, u.unpack(depth+1))
	}
	return tableValue(t)
}

func (u *unpacker) pairs(n uint64, depth int) value {
	t := u.m.newTable(0, int(min(n, maxPresized)))
	for range n {
		t.set(u.m, u.unpack(depth+1), u.unpack(depth+1))
	}
	return tableValue(t)
}
