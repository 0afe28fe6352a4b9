package writeback

import (
	"bytes"
	"slices"
	"sort"
)

// span is the keys in [lo, hi). Its bytes are never changed.
type span struct{ lo, hi []byte }

// spans are in order, and neither overlap nor touch.
type spans []span

// search returns the index of the first span that ends behind key.
func (s spans) search(key []byte) int {
	return sort.Search(len(s), func(i int) bool { return bytes.Compare(key, s[i].hi) < 0 })
}

func (s spans) contain(key []byte) bool {
	i := s.search(key)
	return i < len(s) && bytes.Compare(s[i].lo, key) <= 0
}

// within returns the spans that overlap [lo, hi). A nil hi is no bound.
func (s spans) within(lo, hi []byte) spans {
	s = s[s.search(lo):]
	if hi == nil {
		return s
	}
	return s[:sort.Search(len(s), func(i int) bool { return bytes.Compare(hi, s[i].lo) <= 0 })]
}

// ofValue returns a copy of the spans that overlap the records of a value.
func (s spans) ofValue(p prefix) spans {
	if len(s) == 0 {
		return nil
	}
	return append(spans(nil), s.within(p[:], p.end())...)
}

// with returns s with the keys of one more span. It may reuse the memory of s.
func (s spans) with(added span) spans {
	from := sort.Search(len(s), func(i int) bool { return bytes.Compare(added.lo, s[i].hi) <= 0 })
	to := sort.Search(len(s), func(i int) bool { return bytes.Compare(added.hi, s[i].lo) < 0 })
	if from < to && bytes.Compare(s[from].lo, added.lo) < 0 {
		added.lo = s[from].lo
	}
	if from < to && bytes.Compare(added.hi, s[to-1].hi) < 0 {
		added.hi = s[to-1].hi
	}
	return slices.Replace(s, from, to, added)
}

// successor returns the least key behind key.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }
