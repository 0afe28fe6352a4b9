package statetest

import (
	"maps"
	"slices"
	"strings"

	"millrace/internal/kv"
	"millrace/state"
)

// MemKV is a key space in a sorted slice. Unlike a Pebble database it costs almost nothing to
// create, which suits fuzzing. It writes at once: it is the state and the batch in one.
type MemKV struct {
	Keys   []string
	Values map[string][]byte
	saved  *MemKV // at the last mark
}

// NewMemKV returns an empty key space.
func NewMemKV() *MemKV { return &MemKV{Values: make(map[string][]byte)} }

// Get implements kv.Reader.
func (m *MemKV) Get(key []byte) ([]byte, bool, error) {
	v, ok := m.Values[string(key)]
	return slices.Clone(v), ok, nil
}

// Set implements kv.Batch.
func (m *MemKV) Set(key, value []byte) error {
	if i, ok := slices.BinarySearch(m.Keys, string(key)); !ok {
		m.Keys = slices.Insert(m.Keys, i, string(key))
	}
	m.Values[string(key)] = append([]byte{}, value...)
	return nil
}

// Delete implements kv.Batch.
func (m *MemKV) Delete(key []byte) error {
	if i, ok := slices.BinarySearch(m.Keys, string(key)); ok {
		m.Keys = slices.Delete(m.Keys, i, i+1)
		delete(m.Values, string(key))
	}
	return nil
}

// DeleteRange implements kv.Batch.
func (m *MemKV) DeleteRange(lo, hi []byte) error {
	for _, k := range m.span(lo, hi) {
		if err := m.Delete([]byte(k)); err != nil {
			return err
		}
	}
	return nil
}

// span returns a copy of the keys in [lo, hi).
func (m *MemKV) span(lo, hi []byte) []string {
	i, _ := slices.BinarySearch(m.Keys, string(lo))
	j, _ := slices.BinarySearch(m.Keys, string(hi))
	return slices.Clone(m.Keys[i:max(i, j)])
}

// Iter returns an iterator over the current keys. As in Pebble, it does not show later
// writes.
func (m *MemKV) Iter(lo, hi []byte) (kv.Iterator, error) {
	it := &memIter{keys: m.span(lo, hi), at: -1}
	for _, k := range it.keys {
		it.values = append(it.values, m.Values[k])
	}
	return it, nil
}

type memIter struct {
	keys   []string
	values [][]byte
	at     int
}

func (it *memIter) to(i int) bool { it.at = i; return it.Valid() }

func (it *memIter) First() bool { return it.to(0) }
func (it *memIter) Last() bool  { return it.to(len(it.keys) - 1) }
func (it *memIter) Next() bool  { return it.to(it.at + 1) }
func (it *memIter) Prev() bool  { return it.to(it.at - 1) }

func (it *memIter) SeekGE(key []byte) bool {
	i, _ := slices.BinarySearch(it.keys, string(key))
	return it.to(i)
}

func (it *memIter) SeekLT(key []byte) bool {
	i, _ := slices.BinarySearch(it.keys, string(key))
	return it.to(i - 1)
}

func (it *memIter) Valid() bool   { return it.at >= 0 && it.at < len(it.keys) }
func (it *memIter) Key() []byte   { return []byte(it.keys[it.at]) }
func (it *memIter) Value() []byte { return it.values[it.at] }
func (it *memIter) Error() error  { return nil }
func (it *memIter) Close() error  { return nil }

// Print returns all records as text.
func (m *MemKV) Print() string {
	var b strings.Builder
	for _, k := range m.Keys {
		b.WriteString(state.PrintRecord([]byte(k), m.Values[k]) + "\n")
	}
	return b.String()
}

// Mark keeps a copy for Undo, which goes back to the last mark only.
func (m *MemKV) Mark() kv.Mark {
	m.saved = &MemKV{Keys: slices.Clone(m.Keys), Values: maps.Clone(m.Values)}
	return kv.Mark{}
}

// Undo goes back to the last mark.
func (m *MemKV) Undo(kv.Mark) error {
	m.Keys, m.Values = m.saved.Keys, m.saved.Values
	return nil
}
