package lua

import (
	"fmt"
	"math"
)

const (
	jsonName      = "cjson"
	jsonArrayMark = "__is_cjson_array" // the field of a metatable that makes a table an array
)

// jsonSettings are the settings of cjson. In Redis they outlive a script; here each run
// starts with the defaults.
type jsonSettings struct {
	encodeDepth, decodeDepth int // in effect at most maxDepth
	digits                   int

	// An array is sparse if its greatest index exceeds both sparseSafe and sparseRatio times
	// its elements. It is then an error, or with sparseAsObject an object.
	sparseAsObject          bool
	sparseRatio, sparseSafe int

	encodeInvalid bool // NaN and infinities are printed, not refused
	invalidAsNull bool // with encodeInvalid: they are printed as null
	decodeInvalid bool // numbers of C that JSON lacks are read
	markArrays    bool // decoded arrays get jsonArrayMetatable
	keepBuffer    bool // has no effect
}

var defaultJSONSettings = jsonSettings{
	encodeDepth: 1000, decodeDepth: 1000, digits: textDigits, sparseRatio: 2, sparseSafe: 10, decodeInvalid: true, keepBuffer: true,
}

// jsonLibrary follows deps/lua/src/lua_cjson.c in Redis.
func jsonLibrary() library {
	l := level3JSONLibrary()
	l["decode_invalid_numbers"] = jsonSetter(1, func(m *machine, a args) { m.boolSetting(a, 0, &m.json.decodeInvalid) })
	l["decode_array_with_array_mt"] = jsonSetter(1, func(m *machine, a args) { m.boolSetting(a, 0, &m.json.markArrays) })
	return l
}

func level3JSONLibrary() library {
	return library{
		"_NAME":    stringValue(jsonName),
		"_VERSION": stringValue("2.1.0"),
		"null":     nullValue,
		"encode":   nativeValue(jsonEncode),
		"decode":   nativeValue(jsonDecode),

		"encode_max_depth":        jsonSetter(1, func(m *machine, a args) { m.intSetting(a, 0, &m.json.encodeDepth, 1, math.MaxInt32) }),
		"decode_max_depth":        jsonSetter(1, func(m *machine, a args) { m.intSetting(a, 0, &m.json.decodeDepth, 1, math.MaxInt32) }),
		"encode_number_precision": jsonSetter(1, func(m *machine, a args) { m.intSetting(a, 0, &m.json.digits, 1, textDigits) }),
		"encode_invalid_numbers":  jsonSetter(1, jsonEncodeInvalidNumbers),
		"encode_keep_buffer":      jsonSetter(1, func(m *machine, a args) { m.boolSetting(a, 0, &m.json.keepBuffer) }),
		"encode_sparse_array": jsonSetter(3, func(m *machine, a args) {
			m.boolSetting(a, 0, &m.json.sparseAsObject)
			m.intSetting(a, 1, &m.json.sparseRatio, 0, math.MaxInt32)
			m.intSetting(a, 2, &m.json.sparseSafe, 0, math.MaxInt32)
		}),
	}
}

// jsonSetter returns the function of a setting that takes up to n arguments.
func jsonSetter(n int, set native) value {
	return nativeValue(func(m *machine, a args) {
		if len(a) > n && !m.level3 {
			m.failArg(n, "found too many arguments")
		}
		set(m, a)
	})
}

// jsonEncodeInvalidNumbers is a boolean setting with the third value "null".
func jsonEncodeInvalidNumbers(m *machine, a args) {
	s, null := &m.json, stringValue("null")
	if a.at(0) == null && !m.level3 || a.at(0).isNil() && s.invalidAsNull {
		s.encodeInvalid, s.invalidAsNull = true, true
		m.push(null)
		return
	}
	m.boolSetting(a, 0, &s.encodeInvalid)
	s.invalidAsNull = false
}

// intSetting changes a setting to argument i unless that is nil, and pushes the setting.
func (m *machine) intSetting(a args, i int, setting *int, least, greatest int) {
	n := m.optionalInt(a, i, *setting)
	if n < least || n > greatest {
		m.failArg(0, fmt.Sprintf("expected integer between %d and %d", least, greatest))
	}
	*setting = n
	m.push(intValue(n))
}

// boolSetting is intSetting for a boolean, which may also be spelled "on" or "off".
func (m *machine) boolSetting(a args, i int, setting *bool) {
	switch a.at(i) {
	case nilValue:
	case trueValue, stringValue("on"):
		*setting = true
	case falseValue, stringValue("off"):
		*setting = false
	default:
		m.failArg(i, "invalid option '"+m.stringArg(a, i)+"'")
	}
	m.push(boolValue(*setting))
}

