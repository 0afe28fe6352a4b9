package lua

func tableLibrary() value {
	return library{
		"concat":   nativeValue(tableConcat),
		"foreach":  nativeValue(tableForEach),
		"foreachi": nativeValue(tableForEachI),
		"getn":     nativeValue(tableGetN),
		"insert":   nativeValue(tableInsert),
		"maxn":     nativeValue(tableMaxN),
		"remove":   nativeValue(tableRemove),
		"sort":     nativeValue(tableSort),
	}.freeze()
}

func tableConcat(m *machine, a args) {
	separator := ""
	if !a.at(1).isNil() {
		separator = m.stringArg(a, 1)
	}
	t, out := m.tableArg(a, 0), buffer{m: m}
	first, last := m.optionalInt(a, 2, 1), m.optionalInt(a, 3, t.length(m))
	for i := first; i <= last; i++ {
		m.step(2)
		v := t.getInt(m, i)
		s, ok := m.toString(v)
		if !ok {
			m.failf("invalid value (%s) at index %d in table for 'concat'", v.typeName(), i)
		}
		if out.addString(s); i < last {
			out.addString(separator)
		}
	}
	m.push(out.value())
}

func tableForEach(m *machine, a args) {
	t, fn := m.tableArg(a, 0), m.functionArg(a, 1)
	for k, v := t.next(m, nilValue); !k.isNil(); k, v = t.next(m, k) {
		if result := m.apply(fn, k, v); !result.isNil() {
			m.push(result)
			return
		}
	}
}

func tableForEachI(m *machine, a args) {
	t, fn := m.tableArg(a, 0), m.functionArg(a, 1)
	for i := range t.length(m) {
		if result := m.apply(fn, intValue(i+1), t.getInt(m, i+1)); !result.isNil() {
			m.push(result)
			return
		}
	}
}

func tableGetN(m *machine, a args) { m.push(intValue(m.tableArg(a, 0).length(m))) }

func tableMaxN(m *machine, a args) {
	greatest := 0.0
	m.tableArg(a, 0).each(m, func(k, _ value) { greatest = max(greatest, k.num) })
	m.push(numberValue(greatest))
}

func tableInsert(m *machine, a args) {
	t := m.tableArg(a, 0)
	end := t.length(m) + 1
	switch len(a) {
	case 2:
		t.setInt(m, end, a[1])
	case 3:
		at := m.intArg(a, 1)
		if at >= 1 && at < end {
			t.setInt(m, end, t.array[end-2])
			m.scan((end - at) * valueBytes)
			copy(t.array[at:end], t.array[at-1:])
		}
		for i := end; at < 1 && i > at; i-- {
			m.step(2)
			t.setInt(m, i, t.getInt(m, i-1))
		}
		t.setInt(m, at, a[2])
	default:
		m.failf("wrong number of arguments to 'insert'")
	}
}

func tableRemove(m *machine, a args) {
	t := m.tableArg(a, 0)
	end := t.length(m)
	at := m.optionalInt(a, 1, end)
	if at < 1 || at > end {
		return
	}
	m.push(t.array[at-1])
	m.scan((end - at) * valueBytes)
	copy(t.array[at-1:], t.array[at:end])
	t.array[end-1] = nilValue
}

func tableSort(m *machine, a args) {
	s := sorter{m: m, t: m.tableArg(a, 0)}
	if !a.at(1).isNil() {
		s.order = m.functionArg(a, 1)
	}
	s.sort(1, s.t.length(m))
}

// A sorter is a quicksort that picks its pivots as Lua 5.1 does, so that equal elements end
// in the same order as in Redis. Go's sort would not do, because a release may change it.
type sorter struct {
	m     *machine
	t     *table
	order value // the script's function, or nil for <
}

func (s *sorter) at(i int) value { return s.t.getInt(s.m, i) }

func (s *sorter) less(a, b value) bool {
	s.m.step(2)
	if s.order.isNil() {
		return s.m.less(a, b, false)
	}
	return s.m.apply(s.order, a, b).truthy()
}

func (s *sorter) swap(i, j int) {
	a, b := s.at(i), s.at(j)
	s.t.setInt(s.m, i, b)
	s.t.setInt(s.m, j, a)
}

// sort sorts the elements from lo to hi. It recurses only into the smaller part.
func (s *sorter) sort(lo, hi int) {
	for lo < hi {
		if s.less(s.at(hi), s.at(lo)) {
			s.swap(lo, hi)
		}
		if hi-lo == 1 {
			return
		}
		mid := (lo + hi) / 2
		if s.less(s.at(mid), s.at(lo)) {
			s.swap(mid, lo)
		} else if s.less(s.at(hi), s.at(mid)) {
			s.swap(mid, hi)
		}
		if hi-lo == 2 {
			return
		}
		if p := s.partition(lo, mid, hi); p-lo < hi-p {
			s.sort(lo, p-1)
			lo = p + 1
		} else {
			s.sort(p+1, hi)
			hi = p - 1
		}
	}
}

// partition splits the elements around the one at mid, and returns its new place.
func (s *sorter) partition(lo, mid, hi int) int {
	pivot := s.at(mid)
	s.swap(mid, hi-1)
	i, j := lo, hi-1
	for {
		for i++; s.less(s.at(i), pivot); i++ {
			s.checkOrder(i <= hi)
		}
		for j--; s.less(pivot, s.at(j)); j-- {
			s.checkOrder(j >= lo)
		}
		if j < i {
			s.swap(hi-1, i)
			return i
		}
		s.swap(i, j)
	}
}

func (s *sorter) checkOrder(inRange bool) {
	if !inRange {
		s.m.failf("invalid order function for sorting")
	}
}
