package lua

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// A jsonToken is a kind of token, spelled as cjson's error messages name it. Any other text
// describes a malformed token.
type jsonToken string

const (
	jsonObjectStart jsonToken = "T_OBJ_BEGIN"
	jsonObjectEnd   jsonToken = "T_OBJ_END"
	jsonArrayStart  jsonToken = "T_ARR_BEGIN"
	jsonArrayEnd    jsonToken = "T_ARR_END"
	jsonString      jsonToken = "T_STRING"
	jsonNumber      jsonToken = "T_NUMBER"
	jsonBoolean     jsonToken = "T_BOOLEAN"
	jsonNullToken   jsonToken = "T_NULL"
	jsonColon       jsonToken = "T_COLON"
	jsonComma       jsonToken = "T_COMMA"
	jsonEnd         jsonToken = "T_END"
)

var jsonPunctuation = [256]jsonToken{
	'{': jsonObjectStart, '}': jsonObjectEnd, '[': jsonArrayStart, ']': jsonArrayEnd, ':': jsonColon, ',': jsonComma, 0: jsonEnd,
}

// A jsonDecoder reads what cjson reads. That is more than encoding/json does: bytes that are
// not UTF-8, control characters in strings, and every number of C.
type jsonDecoder struct {
	m   *machine
	src string
	pos int // after the current token

	token  jsonToken
	start  int   // of the token, or of the fault in it
	scalar value // of a string, number, boolean or null
}

func jsonDecode(m *machine, a args) {
	if len(a) != 1 {
		m.failArg(0, "expected 1 argument")
	}
	d := jsonDecoder{m: m, src: m.stringArg(a, 0)}
	if len(d.src) >= 2 && (d.src[0] == 0 || d.src[1] == 0) {
		m.failf("JSON parser does not support UTF-16 or UTF-32")
	}
	m.alloc(len(d.src)) // for reading it, and for the strings in it
	d.advance()
	v := d.decode(0)
	d.advance()
	d.expect(jsonEnd, "the end")
	m.push(v)
}

func (d *jsonDecoder) expect(want jsonToken, name string) {
	if d.token != want {
		d.m.failf("Expected %s but found %s at character %d", name, d.token, d.start+1)
	}
}

// decode reads the value that starts with the current token, up to its last token.
func (d *jsonDecoder) decode(depth int) value {
	switch d.token {
	case jsonString, jsonNumber, jsonBoolean, jsonNullToken:
		return d.scalar
	case jsonObjectStart:
		return d.object(depth + 1)
	}
	d.expect(jsonArrayStart, "value")
	return d.array(depth + 1)
}

// open starts an object or array, and moves to its first token.
func (d *jsonDecoder) open(depth int) *table {
	if depth > min(d.m.json.decodeDepth, maxDepth) {
		d.m.failf("Found too many nested data structures (%d) at character %d", depth, d.pos)
	}
	d.advance()
	return d.m.newTable(0, 0)
}

// more moves past the comma after a member, and reports false if it finds end instead.
func (d *jsonDecoder) more(end jsonToken, name string) bool {
	if d.advance(); d.token == end {
		return false
	}
	d.expect(jsonComma, name)
	d.advance()
	return true
}

func (d *jsonDecoder) object(depth int) value {
	t := d.open(depth)
	for more := d.token != jsonObjectEnd; more; more = d.more(jsonObjectEnd, "comma or object end") {
		d.expect(jsonString, "object key string")
		key := d.scalar
		d.advance()
		d.expect(jsonColon, "colon")
		d.advance()
		t.set(d.m, key, d.decode(depth))
	}
	return tableValue(t)
}

func (d *jsonDecoder) array(depth int) value {
	t := d.open(depth)
	if d.m.json.markArrays {
		t.meta = jsonArrayMetatable
	}
	for more := d.token != jsonArrayEnd; more; more = d.more(jsonArrayEnd, "comma or array end") {
		t.append(d.m, d.decode(depth))
	}
	return tableValue(t)
}

// advance reads the next token.
func (d *jsonDecoder) advance() {
	d.m.step(1)
	c := byteAt(d.src, d.pos)
	for c == ' ' || c == '\t' || c == '\n' || c == '\r' {
		d.pos++
		c = byteAt(d.src, d.pos)
	}
	d.start = d.pos
	switch rest := d.src[d.pos:]; {
	case jsonPunctuation[c] != "":
		d.token = jsonPunctuation[c]
		d.pos++
	case c == '"':
		d.token = d.quoted()
	case strings.HasPrefix(rest, "true"):
		d.token, d.scalar, d.pos = jsonBoolean, trueValue, d.pos+len("true")
	case strings.HasPrefix(rest, "false"):
		d.token, d.scalar, d.pos = jsonBoolean, falseValue, d.pos+len("false")
	case strings.HasPrefix(rest, "null"):
		d.token, d.scalar, d.pos = jsonNullToken, nullValue, d.pos+len("null")
	default:
		d.token = d.number(rest)
	}
}

