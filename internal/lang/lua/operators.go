package lua

import (
	"math"
	"strings"

	"millrace/internal/lang/lua/portable"
)

// The keys of a metatable.
var (
	metaIndex     = stringValue("__index")
	metaNewIndex  = stringValue("__newindex")
	metaCall      = stringValue("__call")
	metaConcat    = stringValue("__concat")
	metaNegate    = stringValue("__unm")
	metaEqual     = stringValue("__eq")
	metaLess      = stringValue("__lt")
	metaLessEqual = stringValue("__le")
	metaToString  = stringValue("__tostring")
	metaMetatable = stringValue("__metatable")
)

// maxIndexChain bounds a chain of __index or __newindex tables, as MAXTAGLOOP does.
const maxIndexChain = 100

// An arithmetic is a binary operator on numbers.
type arithmetic struct {
	event value // the key of its metamethod
	steps int   // besides the step of its node
	apply func(a, b float64) float64
}

var arithmetics = map[string]*arithmetic{
	"+": {stringValue("__add"), 0, func(a, b float64) float64 { return a + b }},
	"-": {stringValue("__sub"), 0, func(a, b float64) float64 { return a - b }},
	"*": {stringValue("__mul"), 0, func(a, b float64) float64 { return a * b }},
	"/": {stringValue("__div"), 0, func(a, b float64) float64 { return a / b }},
	// The conversion keeps arm64 from fusing the product with the difference.
	"%": {stringValue("__mod"), 0, func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }},
	"^": {stringValue("__pow"), transcendentalSteps, portable.Pow},
}

func metatable(v value) *table {
	switch o := v.obj.(type) {
	case *table:
		return o.meta
	case str:
		return stringMetatable
	}
	return nil
}

// metamethod returns the handler of v for an event, or nil.
func (m *machine) metamethod(v, event value) value {
	if mt := metatable(v); mt != nil {
		m.step(1)
		return mt.get(m, event)
	}
	return nilValue
}

// eitherMetamethod returns the handler of a, or else that of b.
func (m *machine) eitherMetamethod(a, b, event value) value {
	if h := m.metamethod(a, event); !h.isNil() {
		return h
	}
	return m.metamethod(b, event)
}

// sharedMetamethod returns the handler that a and b both have, or nil.
func (m *machine) sharedMetamethod(a, b, event value) value {
	if h := m.metamethod(a, event); !h.isNil() && m.rawEqual(h, m.metamethod(b, event)) {
		return h
	}
	return nilValue
}

// index returns v[key]. o describes v, and may be nil.
func (m *machine) index(v, key value, o *operand) value {
	for range maxIndexChain {
		t := v.asTable()
		if t != nil {
			if found := t.get(m, key); !found.isNil() || t.meta == nil {
				return found
			}
		}
		h := m.metamethod(v, metaIndex)
		switch {
		case h.isNil() && t == nil:
			m.throwOperand("index", v, o)
		case h.isNil():
			return nilValue
		case h.asFunction() != nil:
			return m.apply(h, v, key)
		}
		v, o = h, nil
	}
	m.throwf("loop in gettable")
	return nilValue
}

// setIndex does v[key] = val. o describes v, and may be nil.
func (m *machine) setIndex(v, key, val value, o *operand) {
	for range maxIndexChain {
		t, h := v.asTable(), m.metamethod(v, metaNewIndex)
		switch {
		case t != nil && (h.isNil() || !t.get(m, key).isNil()):
			t.set(m, key, val)
			return
		case h.isNil():
			m.throwOperand("index", v, o)
		case t != nil:
			checkKey(m, key)
		}
		if h.asFunction() != nil {
			m.apply(h, v, key, val)
			return
		}
		v, o = h, nil
	}
	m.throwf("loop in settable")
}

// arithmetic applies op to values that are not both numbers. names describes them.
func (m *machine) arithmetic(op *arithmetic, a, b value, names *[2]operand) value {
	x, aIsNumber := m.toNumber(a)
	y, bIsNumber := m.toNumber(b)
	if aIsNumber && bIsNumber {
		return numberValue(op.apply(x, y))
	}
	h := m.eitherMetamethod(a, b, op.event)
	if h.isNil() {
		if aIsNumber {
			m.throwOperand("perform arithmetic on", b, &names[1])
		}
		m.throwOperand("perform arithmetic on", a, &names[0])
	}
	return m.apply(h, a, b)
}

