package rdb

import (
	"encoding/binary"
	"slices"
	"strconv"
)

// A set, by its type:
//
//	2     length, members × { string }
//	11    string: an intset
//	20    string: a listpack of members
//
// An intset has integers of 2, 4 or 8 bytes in rising order:
//
//	 0       4       8
//	+-------+-------+------------+ … +
//	| width | count | integer LE | … |
//	| u32LE | u32LE | width B    |   |
//	+-------+-------+------------+ … +
const (
	typeSet         = 2
	typeSetIntset   = 11
	typeSetListpack = 20 // 11, Redis 7.2

	intsetHeader = 8
)

// IsSet reports whether a payload claims to be that of a set.
func IsSet(payload []byte) bool { return len(payload) > 0 && valueTypes[payload[0]].name == "set" }

// set reads a set of a type.
func (r *reader) set(kind byte) (out [][]byte) {
	p := pairs{r: r}
	add := func(member []byte) {
		p.add(member, nil)
		out = append(out, member)
	}
	switch kind {
	case typeSet:
		for n := r.length(); n > 0 && r.err == nil; n-- {
			add(r.string())
		}
	case typeSetIntset:
		r.intset(add)
	default:
		r.row(false, 1, func(e []element) { add(e[0].text()) })
	}
	if len(out) == 0 {
		r.fail("an empty set")
	}
	return out
}

// intset reads a string that is an intset, and calls add with each integer in decimal.
func (r *reader) intset(add func(member []byte)) {
	b := r.string()
	if len(b) < intsetHeader {
		r.fail("intset of %d bytes", len(b))
		return
	}
	width, count := uint64(binary.LittleEndian.Uint32(b)), uint64(binary.LittleEndian.Uint32(b[4:]))
	if b = b[intsetHeader:]; width != 2 && width != 4 && width != 8 || width*count != uint64(len(b)) {
		r.fail("intset of %d integers of %d bytes in %d bytes", count, width, len(b))
	}
	for ; len(b) > 0 && r.err == nil; b = b[width:] {
		var raw [8]byte
		copy(raw[8-width:], b[:width])
		add(strconv.AppendInt(nil, int64(binary.LittleEndian.Uint64(raw[:]))>>(64-8*width), 10))
	}
}

// EncodeSet returns the payload of a set, as an intset if asIntset says that all members are integers.
// It writes no listpack, which Redis 7.0 could not read. Later versions convert a small set when they load it.
func EncodeSet(members [][]byte, asIntset bool) []byte {
	if asIntset {
		return seal(appendString([]byte{typeSetIntset}, intsetOf(members)), versionStream2)
	}
	b := appendLength([]byte{typeSet}, uint64(len(members)))
	for _, member := range members {
		b = appendString(b, member)
	}
	return seal(b, versionStream2)
}

func intsetOf(members [][]byte) []byte {
	numbers, width := make([]int64, len(members)), 2
	for i, member := range members {
		n, _ := integer(member)
		switch numbers[i] = n; {
		case n != int64(int32(n)):
			width = 8
		case n != int64(int16(n)):
			width = max(width, 4)
		}
	}
	slices.Sort(numbers)
	b := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, uint32(width)), uint32(len(numbers)))
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, uint64(n))[:len(b)+width]
	}
	return b
}