func jsonEncode(m *machine, a args) {
	if len(a) != 1 {
		m.failArg(0, "expected 1 argument")
	}
	e := jsonEncoder{buffer{m: m}}
	e.encode(a[0], 0)
	m.push(e.value())
}

type jsonEncoder struct{ buffer }

func (e *jsonEncoder) refuse(v value, reason string) {
	e.m.failf("Cannot serialise %s: %s", v.typeName(), reason)
}

func (e *jsonEncoder) encode(v value, depth int) {
	e.m.step(2)
	switch o := v.obj.(type) {
	case nil, jsonNull:
		e.addString("null")
	case boolean:
		e.addString(e.m.display(v))
	case number:
		e.number(v)
	case str:
		e.quoted(string(o))
	case *table:
		if depth++; depth > min(e.m.json.encodeDepth, maxDepth) {
			e.m.failf("Cannot serialise, excessive nesting (%d)", depth)
		}
		if e.isMarkedArray(o) {
			e.array(o, o.length(e.m), depth)
		} else if n := e.arrayLength(o); n > 0 {
			e.array(o, n, depth)
		} else {
			e.object(o, depth)
		}
	default:
		e.refuse(v, "type not supported")
	}
}

func (e *jsonEncoder) isMarkedArray(t *table) bool {
	return !e.m.level3 && t.meta != nil && t.meta.get(e.m, stringValue(jsonArrayMark)).truthy()
}

func (e *jsonEncoder) number(v value) {
	invalid := math.IsNaN(v.num) || math.IsInf(v.num, 0)
	if invalid && !e.m.json.encodeInvalid {
		e.refuse(v, "must not be NaN or Inf")
	}
	if invalid && e.m.json.invalidAsNull {
		e.addString("null")
		return
	}
	e.m.step(4)
	var buf [numberTextBytes]byte
	e.addBytes(appendNumber(buf[:0], v.num, e.m.json.digits))
}

// jsonEscapes holds the escape for each byte that needs one.
var jsonEscapes = func() [256]string {
	escapes := [256]string{
		'"': `\"`, '\\': `\\`, '/': `\/`, '\b': `\b`, '\f': `\f`, '\n': `\n`, '\r': `\r`, '\t': `\t`, 0x7f: `\u007f`,
	}
	for c := range ' ' {
		if escapes[c] == "" {
			escapes[c] = fmt.Sprintf(`\u%04x`, c)
		}
	}
	return escapes
}()

func (e *jsonEncoder) quoted(s string) {
	e.addByte('"')
	copied := 0
	for i := range len(s) {
		if escape := jsonEscapes[s[i]]; escape != "" {
			e.addString(s[copied:i])
			e.addString(escape)
			copied = i + 1
		}
	}
	e.addString(s[copied:])
	e.addByte('"')
}

// arrayShape returns the greatest key of t and the number of its keys. greatest is 0 unless all
// keys are whole numbers from 1 on.
func (t *table) arrayShape(m *machine) (greatest, count int) {
	isArray := true
	t.each(m, func(k, _ value) {
		count++
		if i := arrayIndex(k, math.MaxInt32); i >= 0 {
			greatest = max(greatest, i+1)
		} else {
			isArray = false
		}
	})
	if !isArray {
		return 0, count
	}
	return greatest, count
}

// arrayLength returns the length of t as an array, or 0 if it is an object.
func (e *jsonEncoder) arrayLength(t *table) int {
	n, count := t.arrayShape(e.m)
	if s := &e.m.json; s.sparseRatio > 0 && n > count*s.sparseRatio && n > s.sparseSafe {
		if !s.sparseAsObject {
			e.refuse(tableValue(t), "excessively sparse array")
		}
		return 0
	}
	return n
}

func (e *jsonEncoder) array(t *table, n, depth int) {
	e.addByte('[')
	for i := 1; i <= n; i++ {
		if i > 1 {
			e.addByte(',')
		}
		e.encode(t.getInt(e.m, i), depth)
	}
	e.addByte(']')
}

func (e *jsonEncoder) object(t *table, depth int) {
	e.addByte('{')
	separator := ""
	t.each(e.m, func(k, v value) {
		e.addString(separator)
		separator = ","
		if s, ok := k.asString(); ok {
			e.quoted(s)
		} else if k.isNumber() {
			e.addByte('"')
			e.number(k)
			e.addByte('"')
		} else {
			e.refuse(k, "table key must be a number or string")
		}
		e.addByte(':')
		e.encode(v, depth)
	})
	e.addByte('}')
}
