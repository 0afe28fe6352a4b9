package imports

import (
	byteorder "encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
)

// This file spells out the parts of an RDB file of version 9, which Redis 5 and 6 write. It shares no code with
// stream/rdb, so that a mistake there cannot cancel itself out. The rules are those of redis src/rdb.c, src/ziplist.c and
// src/listpack.c.

func littleEndian(n int64, width int) string {
	return string(byteorder.LittleEndian.AppendUint64(nil, uint64(n))[:width])
}

func bigEndian(n int64, width int) string {
	return string(byteorder.BigEndian.AppendUint64(nil, uint64(n))[8-width:])
}

// rdbLengths returns each number in the shortest of the four forms of a length.
func rdbLengths(numbers ...int) (out string) {
	for _, n := range numbers {
		switch n := int64(n); {
		case n < 1<<6:
			out += bigEndian(n, 1)
		case n < 1<<14:
			out += bigEndian(0x4000|n, 2)
		case n <= math.MaxUint32:
			out += "\x80" + bigEndian(n, 4)
		default:
			out += "\x81" + bigEndian(n, 8)
		}
	}
	return out
}

func rdbString(s string) string { return rdbLengths(len(s)) + s }

// rdbPacked returns a string of size bytes that LZF has compressed to runs.
func rdbPacked(size int, runs string) string { return "\xc3" + rdbLengths(len(runs), size) + runs }

// rdbLiterals returns s in the form of LZF, but without any back reference.
func rdbLiterals(s string) string {
	var runs strings.Builder
	for run := range slices.Chunk([]byte(s), 32) {
		runs.WriteString(bigEndian(int64(len(run)-1), 1) + string(run))
	}
	return rdbPacked(len(s), runs.String())
}

// rdbZeros returns a compressed string of at least size zeros. Each back reference adds 264.
func rdbZeros(size int) string {
	references := size/264 + 1
	return rdbPacked(1+264*references, "\x00\x00"+strings.Repeat("\xe0\xff\x00", references))
}

// rdbFile adds the header, the end mark and the checksum.
func rdbFile(parts ...string) string {
	file := "REDIS0009" + strings.Join(parts, "") + "\xff"
	sum := uint64(0)
	for _, b := range []byte(file) {
		sum ^= uint64(b)
		for range 8 {
			sum = sum>>1 ^ (sum&1)*0x95ac9329ac4bc9b5
		}
	}
	return file + littleEndian(int64(sum), 8)
}

// ziplist joins elements that have their encodings already.
func ziplist(elements ...string) string {
	const header = 10
	body, tail, before := "", 0, 0
	for _, e := range elements {
		if tail = len(body); before < 254 {
			e = littleEndian(int64(before), 1) + e
		} else {
			e = "\xfe" + littleEndian(int64(before), 4) + e
		}
		body, before = body+e, len(e)
	}
	return littleEndian(int64(header+len(body)+1), 4) + littleEndian(int64(header+tail), 4) + littleEndian(int64(len(elements)), 2) + body + "\xff"
}

// listpack encodes ints of up to 13 bits, and strings of less than 4,096 bytes.
func listpack(elements ...any) string {
	var body strings.Builder
	for _, element := range elements {
		var e string
		switch v := element.(type) {
		case int:
			if e = bigEndian(int64(0xc000|v&0x1fff), 2); 0 <= v && v < 128 {
				e = bigEndian(int64(v), 1)
			}
		case string:
			if e = bigEndian(int64(0xe000|len(v)), 2) + v; len(v) < 64 {
				e = bigEndian(int64(0x80|len(v)), 1) + v
			}
		default:
			panic(fmt.Sprintf("a listpack cannot hold a %T", v))
		}
		if body.WriteString(e); len(e) < 128 {
			body.WriteByte(byte(len(e)))
		} else {
			body.Write([]byte{byte(len(e) >> 7), byte(len(e)) | 0x80})
		}
	}
	return littleEndian(int64(6+body.Len()+1), 4) + littleEndian(int64(len(elements)), 2) + body.String() + "\xff"
}

func rawID(ms, seq int) string { return bigEndian(int64(ms), 8) + bigEndian(int64(seq), 8) }

// rdbChunk returns a chunk of a stream with the entries firstMS-0, (firstMS+1)-0 and so on. Each has the field f.
func rdbChunk(firstMS int, values ...string) string {
	elements := []any{len(values), 0, 1, "f", 0}
	for i, v := range values {
		elements = append(elements, 2, i, 0, v, 4) // the same fields, the ID, the value, the number of these
	}
	return rdbString(rawID(firstMS, 0)) + rdbString(listpack(elements...))
}