func (m *machine) negate(v value, o *operand) value {
	if f, ok := m.toNumber(v); ok {
		return numberValue(-f)
	}
	h := m.metamethod(v, metaNegate)
	if h.isNil() {
		m.throwOperand("perform arithmetic on", v, o)
	}
	return m.apply(h, v, v)
}

// length returns #v. Lua 5.1 has no __len for tables.
func (m *machine) length(v value, o *operand) value {
	if s, ok := v.asString(); ok {
		return intValue(len(s))
	}
	t := v.asTable()
	if t == nil {
		m.throwOperand("get length of", v, o)
	}
	return intValue(t.length(m))
}

func (m *machine) rawEqual(a, b value) bool {
	if s, ok := a.asString(); ok {
		t, ok := b.asString()
		if !ok || len(s) != len(t) {
			return false
		}
		m.scan(len(s))
		return s == t
	}
	return a == b
}

func (m *machine) equal(a, b value) bool {
	if m.rawEqual(a, b) {
		return true
	}
	if a.asTable() == nil || b.asTable() == nil {
		return false
	}
	h := m.sharedMetamethod(a, b, metaEqual)
	return !h.isNil() && m.apply(h, a, b).truthy()
}

// less returns a < b, or a <= b with orEqual. Strings are ordered by their bytes.
func (m *machine) less(a, b value, orEqual bool) bool {
	if a.isNumber() && b.isNumber() {
		return a.num < b.num || orEqual && a.num == b.num
	}
	if a.typeName() != b.typeName() {
		m.throwf("attempt to compare %s with %s", a.typeName(), b.typeName())
	}
	if s, ok := a.asString(); ok {
		t, _ := b.asString()
		m.scan(min(len(s), len(t)))
		order := strings.Compare(s, t)
		return order < 0 || orEqual && order == 0
	}
	if orEqual {
		if h := m.sharedMetamethod(a, b, metaLessEqual); !h.isNil() {
			return m.apply(h, a, b).truthy()
		}
		a, b = b, a // a <= b is not (b < a)
	}
	h := m.sharedMetamethod(a, b, metaLess)
	if h.isNil() {
		m.throwf("attempt to compare two %s values", a.typeName())
	}
	return m.apply(h, a, b).truthy() != orEqual
}

func isText(v value) bool {
	_, ok := v.asString()
	return ok || v.isNumber()
}

// concat removes the list that starts at slot at, and joins it from the right. names
// describes its values.
func (m *machine) concat(at int, names []operand) value {
	for len(m.stack) > at+1 {
		last := len(m.stack) - 1
		first := last - 1
		a, b := m.stack[first], m.stack[last]
		var joined value
		if isText(a) && isText(b) {
			for first > at && isText(m.stack[first-1]) {
				first--
			}
			joined = m.join(m.stack[first:])
		} else if h := m.eitherMetamethod(a, b, metaConcat); !h.isNil() {
			joined = m.apply(h, a, b)
		} else if isText(a) {
			m.throwOperand("concatenate", b, &names[last-at])
		} else {
			m.throwOperand("concatenate", a, &names[first-at])
		}
		m.stack = append(m.stack[:first], joined)
	}
	return m.popFirst(at)
}

// join concatenates strings and numbers with one allocation.
func (m *machine) join(parts []value) value {
	size := 0
	for _, p := range parts {
		n := numberTextBytes
		if s, ok := p.asString(); ok {
			n = len(s)
		}
		m.alloc(n)
		size += n
	}
	var b strings.Builder
	b.Grow(size)
	for _, p := range parts {
		if s, ok := p.asString(); ok {
			b.WriteString(s)
		} else {
			var buf [numberTextBytes]byte
			b.Write(appendNumber(buf[:0], p.num, textDigits))
		}
	}
	return m.newString(b.String())
}
