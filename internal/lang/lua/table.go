package lua

import (
	"math"
	"math/bits"
	"slices"
)

// maxUnindexed is the number of entries up to which a table is searched without an index.
const maxUnindexed = 8

// A table keeps the keys 1 to len(array) in array, and all others in entries, in the order
// of their insertion. That is also the order of next.
//
// A deleted key keeps its place with a nil value, so that a traversal can continue from it.
// The key len(array)+1 never has a value in entries: it would have moved to array.
type table struct {
	array    []value
	entries  []entry
	index    map[value]int32 // positions in entries; nil up to maxUnindexed of them
	meta     *table
	readOnly bool // also of every table that runs share
}

type entry struct{ key, val value }

// newTable returns a table with room for the given numbers of elements and other keys.
func (m *machine) newTable(elements, keys int) *table {
	m.alloc(tableBytes + elements*valueBytes + keys*entryBytes)
	return &table{array: make([]value, 0, elements), entries: make([]entry, 0, keys)}
}

// newRecord returns a table with one key.
func (m *machine) newRecord(key, val value) value {
	t := m.newTable(0, 1)
	t.entries = append(t.entries, entry{key, val})
	return tableValue(t)
}

// arrayIndex returns the position of key in an array of n elements, or -1.
func arrayIndex(key value, n int) int {
	// Only a number has a num other than 0.
	if key.num >= 1 && key.num <= float64(n) {
		if i := int(key.num); float64(i) == key.num {
			return i - 1
		}
	}
	return -1
}

// find returns the position of key in entries, or -1.
func (t *table) find(m *machine, key value) int {
	if len(t.entries) == 0 {
		return -1
	}
	s, isString := key.obj.(str)
	m.scan(len(s))
	if t.index != nil {
		m.step(3)
		if i, ok := t.index[key]; ok {
			return int(i)
		}
		return -1
	}
	for i := range t.entries {
		k := &t.entries[i].key
		if ks, ok := k.obj.(str); ok {
			if isString && ks == s {
				return i
			}
		} else if *k == key {
			return i
		}
	}
	return -1
}

// get is Lua's rawget.
func (t *table) get(m *machine, key value) value {
	if i := arrayIndex(key, len(t.array)); i >= 0 {
		return t.array[i]
	}
	if i := t.find(m, key); i >= 0 {
		return t.entries[i].val
	}
	return nilValue
}

func (t *table) getInt(m *machine, i int) value { return t.get(m, intValue(i)) }

// set is Lua's rawset.
func (t *table) set(m *machine, key, val value) {
	t.checkWritable(m)
	if i := arrayIndex(key, len(t.array)); i >= 0 {
		t.array[i] = val
		return
	}
	checkKey(m, key)
	if key.num == float64(len(t.array)+1) {
		if !val.isNil() {
			t.append(m, val)
		}
		return
	}
	if i := t.find(m, key); i >= 0 {
		t.entries[i].val = val
	} else if !val.isNil() {
		t.insert(m, key, val)
	}
}

func (t *table) setInt(m *machine, i int, val value) { t.set(m, intValue(i), val) }

func (t *table) checkWritable(m *machine) {
	if t.readOnly {
		m.throwf("Attempt to modify a readonly table")
	}
}

func checkKey(m *machine, key value) {
	if key.isNil() {
		m.throwf("table index is nil")
	}
	if math.IsNaN(key.num) {
		m.throwf("table index is NaN")
	}
}

// append adds val to array, and then the keys that follow it from entries.
func (t *table) append(m *machine, val value) {
	for {
		if len(t.array) == cap(t.array) {
			t.array = grown(m, t.array, valueBytes)
		}
		t.array = append(t.array, val)
		i := t.find(m, intValue(len(t.array)+1))
		if i < 0 || t.entries[i].val.isNil() {
			return
		}
		val, t.entries[i].val = t.entries[i].val, nilValue
	}
}

// setList sets the keys from 1 on to vals. A nil among them stays in array, so that
// #{1, nil, 3} is 3, as in Lua.
func (t *table) setList(m *machine, vals []value) {
	if len(vals) > cap(t.array) {
		m.alloc(len(vals) * valueBytes)
		t.array = append(make([]value, 0, len(vals)), t.array...)
	}
	for i, v := range vals {
		if i < len(t.array) {
			t.array[i] = v
		} else {
			t.append(m, v)
		}
	}
}

// grown returns a copy of s with twice the capacity. Costs follow the capacity, so it must
// not be left to append.
func grown[E any](m *machine, s []E, elemBytes int) []E {
	n := max(4, 2*cap(s))
	m.alloc(n * elemBytes)
	return append(make([]E, 0, n), s...)
}

// insert adds a key that entries does not have.
func (t *table) insert(m *machine, key, val value) {
	if len(t.entries) == cap(t.entries) {
		t.makeRoom(m)
	}
	t.entries = append(t.entries, entry{key, val})
	if len(t.entries) <= maxUnindexed {
		return
	}
	if t.index == nil {
		t.index = make(map[value]int32)
	}
	for i := len(t.index); i < len(t.entries); i++ {
		k := t.entries[i].key
		s, _ := k.asString()
		m.scan(len(s))
		m.alloc(indexBytes)
		t.index[k] = int32(i)
	}
}

// makeRoom drops the deleted keys if they are at least half of all, and otherwise grows entries.
func (t *table) makeRoom(m *machine) {
	m.step(len(t.entries))
	deleted := 0
	for _, e := range t.entries {
		if e.val.isNil() {
			deleted++
		}
	}
	if deleted == 0 || deleted < len(t.entries)/2 {
		t.entries = grown(m, t.entries, entryBytes)
		return
	}
	t.entries = slices.DeleteFunc(t.entries, func(e entry) bool { return e.val.isNil() })
	t.index = nil
}

// length is Lua's # for a table: an n such that t[n] is set, or n is 0, and t[n+1] is nil.
func (t *table) length(m *machine) int {
	set, unset := 0, len(t.array)
	if unset == 0 || !t.array[unset-1].isNil() {
		return unset
	}
	m.step(bits.Len(uint(unset)) / 4)
	for unset-set > 1 {
		if mid := (set + unset) / 2; t.array[mid-1].isNil() {
			unset = mid
		} else {
			set = mid
		}
	}
	return set
}

// next returns the pair after key, the first pair after nil, and a nil key after the last.
func (t *table) next(m *machine, key value) (k, v value) {
	from := 0 // counts through array and then entries
	if i := arrayIndex(key, len(t.array)); i >= 0 {
		from = i + 1
	} else if !key.isNil() {
		if i = t.find(m, key); i < 0 {
			m.throwf("invalid key to 'next'")
		}
		from = len(t.array) + i + 1
	}
	for i := from; i < len(t.array); i++ {
		m.pay(1)
		if !t.array[i].isNil() {
			return intValue(i + 1), t.array[i]
		}
	}
	for _, e := range t.entries[max(0, from-len(t.array)):] {
		m.pay(1)
		if !e.val.isNil() {
			return e.key, e.val
		}
	}
	return nilValue, nilValue
}

// each calls fn for the pairs in the order of next, and pays a step for each place. fn must
// not change t.
func (t *table) each(m *machine, fn func(k, v value)) {
	m.step(len(t.array) + len(t.entries))
	for i, v := range t.array {
		if !v.isNil() {
			fn(intValue(i+1), v)
		}
	}
	for _, e := range t.entries {
		if !e.val.isNil() {
			fn(e.key, e.val)
		}
	}
}
