package router

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"millrace/internal/service/fanout"
	"millrace/resp"
)

// elements returns the encoded elements of an encoded array, or the encoded pairs of an
// encoded map; nil for a null. keys holds the first value of each pair, in a map as well
// as in an array of pairs. For example, the reply to an XREAD has the streams as pairs of
// a name and entries, so keys are the names. The values are not decoded, because a decoded
// reply of many small values takes ten times the memory.
func elements(b []byte) (raw [][]byte, keys [][]byte, err error) {
	if isNull(b) {
		return nil, nil, nil
	}
	n, rest, err := openArray(b)
	if err != nil {
		return nil, nil, err
	}
	step := 1
	if b[0] == '%' {
		step = 2
	}
	if room := min(n, len(rest)/len("_\r\n")); room > 0 { // no element is shorter
		raw, keys = make([][]byte, 0, room), make([][]byte, 0, room)
	}
	for range n {
		size := 0
		for range step {
			var f resp.Framer
			used, done, err := f.Next(rest[size:])
			if err != nil || !done {
				return nil, nil, errors.Join(fanout.ErrShape, err)
			}
			size += used
		}
		key, err := firstOf(rest[:size])
		if err != nil {
			return nil, nil, err
		}
		raw, keys = append(raw, rest[:size]), append(keys, key)
		rest = rest[size:]
	}
	if len(rest) > 0 {
		return nil, nil, fmt.Errorf("%w: %d bytes follow it", fanout.ErrShape, len(rest))
	}
	return raw, keys, nil
}

// openArray returns the number of elements of the array, or of pairs of the map, at the start of
// b, and the bytes after its first line.
func openArray(b []byte) (n int, rest []byte, err error) {
	if len(b) == 0 || b[0] != '*' && b[0] != '%' {
		return 0, nil, fanout.ErrShape
	}
	line, rest, ok := bytes.Cut(b[1:], []byte("\r\n"))
	if n, err = strconv.Atoi(string(line)); err != nil || !ok || n < 0 {
		return 0, nil, fanout.ErrShape
	}
	return n, rest, nil
}

// firstOf returns the bytes of the string at the start of b, or of the first element if b starts
// with an array. It returns nil for other values.
func firstOf(b []byte) ([]byte, error) {
	if b[0] == '*' {
		n, rest, err := openArray(b)
		if err != nil || n == 0 {
			return nil, nil //nolint:nilerr // a null array has no first element
		}
		b = rest
	}
	if b[0] == '*' || b[0] == '%' || b[0] == '~' {
		return nil, nil
	}
	v, _, err := resp.ParseValue(b)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", fanout.ErrShape, err)
	}
	return v.Str, nil
}

// arrayOf returns the array of encoded elements.
func arrayOf(elems [][]byte) []byte {
	const head = 16 // is enough for the length of the array
	out := resp.AppendArrayLen(make([]byte, 0, head+words(elems)), len(elems))
	for _, e := range elems {
		out = append(out, e...)
	}
	return out
}
