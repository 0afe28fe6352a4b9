package admin

import (
	"bufio"
	"bytes"
	"io"
	"slices"
	"strconv"

	"millrace/resp"
)

// The console runs inside a node, and must not hold fifty entries of a megabyte to show their
// first lines. So a brief Conn drops most of a large reply while it reads it.
const (
	// BriefElems is the number of elements that are kept of each array.
	BriefElems = 100
	// briefBytes are kept of each string, until the reply has briefTotal. After that, briefLeast are: enough for an ID.
	briefBytes = 4 << 10
	briefTotal = 256 << 10
	briefLeast = 48
)

// glance runs a command whose reply may be large. If keep is not nil, it chooses among the elements of the reply.
// With c.Brief, the field Int of each string and array tells how many bytes or elements were dropped.
func (c *Conn) glance(keep func(resp.Value) bool, words ...string) (resp.Value, error) {
	if c.Brief {
		return c.exchange(words, func() (resp.Value, error) { return (&briefReader{in: c.in}).read(keep) })
	}
	v, err := c.Do(words...)
	if keep != nil {
		v.Elems = slices.DeleteFunc(v.Elems, func(e resp.Value) bool { return !keep(e) })
	}
	return v, err
}

// briefReader reads one reply of the node that it runs in.
type briefReader struct {
	in   *bufio.Reader
	kept int // bytes of strings
}

func (b *briefReader) read(keep func(resp.Value) bool) (v resp.Value, err error) {
	line, err := b.in.ReadBytes('\n')
	if err != nil {
		return v, err
	}
	n, _ := strconv.Atoi(string(bytes.TrimSpace(line[1:]))) // 0 for other types
	switch {
	case line[0] == '$' && n >= 0:
		v = resp.Bulk(make([]byte, min(n, briefBytes, max(briefTotal-b.kept, briefLeast))))
		v.Int = int64(n - len(v.Str))
		b.kept += len(v.Str)
		if _, err = io.ReadFull(b.in, v.Str); err == nil {
			_, err = b.in.Discard(int(v.Int) + len("\r\n"))
		}
	case line[0] == '*' && n >= 0:
		v = resp.Array()
		for range n {
			before := b.kept
			e, err := b.read(nil)
			switch {
			case err != nil:
				return v, err
			case len(v.Elems) < BriefElems && (keep == nil || keep(e)):
				v.Elems = append(v.Elems, e)
			default:
				v.Int++
				b.kept = before
			}
		}
	default:
		v, _, err = resp.ParseValue(line)
	}
	return v, err
}
