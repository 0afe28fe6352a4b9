package writeback

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
)

// View is a kv.Reader of one moment of Pebble, whose iterators jump over gaps.
type View struct {
	pebblekv.Reader
	gaps gapReader
}

// View returns a view of the batches that were written back. The caller closes it.
func (c *Cache) View() *View {
	v := new(View)
	begun := c.gaps.begun.Load()
	c.gaps.begin(&v.gaps)
	v.R = c.cfg.DB.NewSnapshot()      // not under the mutex of the gaps, because it may wait for the disk
	if c.gaps.begun.Load() != begun { // the snapshot may have keys in the gaps
		v.gaps.known = gapSet{}
	}
	return v
}

// Iter implements kv.Reader.
func (v *View) Iter(lo, hi []byte) (kv.Iterator, error) { return v.gaps.iter(v.R, lo, hi) }

// Close ends the view. No iterator may be open.
func (v *View) Close() error {
	v.gaps.index.end(&v.gaps)
	return v.R.Close()
}

// gapReader uses and finds gaps for one view or batch.
type gapReader struct {
	index  *gapIndex
	known  gapSet // those that its iterators jump over
	found  gapSet // those that it will hand in
	sets   int    // calls of noteSet
	slowed bool   // whether an iterator has passed manyPassed tombstones

	// missed has the keys that each commit has set since the reader began, each after a byte with its length.
	// gapIndex.mu guards both fields.
	missed      [][]byte
	missedBytes int
}

// noteSet says that the reader, a large batch, sets key.
func (r *gapReader) noteSet(key []byte) {
	r.sets++
	r.known.cut(key)
}

// forget drops the gaps that the reader has found, because deletions that it has seen are taken back.
func (r *gapReader) forget() { r.found = gapSet{} }

// iter returns an iterator over the keys of source in [lo, hi).
func (r *gapReader) iter(source pebble.Reader, lo, hi []byte) (kv.Iterator, error) {
	plain, err := source.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return nil, err
	}
	if !isOneValue(lo, hi) {
		return plain, nil
	}
	hash, place := r.index.suspect(lo)
	skip := r.known.share().within(lo, hi)
	if len(skip) == 0 && place.Load() != hash {
		return &watchedIter{Iterator: plain, hash: hash, place: place}, nil
	}
	it := &gapIter{reader: r, sets: r.sets}
	it.init(nil, lo, hi, skip)
	it.stored.adopt(plain)
	return it, nil
}

// watchedIter is Pebble's iterator. It makes its value a suspect if it passes many tombstones.
type watchedIter struct {
	*pebble.Iterator
	hash   uint32
	place  *atomic.Uint32
	values pebblekv.Values
}

func (it *watchedIter) Value() []byte { return it.values.Of(it.Iterator) }

func (it *watchedIter) Close() error {
	if passed(it.Iterator) >= gapSteps {
		it.place.Store(it.hash)
	}
	return it.values.Close(it.Iterator)
}

// gapIter jumps over the known gaps, and finds new ones.
type gapIter struct {
	mergedIter // without writes
	reader     *gapReader
	sets       int // of the reader, when the iterator was opened
}

func (it *gapIter) Close() error {
	r := it.reader
	r.slowed = r.slowed || passed(it.stored.it) >= manyPassed
	for _, gap := range it.stored.gaps {
		r.found.add(gap)
		if r.sets == it.sets { // otherwise the gap may have a key by now
			r.known.add(gap)
		}
	}
	return it.mergedIter.Close()
}
