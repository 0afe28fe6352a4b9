package writeback

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
)

// The records of a list, a hash or a stream have a common prefix (see package keyspace), and commands walk over them in order.
// So the cache keeps their entries in order too, and knows spans in which it has every record. There it does not ask Pebble:
//
//   - A new value is one such span. So a job that comes and goes between two write-backs is never read from Pebble, or written to it.
//   - A range deletion is one, and so is a gap (gaps.go).
//   - A range in which an iterator has found only tombstones is one. So each pop from a queue need not cross those of all earlier pops.

const (
	// valueTag follows the slot in the key of each record of a value, and prefixLen bytes of that key name the value.
	valueTag  = 0xFFFD
	prefixLen = 12
	// valueBytes is the memory of a value without its entries, and spanBytes that of a span without its keys.
	valueBytes = 192
	spanBytes  = 64
	// A change of a value moves a part of its slices. So the cache is emptied when one has more than maxWritten entries, and
	// iterators teach it at most maxSpans spans.
	maxWritten = 8192
	maxSpans   = 4096
)

type prefix [prefixLen]byte

func isOfValue(key []byte) bool {
	return len(key) >= prefixLen && binary.BigEndian.Uint16(key[2:]) == valueTag
}

// end returns the least key behind all that begin with p.
func (p prefix) end() []byte {
	b := bytes.Clone(p[:])
	for b[len(b)-1] == 0xFF { // the loop stops at valueTag at the latest
		b = b[:len(b)-1]
	}
	b[len(b)-1]++
	return b
}

// isOneValue reports whether [lo, hi) is a range of the records of one value.
func isOneValue(lo, hi []byte) bool {
	if !isOfValue(lo) || bytes.Compare(lo, hi) >= 0 {
		return false
	}
	return bytes.HasPrefix(hi, lo[:prefixLen]) || bytes.Equal(hi, prefix(lo).end())
}

// hasNoValues reports whether [lo, hi) is known to have no record of any value.
func hasNoValues(lo, hi []byte) bool {
	return len(lo) >= 4 && bytes.HasPrefix(hi, lo[:4]) && binary.BigEndian.Uint16(lo[2:]) != valueTag
}

// value has the entries of one prefix. The open batch owns it.
type value struct {
	// written has the entries that batches have written, in order. A deleted one is left out within complete.
	written []*entry
	near    int // the result of the last search in it
	// read has the entries that were present when they were read from Pebble.
	read []*entry
	// complete are the spans in which written has all keys.
	complete spans
	// open are the iterators that share the memory of written and complete.
	open []*valueIter
}

// valueOf returns the value of a key for which isOfValue is true.
func (c *Cache) valueOf(key []byte) *value {
	v := c.values[prefix(key)]
	if v == nil {
		if c.values == nil {
			c.values = make(map[prefix]*value, c.lastValues)
		}
		v = &value{complete: c.batch.gaps.known.spans.ofValue(prefix(key))}
		c.values[prefix(key)] = v
		c.bytes += valueBytes + spanBytes*len(v.complete)
	}
	return v
}

// search returns the index of the first written entry that is not below key. A queue mostly goes on where it was last.
func (v *value) search(key []byte) int {
	n := len(v.written)
	reaches := func(i int) bool { return i >= n || v.written[i].key >= string(key) }
	switch i := min(v.near, n); {
	case !reaches(i) && reaches(i+1):
		v.near = i + 1
	case reaches(i) && (i == 0 || !reaches(i-1)):
		v.near = i
	default:
		v.near = sort.Search(n, reaches)
	}
	return v.near
}

// within returns the written entries in [lo, hi).
func (v *value) within(lo, hi []byte) []*entry { return v.written[v.search(lo):v.search(hi)] }

// freeze gives the open iterators copies of their own. It precedes each change of v, because they must not see that.
func (v *value) freeze() {
	for _, it := range v.open {
		it.freeze()
	}
	clear(v.open)
	v.open = v.open[:0]
}

// list updates v.written for a write of e, whose key is key. present says that the write is no deletion.
func (v *value) list(e *entry, key []byte, present bool) {
	v.freeze()
	switch listed := present || !v.complete.contain(key); {
	case listed && !e.listed:
		v.written, e.listed = slices.Insert(v.written, v.search(key), e), true
	case !listed && e.listed:
		i := v.search(key)
		v.written, e.listed = slices.Delete(v.written, i, i+1), false
	}
}

// addComplete notes that written has all keys of s.
func (c *Cache) addComplete(v *value, s span) {
	v.freeze()
	v.complete = v.complete.with(s)
	c.bytes += spanBytes + len(s.lo) + len(s.hi)
	from, to := v.search(s.lo), v.search(s.hi)
	kept := slices.DeleteFunc(v.written[from:to], func(e *entry) bool {
		e.listed = e.latest().present
		return !e.listed
	})
	v.written = slices.Delete(v.written, from+len(kept), to)
}