func (d *jsonDecoder) number(rest string) jsonToken {
	if !d.m.json.decodeInvalid {
		if fault := strictNumberFault(rest); fault != "" {
			return fault
		}
	}
	text := rest[:numberLength(rest)]
	d.m.step(parseSteps(text))
	f, ok := parseNumber(text)
	switch {
	case ok && rest[0] != '.':
		d.scalar, d.pos = numberValue(f), d.pos+len(text)
		return jsonNumber
	case rest[0] == '-' || rest[0] == '+':
		return "invalid number"
	}
	return "invalid token"
}

// strictNumberFault refuses a plus, a leading zero, hexadecimal digits, NaN and infinity at the start of s.
func strictNumberFault(s string) jsonToken {
	if s[0] != '-' && !isDigit(s[0]) {
		return "invalid token"
	}
	s = strings.TrimPrefix(s, "-")
	if isLetter(byteAt(s, 0)) || hasHexPrefix(s) || byteAt(s, 0) == '0' && isDigit(byteAt(s, 1)) {
		return "invalid number"
	}
	return ""
}

// numberLength returns the length of the longest prefix of s that has the form of a number of C.
func numberLength(s string) int {
	sign := func(i int) int {
		if c := byteAt(s, i); c == '-' || c == '+' {
			return i + 1
		}
		return i
	}
	digits := func(i int, class byte) int {
		for inNamedClass(byteAt(s, i), class) {
			i++
		}
		return i
	}
	i, class, exponent := sign(0), byte('d'), byte('e')
	if isLetter(byteAt(s, i)) {
		for _, name := range []string{"infinity", "inf", "nan"} {
			if strings.EqualFold(s[i:min(i+len(name), len(s))], name) {
				return i + len(name)
			}
		}
		return 0
	}
	if hasHexPrefix(s[i:]) && inNamedClass(byteAt(strings.TrimPrefix(s[i+2:], "."), 0), 'x') {
		i, class, exponent = i+2, 'x', 'p'
	}
	if i = digits(i, class); byteAt(s, i) == '.' {
		i = digits(i+1, class)
	}
	if first := sign(i + 1); byteAt(s, i)|0x20 == exponent && isDigit(byteAt(s, first)) {
		return digits(first, 'd')
	}
	return i
}

// jsonUnescapes holds the byte that each escape of one letter stands for.
var jsonUnescapes = [256]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// quoted reads a string. Without escapes, it shares the memory of the source.
func (d *jsonDecoder) quoted() jsonToken {
	var text []byte
	d.pos++
	copied := d.pos
	for {
		switch byteAt(d.src, d.pos) {
		case 0:
			d.start = d.pos
			return "unexpected end of string"
		case '"':
			if d.pos++; text == nil {
				d.scalar = d.m.newString(d.src[copied : d.pos-1])
			} else {
				d.scalar = d.m.copyString(append(text, d.src[copied:d.pos-1]...))
			}
			return jsonString
		case '\\':
			r, n, fault := unescapeJSON(d.src[d.pos:])
			if fault != "" {
				d.start = d.pos
				return fault
			}
			d.m.step(1)
			text = utf8.AppendRune(append(text, d.src[copied:d.pos]...), r)
			d.pos += n
			copied = d.pos
		default:
			d.pos++
		}
	}
}

// unescapeJSON reads the escape at the start of s, and returns its length.
func unescapeJSON(s string) (r rune, n int, fault jsonToken) {
	const unitLength = len(`\u0000`)
	if c := byteAt(s, 1); c != 'u' {
		if jsonUnescapes[c] == 0 {
			return 0, 0, "invalid escape code"
		}
		return rune(jsonUnescapes[c]), 2, ""
	}
	unit := func(s string) rune {
		if len(s) >= unitLength && strings.HasPrefix(s, `\u`) {
			if code, err := strconv.ParseUint(s[2:unitLength], 16, 16); err == nil {
				return rune(code)
			}
		}
		return -1
	}
	switch r = unit(s); {
	case utf16.IsSurrogate(r):
		if r = utf16.DecodeRune(r, unit(s[unitLength:])); r != utf8.RuneError {
			return r, 2 * unitLength, ""
		}
	case r >= 0:
		return r, unitLength, ""
	}
	return 0, 0, "invalid unicode escape code"
}
