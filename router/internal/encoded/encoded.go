package encoded

import (
	"bytes"
	"errors"
	"slices"
	"strconv"

	"millrace/resp"
	"millrace/router/fanout"
)

// Elements returns the encoded elements of an encoded array, or the encoded pairs of an encoded map; nil for a
// null. The values are not decoded, because a decoded reply of many small values takes ten times the memory.
func Elements(b []byte) (raw [][]byte, err error) {
	if IsNull(b) {
		return nil, nil
	}
	n, rest, err := OpenArray(b)
	if err != nil {
		return nil, err
	}
	width := 1
	if b[0] == '%' {
		width = 2
	}
	raw = slices.Grow(raw, min(n, len(rest)/len("_\r\n"))) // no element is shorter
	for range n {
		after, err := SkipValues(rest, width)
		if err != nil {
			return nil, err
		}
		raw, rest = append(raw, rest[:len(rest)-len(after)]), after
	}
	if len(rest) > 0 {
		return nil, fanout.ErrShape
	}
	return raw, nil
}

// SkipValues returns the bytes after the first n encoded values of b.
func SkipValues(b []byte, n int) ([]byte, error) {
	for range n {
		var f resp.Framer
		used, done, err := f.Next(b)
		if err != nil || !done {
			return nil, errors.Join(fanout.ErrShape, err)
		}
		b = b[used:]
	}
	return b, nil
}

// OpenArray returns the number of elements of the array, or of pairs of the map, at the start of
// b, and the bytes after its first line.
func OpenArray(b []byte) (n int, rest []byte, err error) {
	if len(b) == 0 || b[0] != '*' && b[0] != '%' {
		return 0, nil, fanout.ErrShape
	}
	line, rest, ok := bytes.Cut(b[1:], []byte("\r\n"))
	if n, err = strconv.Atoi(string(line)); err != nil || !ok || n < 0 {
		return 0, nil, fanout.ErrShape
	}
	return n, rest, nil
}

// Decode returns the first value in b, which elements has checked.
func Decode(b []byte) resp.Value {
	v, _, _ := resp.ParseValue(b)
	return v
}

// StreamOf returns the name in an element of a reply to XREAD, which is a pair of a name and entries.
func StreamOf(pair []byte) []byte {
	return Decode(bytes.TrimPrefix(pair, []byte("*2\r\n"))).Str // RESP2 has an array for each pair
}

// IsNull reports whether an encoded reply is one of the nulls.
func IsNull(b []byte) bool {
	return bytes.Equal(b, []byte("*-1\r\n")) || bytes.Equal(b, []byte("_\r\n")) || bytes.Equal(b, []byte("$-1\r\n"))
}

// RefusalHead returns the beginning of an error reply, which has its code. It copies no more, because the error of a script may be long.
func RefusalHead(b []byte) (head fanout.Refusal, isError bool) {
	return fanout.RefusalIn(b[:min(len(b), len("-\r\n")+MaxCode)])
}

// Array returns the array of encoded elements.
func Array(elems [][]byte) []byte {
	size := 16 // is enough for the length of the array
	for _, e := range elems {
		size += len(e)
	}
	out := resp.AppendArrayLen(make([]byte, 0, size), len(elems))
	for _, e := range elems {
		out = append(out, e...)
	}
	return out
}

// MaxCode is how many bytes of an error's first word count as its code.
const MaxCode = 63
