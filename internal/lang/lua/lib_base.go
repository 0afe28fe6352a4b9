package lua

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// typeNames holds the results of type, so that it allocates nothing.
var typeNames = map[string]value{}

func baseLibrary() library {
	for _, name := range []string{"nil", "boolean", "number", "string", "table", "function", "userdata"} {
		typeNames[name] = stringValue(name)
	}
	return library{
		"_VERSION":       stringValue("Lua 5.1"),
		"assert":         nativeValue(baseAssert),
		"collectgarbage": nativeValue(baseCollectGarbage),
		"error":          nativeValue(baseError),
		"getmetatable":   nativeValue(baseGetMetatable),
		"ipairs":         iteration(nativeValue(nextElement), intValue(0)),
		"next":           nativeValue(baseNext),
		"pairs":          iteration(nativeValue(baseNext), nilValue),
		"pcall":          nativeValue(basePCall),
		"rawequal":       nativeValue(baseRawEqual),
		"rawget":         nativeValue(baseRawGet),
		"rawset":         nativeValue(baseRawSet),
		"select":         nativeValue(baseSelect),
		"setmetatable":   nativeValue(baseSetMetatable),
		"tonumber":       nativeValue(baseToNumber),
		"tostring":       nativeValue(baseToString),
		"type":           nativeValue(baseType),
		"unpack":         nativeValue(baseUnpack),
		"xpcall":         nativeValue(baseXPCall),
	}
}

func baseAssert(m *machine, a args) {
	if m.anyArg(a, 0).truthy() {
		m.pushAll(a)
		return
	}
	if a.at(1).isNil() {
		m.failf("assertion failed!")
	}
	m.throwAt(1, m.stringArg(a, 1))
}

// baseCollectGarbage does nothing and returns 0, because memory in use differs between replicas.
func baseCollectGarbage(m *machine, _ args) { m.push(intValue(0)) }

func baseError(m *machine, a args) {
	if level := m.optionalInt(a, 1, 1); level > 0 && isText(a.at(0)) {
		m.throwAt(level, m.stringArg(a, 0))
	}
	m.throw(a.at(0))
}

func baseGetMetatable(m *machine, a args) {
	v := m.anyArg(a, 0)
	if mask := m.metamethod(v, metaMetatable); !mask.isNil() {
		m.push(mask)
	} else if mt := metatable(v); mt != nil {
		m.push(tableValue(mt))
	} else {
		m.push(nilValue)
	}
}

func baseSetMetatable(m *machine, a args) {
	t, mt := m.tableArg(a, 0), a.at(1).asTable()
	if len(a) < 2 || mt == nil && !a[1].isNil() {
		m.failArg(1, "nil or table expected")
	}
	if !m.metamethod(a[0], metaMetatable).isNil() {
		m.failf("cannot change a protected metatable")
	}
	t.checkWritable(m)
	t.meta = mt
	m.push(a[0])
}

// iteration returns a function like pairs, which starts a loop over a table.
func iteration(iterator, start value) value {
	return nativeValue(func(m *machine, a args) {
		m.stack = append(m.stack, iterator, tableValue(m.tableArg(a, 0)), start)
	})
}

func baseNext(m *machine, a args) {
	k, v := m.tableArg(a, 0).next(m, a.at(1))
	if m.push(k); !k.isNil() {
		m.push(v)
	}
}

// nextElement is the iterator of ipairs.
func nextElement(m *machine, a args) {
	i := m.intArg(a, 1) + 1
	if v := m.tableArg(a, 0).getInt(m, i); !v.isNil() {
		m.stack = append(m.stack, intValue(i), v)
	}
}

// basePCall returns the text of an error of redis.call instead of its table, as Redis 7 does.
func basePCall(m *machine, a args) {
	callee := m.anyArg(a, 0)
	m.push(trueValue)
	at := len(m.stack)
	m.pushAll(a[1:])
	caught := m.protectedCall(callee, at)
	if caught == nil {
		return
	}
	v := caught.v
	if v.asTable() != nil {
		if text := m.index(v, keyErr, nil); isText(text) {
			v = text
		}
	}
	m.stack = append(m.stack[:at-1], falseValue, v)
}

