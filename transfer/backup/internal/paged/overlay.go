package paged

import (
	"bytes"
	"errors"
	"slices"

	"millrace/internal/kv"
)

// An Overlay is a kv.Reader of a Cache with the changes in a local key space. That has the keys that were set, and for each
// range [lo, hi) in which keys were deleted, a record that hides those of the cache. The ranges are disjoint.
//
//	key: 0xF0, hi    value: lo
type Overlay struct {
	Cache *Cache
	Local kv.Reader
}

// hiddenPrefix is above the first byte of all slots.
const hiddenPrefix = 0xF0

func hiddenKey(hi []byte) []byte { return append([]byte{hiddenPrefix}, hi...) }

// hiddenFrom returns an iterator over the ranges that end at key or later.
func (o Overlay) hiddenFrom(key []byte) (kv.Iterator, error) {
	return o.Local.Iter(hiddenKey(key), []byte{hiddenPrefix + 1})
}

// Get implements kv.Reader.
func (o Overlay) Get(key []byte) ([]byte, bool, error) {
	if value, ok, err := o.Local.Get(key); ok || err != nil {
		return value, ok, err
	}
	hidden, err := o.hiddenFrom(Successor(key))
	if err != nil {
		return nil, false, err
	}
	isHidden := hidden.First() && bytes.Compare(hidden.Value(), key) <= 0
	if err := hidden.Close(); isHidden || err != nil {
		return nil, false, err
	}
	return o.Cache.get(key)
}

// Iter implements kv.Reader.
func (o Overlay) Iter(lo, hi []byte) (kv.Iterator, error) {
	first, end := kv.SlotBounds(0, kv.Slots-1)
	lo = bytes.Clone(maxKey(lo, first))
	hi = bytes.Clone(maxKey(lo, minKey(hi, end)))
	local, err := o.Local.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	hidden, err := o.hiddenFrom(lo)
	if err != nil {
		return nil, errors.Join(err, local.Close())
	}
	return &mergedIter{far: cacheIter{cache: o.Cache, lo: lo, hi: hi}, local: local, hidden: hidden, hides: hidden.First()}, nil
}

// Batch is a kv.Batch of an Overlay.
type Batch struct {
	Overlay
	local kv.Batch
}

// NewBatch returns a batch that keeps its writes in local.
func NewBatch(c *Cache, local kv.Batch) Batch { return Batch{Overlay{c, local}, local} }

// Set implements kv.Batch.
func (b Batch) Set(key, value []byte) error { return b.local.Set(key, value) }

// Delete implements kv.Batch.
func (b Batch) Delete(key []byte) error {
	if err := b.local.Delete(key); err != nil {
		return err
	}
	return b.hide(key, Successor(key))
}

// DeleteRange implements kv.Batch.
func (b Batch) DeleteRange(lo, hi []byte) error {
	if bytes.Compare(lo, hi) >= 0 {
		return nil
	}
	if err := b.local.DeleteRange(lo, hi); err != nil {
		return err
	}
	return b.hide(lo, hi)
}

// hide adds a hidden range, and merges it with those that it touches.
func (b Batch) hide(lo, hi []byte) error {
	it, err := b.hiddenFrom(lo)
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil && bytes.Compare(it.Value(), hi) <= 0; ok = it.Next() {
		lo, hi = bytes.Clone(minKey(lo, it.Value())), bytes.Clone(maxKey(hi, it.Key()[1:]))
		err = b.local.Delete(it.Key())
	}
	if err := errors.Join(err, it.Close()); err != nil {
		return err
	}
	return b.local.Set(hiddenKey(hi), lo)
}

// Mark implements kv.Batch.
func (b Batch) Mark() kv.Mark { return b.local.Mark() }

// Undo implements kv.Batch.
func (b Batch) Undo(m kv.Mark) error { return b.local.Undo(m) }

// mergedIter is the kv.Iterator of an Overlay. A local record replaces a far one with the same key.
type mergedIter struct {
	far           cacheIter
	local, hidden kv.Iterator
	hides         bool // hidden has any range

	backward   bool // the last move was
	key, value []byte
}

// hiddenRange returns the range that hides the record at which far stands.
func (m *mergedIter) hiddenRange() (lo, hi []byte, ok bool) {
	if !m.hides || m.far.key == nil || !m.hidden.SeekGE(append(hiddenKey(m.far.key), 0)) {
		return nil, nil, false
	}
	lo, hi = m.hidden.Value(), m.hidden.Key()[1:]
	return lo, hi, bytes.Compare(lo, m.far.key) <= 0
}

// choose moves far past its hidden records, and takes the nearer record of far and local.
func (m *mergedIter) choose(backward bool) bool {
	for lo, hi, hidden := m.hiddenRange(); hidden; lo, hi, hidden = m.hiddenRange() {
		if backward {
			m.far.seekLT(lo)
		} else {
			m.far.seekGE(hi)
		}
	}
	m.backward, m.key, m.value = backward, m.far.key, m.far.value
	if m.local.Valid() {
		order := bytes.Compare(m.local.Key(), m.far.key)
		if m.far.key == nil || order == 0 || (order > 0) == backward {
			m.key, m.value = m.local.Key(), m.local.Value()
		}
	}
	if m.Error() != nil {
		m.key = nil
	}
	return m.Valid()
}

func (m *mergedIter) SeekGE(key []byte) bool {
	m.far.seekGE(key)
	m.local.SeekGE(key)
	return m.choose(false)
}

func (m *mergedIter) SeekLT(key []byte) bool {
	m.far.seekLT(key)
	m.local.SeekLT(key)
	return m.choose(true)
}

func (m *mergedIter) First() bool { return m.SeekGE(m.far.lo) }
func (m *mergedIter) Last() bool  { return m.SeekLT(m.far.hi) }

// Next, like Prev, turns round at the end of the range, as Pebble's iterators do.
func (m *mergedIter) Next() bool {
	switch {
	case !m.Valid():
		return m.backward && m.First()
	case m.backward:
		return m.SeekGE(Successor(m.key))
	}
	atLocal := m.local.Valid() && bytes.Equal(m.local.Key(), m.key)
	if bytes.Equal(m.far.key, m.key) {
		m.far.next()
	}
	if atLocal {
		m.local.Next()
	}
	return m.choose(false)
}

func (m *mergedIter) Prev() bool {
	if !m.Valid() {
		return !m.backward && m.Last()
	}
	return m.SeekLT(slices.Clone(m.key))
}

func (m *mergedIter) Valid() bool   { return m.key != nil }
func (m *mergedIter) Key() []byte   { return m.key }
func (m *mergedIter) Value() []byte { return m.value }
func (m *mergedIter) Error() error  { return errors.Join(m.far.err, m.local.Error(), m.hidden.Error()) }
func (m *mergedIter) Close() error  { return errors.Join(m.far.err, m.local.Close(), m.hidden.Close()) }
