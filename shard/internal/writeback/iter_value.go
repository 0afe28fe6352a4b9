package writeback

import (
	"bytes"
	"slices"
)

// maxSoughtBytes bounds a record that a seek reads into the cache.
const maxSoughtBytes = 4 << 10

// valueIter is a mergedIter over records of one value. It copies nothing unless the value changes while it is open. When it
// is closed, the value learns the spans in which it has found nothing.
type valueIter struct {
	mergedIter
	batch  *Batch
	of     *value
	frozen bool
}

// iterValue returns an iterator over a range for which isOneValue is true.
func (b *Batch) iterValue(lo, hi []byte) *valueIter {
	v := b.cache.valueOf(lo)
	it := &valueIter{shared: v.within(lo, hi), batch: b, of: v}
	it.init(b.cache.cfg.DB, lo, hi, v.complete.within(lo, hi))
	it.stored.learns = true
	v.open = append(v.open, it)
	return it
}

func (it *valueIter) freeze() {
	it.batch.copied += it.len()
	writes := make([]write, it.len())
	for i := range writes {
		writes[i] = it.at(i)
	}
	it.writes, it.shared, it.stored.skip, it.frozen = writes, nil, slices.Clone(it.stored.skip), true
}

// SeekGE is like Get for a key that exists, because a search in a list seeks one element after the other.
func (it *valueIter) SeekGE(key []byte) bool {
	c := it.batch.cache
	if it.frozen || it.batch.isLarge() || bytes.Compare(key, it.stored.lo) < 0 || bytes.Compare(key, it.stored.hi) >= 0 {
		return it.mergedIter.SeekGE(key)
	}
	e := c.entries[string(key)]
	if e != nil && e.latest().present && it.stored.err == nil {
		it.stopAt(write{e.key, e.latest()})
		it.step = 0
		c.bypass.saved(1)
		return true
	}
	if e != nil || c.isNearlyFull() {
		return it.mergedIter.SeekGE(key)
	}
	if it.mergedIter.SeekGE(key) && bytes.Equal(it.stored.from, it.stored.key()) && !it.atWrite {
		it.keepStored()
	}
	return it.Valid()
}

// keepStored adds the present record, which has no entry, to the cache.
func (it *valueIter) keepStored() {
	if lazy := it.stored.it.LazyValue(); lazy.Len() > maxSoughtBytes {
		return
	}
	if value, err := it.stored.it.ValueAndErr(); err == nil {
		it.batch.cache.addRead(it.Key(), version{value, true})
	}
}

// reportGaps tells the batch of the gaps that the iterator has found. It leaves out the skipped spans, in which Pebble may have keys.
func (it *valueIter) reportGaps() {
	found := &it.batch.gaps.found
	for _, gap := range it.stored.gaps {
		for _, skipped := range it.stored.skip.within(gap.lo, gap.hi) {
			found.add(span{gap.lo, skipped.lo})
			gap.lo = skipped.hi
		}
		found.add(gap)
	}
}

func (it *valueIter) Close() error {
	v, c := it.of, it.batch.cache
	if i := slices.Index(v.open, it); i >= 0 {
		v.open = slices.Delete(v.open, i, i+1)
	}
	if !it.batch.isLarge() {
		it.reportGaps()
	}
	for _, s := range it.stored.empty {
		if !it.batch.isLarge() && c.bytes < c.maxBytes && len(v.complete) < maxSpans && bytes.Compare(s.lo, s.hi) < 0 {
			c.addComplete(v, s)
			c.bypass.saved(longWay)
		}
	}
	return it.mergedIter.Close()
}
