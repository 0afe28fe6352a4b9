package writeback

import (
	"bytes"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble steps over tombstones one by one until a compaction drops them. If one entry stays pending while 100,000 later
// ones are acknowledged, each XPENDING would pass 100,000 tombstones. So a shard remembers gaps: spans of a value in
// which an iterator has taken many steps and found no key. Later iterators jump over them, in views and in batches.
//
// A gap is a fact about Pebble, so it outlives the entries of the cache. Three rules keep it true:
//
//  1. A commit first cuts the keys that it sets out of the gaps.
//  2. A reader uses the gaps of the moment at which it began, because later ones may hide keys that it has to see.
//  3. A reader hands in its new gaps when it ends, without the keys that were set since it began.

const (
	// gapSteps is the number of steps from which a move has found a gap.
	gapSteps = 64
	// maxGaps bounds the gaps of a shard. Beyond it a new one replaces a random one.
	maxGaps = 1024
	// maxGapKey bounds the length of the two ends of a gap, and so gapBytes bounds its memory.
	maxGapKey = 96
	gapBytes  = spanBytes + 2*maxGapKey
	// maxSplits is the number of gaps that writes may split for each new one. After that, a write ends the gap that it
	// hits. Otherwise appends would leave a useless gap behind each of their keys.
	maxSplits = 16
	// maxMissedBytes bounds the keys that are kept for rule 3. A reader that misses more hands in nothing.
	maxMissedBytes = 2 << 20
)

// gapSet is a bounded set of gaps that is copied on write.
type gapSet struct {
	spans  spans
	owned  bool // whether nobody else has the memory of spans
	splits int  // see maxSplits
}

// share returns the gaps, which later changes of s leave alone.
func (s *gapSet) share() spans {
	s.owned = false
	return s.spans
}

func (s *gapSet) own() {
	if !s.owned {
		s.spans = slices.Clone(s.spans)
		s.owned = true
	}
}

func (s *gapSet) add(gap span) {
	s.splits = maxSplits
	s.insert(gap)
}

func (s *gapSet) insert(gap span) {
	if bytes.Compare(gap.lo, gap.hi) >= 0 || max(len(gap.lo), len(gap.hi)) > maxGapKey {
		return
	}
	s.own()
	s.spans = s.spans.with(gap)
	if len(s.spans) > maxGaps {
		i := rand.IntN(len(s.spans))
		s.spans = slices.Delete(s.spans, i, i+1)
	}
}

// cut takes a key out of the gaps.
func (s *gapSet) cut(key []byte) {
	if !s.spans.contain(key) {
		return
	}
	s.own()
	i := s.spans.search(key)
	gap := s.spans[i]
	s.spans = slices.Delete(s.spans, i, i+1)
	s.insert(span{gap.lo, bytes.Clone(key)})
	if s.splits > 0 {
		s.splits--
		s.insert(span{successor(key), gap.hi})
	}
}

// gapIndex has the gaps of one shard. Any goroutine may use it.
type gapIndex struct {
	// suspects has the hashes of values in which an iterator has passed many tombstones. Other values get Pebble's own
	// iterators, which are faster than those that look for gaps.
	suspects [256]atomic.Uint32
	// begun counts the commits that have begun. It rises under mu.
	begun atomic.Uint64

	mu      sync.Mutex // guards the rest
	gaps    gapSet
	readers []*gapReader // those that may hand in gaps
	commits int          // under way
}

// suspect returns the hash of the value that has key, and its place in g.suspects.
func (g *gapIndex) suspect(key []byte) (uint32, *atomic.Uint32) {
	hash := crc32.ChecksumIEEE(key[:prefixLen])
	return hash, &g.suspects[hash%uint32(len(g.suspects))]
}

// begin starts r on the present state of Pebble.
func (g *gapIndex) begin(r *gapReader) {
	g.mu.Lock()
	defer g.mu.Unlock()
	*r = gapReader{index: g, known: gapSet{spans: g.gaps.share(), splits: maxSplits}}
	if g.commits == 0 { // otherwise r may neither see the keys of that commit nor hear of them
		g.readers = append(g.readers, r)
	}
}

// end takes the gaps that r has found. A second call does nothing.
func (g *gapIndex) end(r *gapReader) {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.readers, r)
	if i < 0 {
		return
	}
	g.readers = slices.Delete(g.readers, i, i+1)
	for _, keys := range r.missed {
		for len(keys) > 0 && len(r.found.spans) > 0 {
			end := 1 + int(keys[0])
			r.found.cut(keys[1:end])
			keys = keys[end:]
		}
	}
	for _, gap := range r.found.spans {
		g.gaps.add(gap)
	}
}

// beginCommit precedes the commit of b to Pebble, and endCommit follows it.
func (g *gapIndex) beginCommit(b *pebble.Batch) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.commits++
	g.begun.Add(1)
	if len(g.gaps.spans)+len(g.readers) == 0 {
		return
	}
	var keys []byte
	eachSet(b, func(key []byte) {
		g.gaps.cut(key)
		if len(g.readers) > 0 && len(keys) <= maxMissedBytes {
			key = key[:min(len(key), maxGapKey+1)] // the rest changes no comparison with the end of a gap
			keys = append(append(keys, byte(len(key))), key...)
		}
	})
	for _, r := range g.readers {
		r.missed = append(r.missed, keys)
		r.missedBytes += spanBytes + len(keys)
	}
	g.readers = slices.DeleteFunc(g.readers, func(r *gapReader) bool { return r.missedBytes > maxMissedBytes })
}

func (g *gapIndex) endCommit() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.commits--
}

// eachSet calls f with the key of each record of a value that b sets.
func eachSet(b *pebble.Batch, f func(key []byte)) {
	for r := b.Reader(); ; {
		kind, key, _, ok, _ := r.Next() // Pebble refuses a batch that it cannot decode
		if !ok {
			return
		}
		if kind == pebble.InternalKeyKindSet && isOfValue(key) {
			f(key)
		}
	}
}

// ForgetGaps must be called when the shard's keys in Pebble are replaced, while no view or batch is open.
func (c *Cache) ForgetGaps() {
	c.gaps.mu.Lock()
	defer c.gaps.mu.Unlock()
	c.gaps.gaps = gapSet{}
}
