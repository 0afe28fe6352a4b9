package writeback

import (
	"bytes"
	"sort"

	"github.com/cockroachdb/pebble/v2"
)

// write is a key whose version hides the one in Pebble.
type write struct {
	key string
	version
}

// mergedIter walks the keys in Pebble and the unwritten ones together. After a move forward, stored and write i are each at
// their first key that is not below the present one. After a move backward, each is at its last key that is not above it.
type mergedIter struct {
	stored storedIter
	// The writes are in one of these, in the order of their keys. Nobody may change shared or its entries meanwhile.
	writes []write
	shared []*entry
	i      int // -1 or the number of writes beyond their ends

	// step is +1 after a move forward, and -1 after one backward. Like Pebble, it begins behind the last key. It is zero if stored and i
	// are not in place.
	step       int
	atWrite    bool   // whether the present key is that of a write
	key, value []byte // of that write
}

// init makes an iterator over the keys in [lo, hi), in which Pebble is not asked for some spans.
func (it *mergedIter) init(db *pebble.DB, lo, hi []byte, skip spans) {
	bounds := append(append(make([]byte, 0, len(lo)+len(hi)), lo...), hi...)
	it.stored = storedIter{db: db, lo: bounds[:len(lo):len(lo)], skip: skip}
	if hi != nil {
		it.stored.hi = bounds[len(lo):]
	}
	it.i, it.step = it.len(), +1
}

func (it *mergedIter) len() int { return len(it.writes) + len(it.shared) }

func (it *mergedIter) at(i int) write {
	if it.shared != nil {
		return write{it.shared[i].key, it.shared[i].latest()}
	}
	return it.writes[i]
}

func (it *mergedIter) First() bool { return it.SeekGE(it.stored.lo) }

func (it *mergedIter) Last() bool {
	it.stored.seekLT(nil)
	return it.settle(it.len()-1, -1)
}

func (it *mergedIter) SeekGE(key []byte) bool {
	i := it.search(key)
	it.stored.seekGE(key)
	return it.settle(i, +1)
}

func (it *mergedIter) SeekLT(key []byte) bool {
	if key == nil {
		key = []byte{}
	}
	i := it.search(key)
	it.stored.seekLT(key)
	return it.settle(i-1, -1)
}

// search returns the index of the first write that is not below key.
func (it *mergedIter) search(key []byte) int {
	return sort.Search(it.len(), func(i int) bool { return it.at(i).key >= string(key) })
}

func (it *mergedIter) Next() bool {
	switch {
	case it.step == +1:
		return it.advance()
	case it.Valid():
		return it.SeekGE(successor(it.Key()))
	}
	return it.Error() == nil && it.First()
}

func (it *mergedIter) Prev() bool {
	switch {
	case it.step == -1:
		return it.advance()
	case it.Valid():
		return it.SeekLT(bytes.Clone(it.Key()))
	}
	return it.Error() == nil && it.Last()
}

// advance moves on in the same direction.
func (it *mergedIter) advance() bool {
	switch {
	case it.atWrite:
		it.i += it.step
	case it.stored.valid:
		it.stepStored()
	}
	return it.settle(it.i, it.step)
}

func (it *mergedIter) stepStored() {
	if it.step == +1 {
		it.stored.next()
	} else {
		it.stored.prev()
	}
}

// settle finds the present key, from write i and the key of stored on.
func (it *mergedIter) settle(i, step int) bool {
	it.atWrite, it.step, it.i = false, step, i
	it.passDeleted()
	if passed := (it.i - i) * step; passed >= longWay && it.stored.learns && it.Error() == nil {
		it.stored.empty = append(it.stored.empty, it.crossed([]byte(it.at(i).key)))
	}
	return it.Valid()
}

// crossed returns the span from a deleted key, which it includes, to the present one.
func (it *mergedIter) crossed(deleted []byte) span {
	if it.step == +1 {
		return it.stored.ahead(deleted, it.Key())
	}
	return it.stored.behind(successor(deleted), it.Key())
}

// passDeleted passes deleted keys, and the stored versions that writes hide.
func (it *mergedIter) passDeleted() {
	for ; 0 <= it.i && it.i < it.len(); it.i += it.step {
		w := it.at(it.i)
		if key := it.stored.key(); key != nil {
			if string(key) == w.key {
				it.stepStored()
			} else if (string(key) < w.key) == (it.step == +1) {
				return
			}
		}
		if it.stored.err != nil {
			return
		}
		if w.present {
			it.stopAt(w)
			return
		}
	}
}

func (it *mergedIter) stopAt(w write) {
	it.atWrite, it.key, it.value = true, append(it.key[:0], w.key...), w.value
}

func (it *mergedIter) Valid() bool { return it.atWrite || it.stored.valid }

// Key returns nil unless the iterator is valid.
func (it *mergedIter) Key() []byte {
	if it.atWrite {
		return it.key
	}
	return it.stored.key()
}

func (it *mergedIter) Value() []byte {
	if it.atWrite {
		return it.value
	}
	return it.stored.values.Of(it.stored.it)
}

func (it *mergedIter) Error() error { return it.stored.error() }
func (it *mergedIter) Close() error { return it.stored.close() }