// baseXPCall runs the handler after the stack is unwound. Without the debug library, no
// script can tell.
func baseXPCall(m *machine, a args) {
	handler := m.anyArg(a, 1)
	m.push(trueValue)
	at := len(m.stack)
	caught := m.protectedCall(a[0], at)
	if caught == nil {
		return
	}
	m.stack = append(m.stack[:at-1], falseValue, caught.v)
	if m.protectedCall(handler, at) != nil {
		m.push(stringValue("error in error handling"))
	}
	m.resize(at, 1)
}

func baseRawEqual(m *machine, a args) {
	m.push(boolValue(m.rawEqual(m.anyArg(a, 0), m.anyArg(a, 1))))
}

func baseRawGet(m *machine, a args) { m.push(m.tableArg(a, 0).get(m, m.anyArg(a, 1))) }

func baseRawSet(m *machine, a args) {
	m.tableArg(a, 0).set(m, m.anyArg(a, 1), m.anyArg(a, 2))
	m.push(a[0])
}

func baseSelect(m *machine, a args) {
	if s, ok := a.at(0).asString(); ok && strings.HasPrefix(s, "#") {
		m.push(intValue(len(a) - 1))
		return
	}
	i := m.intArg(a, 0)
	if i < 0 {
		i += len(a)
	}
	if i < 1 {
		m.failArg(0, "index out of range")
	}
	m.pushAll(a[min(i, len(a)):])
}

func baseToNumber(m *machine, a args) {
	var f float64
	var ok bool
	if base := m.optionalInt(a, 1, 10); base == 10 {
		f, ok = m.toNumber(m.anyArg(a, 0))
	} else {
		s := m.stringArg(a, 0)
		if base < 2 || base > 36 {
			m.failArg(1, "base out of range")
		}
		m.step(len(s))
		f, ok = parseUnsigned(s, base)
	}
	if !ok {
		m.push(nilValue)
		return
	}
	m.push(numberValue(f))
}

// parseUnsigned reads s as C's strtoul does, with optional space around it.
func parseUnsigned(s string, base int) (float64, bool) {
	s, negative := strings.CutPrefix(strings.Trim(s, spaces), "-")
	if !negative {
		s = strings.TrimPrefix(s, "+")
	}
	if base == 16 && hasHexPrefix(s) {
		s = s[2:]
	}
	n, err := strconv.ParseUint(s, base, 64)
	if negative && err == nil {
		n = -n
	}
	return float64(n), err == nil || errors.Is(err, strconv.ErrRange)
}

func baseToString(m *machine, a args) {
	v := m.anyArg(a, 0)
	if h := m.metamethod(v, metaToString); !h.isNil() {
		m.push(m.apply(h, v))
		return
	}
	m.push(m.newString(m.display(v)))
}

// display returns the text of any value. A table or function shows a serial number in
// place of its address.
func (m *machine) display(v value) string {
	if s, ok := m.toString(v); ok {
		return s
	}
	switch o := v.obj.(type) {
	case nil:
		return "nil"
	case boolean:
		return strconv.FormatBool(bool(o))
	case jsonNull:
		return "userdata: (nil)"
	}
	m.alloc(indexBytes)
	if m.serials == nil {
		m.serials = make(map[object]int)
	}
	if m.serials[v.obj] == 0 {
		next := len(m.serials) + 1
		m.serials[v.obj] = next
	}
	return fmt.Sprintf("%s: 0x%08x", v.typeName(), m.serials[v.obj])
}

func baseType(m *machine, a args) { m.push(typeNames[m.anyArg(a, 0).typeName()]) }

func baseUnpack(m *machine, a args) {
	t := m.tableArg(a, 0)
	first, last := m.optionalInt(a, 1, 1), m.optionalInt(a, 2, t.length(m))
	if last-first+1 > maxValues-len(a) {
		m.failf("too many results to unpack")
	}
	for i := first; i <= last; i++ {
		m.step(1)
		m.push(t.getInt(m, i))
	}
}
