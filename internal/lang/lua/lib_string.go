package lua

import "strings"

func stringLibrary() value {
	return library{
		"byte":    nativeValue(stringByte),
		"char":    nativeValue(stringChar),
		"find":    nativeValue(stringFind),
		"format":  nativeValue(stringFormat),
		"gfind":   nativeValue(stringGMatch),
		"gmatch":  nativeValue(stringGMatch),
		"gsub":    nativeValue(stringGSub),
		"len":     nativeValue(stringLen),
		"lower":   caseMapping('A', 'a'),
		"match":   nativeValue(stringMatch),
		"rep":     nativeValue(stringRep),
		"reverse": nativeValue(stringReverse),
		"sub":     nativeValue(stringSub),
		"upper":   caseMapping('a', 'A'),
	}.freeze()
}

// position turns a position that counts from the end, if it is negative, into one from 1.
func position(i int, s string) int {
	if i < 0 {
		return max(0, i+len(s)+1)
	}
	return i
}

// substring returns the bytes of s from position first to position last.
func substring(s string, first, last int) string {
	first, last = max(position(first, s), 1), min(position(last, s), len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

func stringByte(m *machine, a args) {
	s := m.stringArg(a, 0)
	first := position(m.optionalInt(a, 1, 1), s)
	s = substring(s, first, m.optionalInt(a, 2, first))
	if len(s) > maxValues-len(a) {
		m.failf("stack overflow (string slice too long)")
	}
	m.step(len(s))
	for i := range len(s) {
		m.push(intValue(int(s[i])))
	}
}

func stringChar(m *machine, a args) {
	out := buffer{m: m}
	for i := range a {
		c := m.intArg(a, i)
		if c < 0 || c > 255 {
			m.failArg(i, "invalid value")
		}
		out.addByte(byte(c))
	}
	m.push(out.value())
}

func stringLen(m *machine, a args) { m.push(intValue(len(m.stringArg(a, 0)))) }

// caseMapping returns a function that replaces the 26 letters at from with those at to.
func caseMapping(from, to byte) value {
	return nativeValue(func(m *machine, a args) {
		s, out := m.stringArg(a, 0), buffer{m: m}
		out.reserve(len(s))
		for i := range len(s) {
			c := s[i]
			if c-from < 26 {
				c += to - from
			}
			out.b.WriteByte(c)
		}
		m.push(out.value())
	})
}

func stringRep(m *machine, a args) {
	s, n := m.stringArg(a, 0), max(m.intArg(a, 1), 0)
	m.alloc64(int64(len(s)) * int64(n))
	m.push(m.newString(strings.Repeat(s, n)))
}

func stringReverse(m *machine, a args) {
	s, out := m.stringArg(a, 0), buffer{m: m}
	out.reserve(len(s))
	for i := len(s) - 1; i >= 0; i-- {
		out.b.WriteByte(s[i])
	}
	m.push(out.value())
}

func stringSub(m *machine, a args) {
	m.push(m.newString(substring(m.stringArg(a, 0), m.intArg(a, 1), m.optionalInt(a, 2, -1))))
}

// searchArgs returns the subject, the pattern and the first offset of find and match.
func (m *machine) searchArgs(a args) (s, pattern string, from int) {
	s, pattern = m.stringArg(a, 0), m.stringArg(a, 1)
	return s, pattern, max(0, min(position(m.optionalInt(a, 2, 1), s)-1, len(s)))
}

func stringFind(m *machine, a args) {
	s, pattern, from := m.searchArgs(a)
	m.alloc(len(pattern)) // for reading it
	if a.at(3).truthy() || !strings.ContainsAny(pattern, "^$*+?.([%-") {
		if i := m.indexPlain(s, pattern, from); i >= 0 {
			m.stack = append(m.stack, intValue(i+1), intValue(i+len(pattern)))
		} else {
			m.push(nilValue)
		}
		return
	}
	p := newMatcher(m, s, pattern)
	start, end := p.search(from)
	if end < 0 {
		m.push(nilValue)
		return
	}
	m.stack = append(m.stack, intValue(start+1), intValue(end))
	if p.captured > 0 {
		p.pushCaptures(start, end)
	}
}

// indexPlain returns the first offset of needle in s that is not before from, or -1. It pays
// for each candidate, because strings.Index can take quadratic time.
func (m *machine) indexPlain(s, needle string, from int) int {
	if needle == "" {
		return from
	}
	for last := len(s) - len(needle); from <= last; from++ {
		i := strings.IndexByte(s[from:last+1], needle[0])
		if i < 0 {
			m.scan(last - from)
			break
		}
		m.step(1)
		m.scan(i + len(needle))
		if from += i; strings.HasPrefix(s[from:], needle) {
			return from
		}
	}
	return -1
}

func stringMatch(m *machine, a args) {
	s, pattern, from := m.searchArgs(a)
	p := newMatcher(m, s, pattern)
	if start, end := p.search(from); end >= 0 {
		p.pushCaptures(start, end)
	} else {
		m.push(nilValue)
	}
}

func stringGMatch(m *machine, a args) {
	s, pattern, from := m.stringArg(a, 0), m.stringArg(a, 1), 0
	m.alloc(2 * functionBytes)
	m.push(nativeValue(func(m *machine, _ args) {
		p := matcher{m: m, s: s, pattern: pattern} // ^ is no anchor here
		if start, end := p.search(from); end >= 0 {
			from = max(end, start+1)
			p.pushCaptures(start, end)
		}
	}))
}

func stringGSub(m *machine, a args) {
	s, pattern, replacement := m.stringArg(a, 0), m.stringArg(a, 1), a.at(2)
	limit := m.optionalInt(a, 3, len(s)+1)
	if !isText(replacement) && replacement.asTable() == nil && replacement.asFunction() == nil {
		m.failArg(2, "string/function/table expected")
	}
	p, out := newMatcher(m, s, pattern), buffer{m: m}
	count, copied := 0, 0
	for from := 0; count < limit; {
		start, end := p.search(from)
		if end < 0 {
			break
		}
		out.addString(s[copied:start])
		p.replace(&out, replacement, start, end)
		count, copied, from = count+1, end, max(end, start+1)
		if p.anchored {
			break
		}
	}
	out.addString(s[copied:])
	m.stack = append(m.stack, out.value(), intValue(count))
}

// replace adds the replacement for the match from start to end.
func (p *matcher) replace(out *buffer, replacement value, start, end int) {
	m := p.m
	if template, ok := m.toString(replacement); ok {
		p.expand(out, template, start, end)
		return
	}
	var v value
	if replacement.asTable() != nil {
		v = m.index(replacement, p.capture(0, start, end), nil)
	} else {
		at := len(m.stack)
		p.pushCaptures(start, end)
		m.call(replacement, at, nil)
		v = m.popFirst(at)
	}
	text, ok := m.toString(v)
	if !v.truthy() {
		text = p.s[start:end]
	} else if !ok {
		m.failf("invalid replacement value (a %s)", v.typeName())
	}
	out.addString(text)
}

// expand adds template, with the match in place of %0 and the captures in place of %1 to %9.
func (p *matcher) expand(out *buffer, template string, start, end int) {
	for {
		p.m.step(1)
		literal, rest, found := strings.Cut(template, "%")
		if out.addString(literal); !found {
			return
		}
		switch c := byteAt(rest, 0); {
		case c == '0':
			out.addString(p.s[start:end])
		case isDigit(c):
			text, _ := p.m.toString(p.capture(int(c-'1'), start, end))
			out.addString(text)
		default:
			out.addByte(c)
		}
		template = rest[min(1, len(rest)):]
	}
}
