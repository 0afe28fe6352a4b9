package rdb

import "encoding/binary"

// A zipmap is a small hash of Redis before 2.6, in one string. A size is a byte below 254, or 254 and a u32 LE.
// The count is only a hint.
//
//	count u8, { size, field, size, unused u8, value, unused bytes } …, 0xFF
const (
	typeHashZipmap = 9

	zipmapLongSize = 254
	zipmapEnd      = 255
)

func (r *reader) zipmap() (fields []Field) {
	z := &reader{b: r.string()}
	z.u8()
	for z.err == nil && string(z.b) != "\xff" {
		name := z.next(z.zipmapSize())
		size, unused := z.zipmapSize(), z.u8()
		fields = append(fields, Field{Name: name, Value: z.next(size)})
		z.next(uint64(unused))
	}
	r.stop(z.err)
	return fields
}

func (r *reader) zipmapSize() uint64 {
	switch first := r.u8(); first {
	case zipmapEnd:
		r.fail("zipmap ends early")
	case zipmapLongSize:
		if v := r.next(4); v != nil {
			return uint64(binary.LittleEndian.Uint32(v))
		}
	default:
		return uint64(first)
	}
	return 0
}
