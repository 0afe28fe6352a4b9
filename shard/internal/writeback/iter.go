package writeback

import (
	"slices"
	"strings"

	"millrace/kv"
)

// write is a key whose version hides the one in Pebble.
type write struct {
	key string
	version
}

// mergedIter walks the keys in Pebble and the unwritten ones together. After a move forward, stored and writes[i] are each at
// their first key that is not below the present one. After a move backward, each is at its last key that is not above it.
type mergedIter struct {
	stored kv.Iterator
	writes []write // in the order of their keys
	i      int     // in writes; -1 or len(writes) beyond their ends

	step    int    // +1 after a move forward, -1 after one backward; like Pebble, it begins behind the last key
	atWrite bool   // whether the present key is that of writes[i]
	key     []byte // of that write
}

func (it *mergedIter) First() bool {
	it.stored.First()
	return it.settle(0, +1)
}

func (it *mergedIter) Last() bool {
	it.stored.Last()
	return it.settle(len(it.writes)-1, -1)
}

func (it *mergedIter) SeekGE(key []byte) bool {
	i := it.search(key)
	it.stored.SeekGE(key)
	return it.settle(i, +1)
}

func (it *mergedIter) SeekLT(key []byte) bool {
	i := it.search(key)
	it.stored.SeekLT(key)
	return it.settle(i-1, -1)
}

// search returns the index of the first write that is not below key.
func (it *mergedIter) search(key []byte) int {
	i, _ := slices.BinarySearchFunc(it.writes, string(key), func(w write, key string) int { return strings.Compare(w.key, key) })
	return i
}

func (it *mergedIter) Next() bool {
	switch {
	case it.step == +1:
		return it.advance()
	case it.Valid():
		return it.SeekGE(append(slices.Clone(it.Key()), 0))
	}
	return it.Error() == nil && it.First()
}

func (it *mergedIter) Prev() bool {
	switch {
	case it.step == -1:
		return it.advance()
	case it.Valid():
		return it.SeekLT(slices.Clone(it.Key()))
	}
	return it.Error() == nil && it.Last()
}

// advance moves on in the same direction.
func (it *mergedIter) advance() bool {
	switch {
	case it.atWrite:
		it.i += it.step
	case it.stored.Valid():
		it.stepStored()
	}
	return it.settle(it.i, it.step)
}

func (it *mergedIter) stepStored() {
	if it.step == +1 {
		it.stored.Next()
	} else {
		it.stored.Prev()
	}
}

// settle finds the present key, from writes[i] and the key of stored on. It passes deleted keys, and the stored
// versions that writes hide.
func (it *mergedIter) settle(i, step int) bool {
	it.atWrite, it.step = false, step
	for it.i = i; 0 <= it.i && it.i < len(it.writes); it.i += step {
		w := &it.writes[it.i]
		if it.stored.Valid() {
			key := it.stored.Key()
			if string(key) == w.key {
				it.stepStored()
			} else if (string(key) < w.key) == (step == +1) {
				return true
			}
		}
		if it.stored.Error() != nil {
			return false
		}
		if w.present {
			it.atWrite, it.key = true, append(it.key[:0], w.key...)
			return true
		}
	}
	return it.stored.Valid()
}

func (it *mergedIter) Valid() bool { return it.atWrite || it.stored.Valid() }

func (it *mergedIter) Key() []byte {
	if it.atWrite {
		return it.key
	}
	return it.stored.Key()
}

func (it *mergedIter) Value() []byte {
	if it.atWrite {
		return it.writes[it.i].value
	}
	return it.stored.Value()
}

func (it *mergedIter) Error() error { return it.stored.Error() }
func (it *mergedIter) Close() error { return it.stored.Close() }
