// Package wire reads the fields of Millrace's binary formats, on disk and between nodes.
//
// A [Reader] accepts any bytes: it never panics and never allocates. Fixed integers are big-endian.
// The formats themselves are drawn beside the code that writes them.
package wire

import "encoding/binary"

// Reader reads fields one after the other. A field that cannot be read is zero, and so are all later ones.
// A decoder therefore reads all fields and checks once, but a loop over a count from the input must test Bad.
type Reader struct {
	Rest []byte // not read yet
	Bad  bool   // a field was cut short, or had an impossible value
}

// Done reports whether all fields were good and no byte is left.
func (r *Reader) Done() bool { return !r.Bad && len(r.Rest) == 0 }

// Require makes r fail unless ok is true.
func (r *Reader) Require(ok bool) {
	if !ok {
		*r = Reader{Bad: true}
	}
}

// Take returns the next n bytes, or nil if fewer are left. They share memory with the input.
func (r *Reader) Take(n uint64) (b []byte) {
	if n > uint64(len(r.Rest)) {
		*r = Reader{Bad: true}
		return nil
	}
	b, r.Rest = r.Rest[:n:n], r.Rest[n:]
	return b
}

// zeros stands in for a fixed integer that is cut short.
var zeros [8]byte

func (r *Reader) fixed(n int) (b []byte) {
	if b = r.Rest; len(b) < n {
		*r = Reader{Bad: true}
		return zeros[:]
	}
	r.Rest = b[n:]
	return b
}

// U8 reads an integer of 8 bits, and U16, U32 and U64 read wider ones.
func (r *Reader) U8() uint8   { return r.fixed(1)[0] }
func (r *Reader) U16() uint16 { return binary.BigEndian.Uint16(r.fixed(2)) }
func (r *Reader) U32() uint32 { return binary.BigEndian.Uint32(r.fixed(4)) }
func (r *Reader) U64() uint64 { return binary.BigEndian.Uint64(r.fixed(8)) }

// Bool reads a byte that must be 0 or 1.
func (r *Reader) Bool() bool {
	v := r.U8()
	r.Require(v <= 1)
	return v == 1
}

// Uvarint reads what binary.AppendUvarint wrote. It also accepts longer forms of the same number.
func (r *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 {
		*r = Reader{Bad: true}
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Varint reads what binary.AppendVarint wrote.
func (r *Reader) Varint() int64 {
	v := r.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Bytes reads what AppendBytes wrote. The result shares memory with the input.
func (r *Reader) Bytes() []byte { return r.Take(r.Uvarint()) }

// Bytes8 is Bytes with a length of 8 bits; Bytes16 and Bytes32 have wider lengths. For length 0 they return nil.
func (r *Reader) Bytes8() []byte  { return r.some(uint64(r.U8())) }
func (r *Reader) Bytes16() []byte { return r.some(uint64(r.U16())) }
func (r *Reader) Bytes32() []byte { return r.some(uint64(r.U32())) }

func (r *Reader) some(n uint64) []byte {
	if n == 0 {
		return nil
	}
	return r.Take(n)
}

// AppendBytes appends the length of b as a uvarint, and then b.
func AppendBytes[T ~string | ~[]byte](dst []byte, b T) []byte {
	return Append(binary.AppendUvarint(dst, uint64(len(b))), b)
}

// AppendBool appends 1 for true and 0 for false.
func AppendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}
