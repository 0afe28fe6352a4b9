package lua

import "strings"

// maxCaptures bounds the captures of a pattern, as LUA_MAXCAPTURES does.
const maxCaptures = 32

// The ends of captures that have no text.
const (
	openCapture     = -1 // its ) is still to come
	positionCapture = -2 // it is ()
)

// A matcher matches a Lua pattern by backtracking. It pays a step for each item that it
// tries, and a tick for each byte of the pattern that it compares with a byte of s.
type matcher struct {
	m          *machine
	s, pattern string
	anchored   bool // the pattern had a leading ^
	depth      int
	captured   int
	captures   [maxCaptures]struct{ start, end int }
}

func newMatcher(m *machine, s, pattern string) matcher {
	pattern, anchored := strings.CutPrefix(pattern, "^")
	return matcher{m: m, s: s, pattern: pattern, anchored: anchored}
}

// byteAt returns s[i], or 0 outside s, as in a C string.
func byteAt(s string, i int) byte {
	if i < 0 || i >= len(s) {
		return 0
	}
	return s[i]
}

func isDigit(c byte) bool  { return c-'0' < 10 }
func isLetter(c byte) bool { return c|0x20-'a' < 26 }
func isSpace(c byte) bool  { return c == ' ' || c-'\t' < 5 }

// search returns the offsets of the first match that is not before from. end is -1 if there is none.
func (p *matcher) search(from int) (start, end int) {
	for start = from; start <= len(p.s); start++ {
		p.captured = 0
		if end = p.match(start, 0); end >= 0 || p.anchored {
			return start, end
		}
	}
	return 0, -1
}

// match matches the pattern from offset at on against s from offset i on. It returns the end of
// the match, or -1.
func (p *matcher) match(i, at int) int {
	if p.depth++; p.depth > maxDepth {
		p.m.failf("pattern too complex")
	}
	end := p.matchItems(i, at)
	p.depth--
	return end
}

func (p *matcher) matchItems(i, at int) int {
	for i >= 0 {
		p.m.step(1)
		if at == len(p.pattern) {
			return i
		}
		switch c, next := p.pattern[at], byteAt(p.pattern, at+1); {
		case c == '(' && next == ')':
			return p.openCapture(i, at+2, positionCapture)
		case c == '(':
			return p.openCapture(i, at+1, openCapture)
		case c == ')':
			return p.closeCapture(i, at+1)
		case c == '$' && at+1 == len(p.pattern):
			if i < len(p.s) {
				return -1
			}
			return i
		case c == '%' && next == 'b':
			i, at = p.balanced(i, at+2), at+4
		case c == '%' && next == 'f':
			i, at = p.frontier(i, at+2)
		case c == '%' && isDigit(next):
			i, at = p.backReference(i, int(next)-'1'), at+2
		default:
			class := p.class(at)
			at += len(class)
			switch byteAt(p.pattern, at) {
			case '*':
				return p.longest(i, class, at+1)
			case '+':
				if !p.matchesAt(i, class) {
					return -1
				}
				return p.longest(i+1, class, at+1)
			case '-':
				return p.shortest(i, class, at+1)
			case '?':
				if at++; p.matchesAt(i, class) {
					if end := p.match(i+1, at); end >= 0 {
						return end
					}
				}
			default:
				if !p.matchesAt(i, class) {
					return -1
				}
				i++
			}
		}
	}
	return -1
}

// class returns the item at offset at that matches one byte: x, ., %a or [set].
func (p *matcher) class(at int) string {
	rest := p.pattern[at:]
	switch rest[0] {
	case '%':
		if len(rest) == 1 {
			p.m.failf("malformed pattern (ends with '%%')")
		}
		return rest[:2]
	case '[':
		n := 1
		if byteAt(rest, n) == '^' {
			n++
		}
		for n < len(rest) { // the first member may be ]
			p.m.pay(1)
			if rest[n] == '%' {
				n++
			}
			if n++; byteAt(rest, n) == ']' {
				return rest[:n+1]
			}
		}
		p.m.failf("malformed pattern (missing ']')")
	}
	return rest[:1]
}

// matchesAt reports whether s has a byte of class at offset i.
func (p *matcher) matchesAt(i int, class string) bool {
	return i < len(p.s) && p.matches(p.s[i], class)
}

func (p *matcher) matches(c byte, class string) bool {
	p.m.pay(int64(len(class)))
	switch class[0] {
	case '.':
		return true
	case '%':
		return inNamedClass(c, class[1])
	case '[':
		members, negated := strings.CutPrefix(class[1:len(class)-1], "^")
		return inSet(c, members) != negated
	}
	return c == class[0]
}

func inSet(c byte, members string) bool {
	for i := 0; i < len(members); i++ {
		switch first := members[i]; {
		case first == '%':
			if i++; inNamedClass(c, byteAt(members, i)) {
				return true
			}
		case i+2 < len(members) && members[i+1] == '-':
			if i += 2; first <= c && c <= members[i] {
				return true
			}
		case first == c:
			return true
		}
	}
	return false
}

// inNamedClass reports whether c matches % and name, in the C locale.
func inNamedClass(c, name byte) bool {
	var in bool
	switch name | 0x20 {
	case 'a':
		in = isLetter(c)
	case 'c':
		in = c < ' ' || c == 0x7f
	case 'd':
		in = isDigit(c)
	case 'l':
		in = c-'a' < 26
	case 'p':
		in = c > ' ' && c < 0x7f && !isLetter(c) && !isDigit(c)
	case 's':
		in = isSpace(c)
	case 'u':
		in = c-'A' < 26
	case 'w':
		in = isLetter(c) || isDigit(c)
	case 'x':
		in = isDigit(c) || c|0x20-'a' < 6
	case 'z':
		in = c == 0
	default:
		return c == name
	}
	return in == (name >= 'a') // a capital letter names the complement
}

// longest matches as many bytes of class as the pattern from offset at on allows.
func (p *matcher) longest(i int, class string, at int) int {
	last := i
	for p.matchesAt(last, class) {
		last++
	}
	for ; last >= i; last-- {
		if end := p.match(last, at); end >= 0 {
			return end
		}
	}
	return -1
}

// shortest matches as few bytes of class as the pattern from offset at on needs.
func (p *matcher) shortest(i int, class string, at int) int {
	for ; ; i++ {
		if end := p.match(i, at); end >= 0 || !p.matchesAt(i, class) {
			return end
		}
	}
}

// balanced matches %bxy, whose x is at offset at.
func (p *matcher) balanced(i, at int) int {
	if at+2 > len(p.pattern) {
		p.m.failf("unbalanced pattern")
	}
	opening, closing := p.pattern[at], p.pattern[at+1]
	if i == len(p.s) || p.s[i] != opening {
		return -1
	}
	for open := 1; i+1 < len(p.s); {
		p.m.pay(1)
		switch i++; p.s[i] {
		case closing:
			if open--; open == 0 {
				return i + 1
			}
		case opening:
			open++
		}
	}
	return -1
}

// frontier matches %f[set], whose set is at offset at. It returns i or -1, and the offset after the set.
func (p *matcher) frontier(i, at int) (end, after int) {
	if byteAt(p.pattern, at) != '[' {
		p.m.failf("missing '[' after '%%f' in pattern")
	}
	set := p.class(at)
	if p.matches(byteAt(p.s, i-1), set) || !p.matches(byteAt(p.s, i), set) {
		i = -1
	}
	return i, at + len(set)
}

// backReference matches the text of capture n again.
func (p *matcher) backReference(i, n int) int {
	if n < 0 || n >= p.captured || p.captures[n].end == openCapture {
		p.m.failf("invalid capture index")
	}
	c := p.captures[n]
	if c.end == positionCapture {
		return -1
	}
	p.m.scan(c.end - c.start)
	if !strings.HasPrefix(p.s[i:], p.s[c.start:c.end]) {
		return -1
	}
	return i + c.end - c.start
}

func (p *matcher) openCapture(i, at, kind int) int {
	if p.captured == maxCaptures {
		p.m.failf("too many captures")
	}
	p.captures[p.captured].start, p.captures[p.captured].end = i, kind
	p.captured++
	end := p.match(i, at)
	if end < 0 {
		p.captured--
	}
	return end
}

func (p *matcher) closeCapture(i, at int) int {
	n := p.captured - 1
	for n >= 0 && p.captures[n].end != openCapture {
		n--
	}
	if n < 0 {
		p.m.failf("invalid pattern capture")
	}
	p.captures[n].end = i
	end := p.match(i, at)
	if end < 0 {
		p.captures[n].end = openCapture
	}
	return end
}

// capture returns capture n of the match from start to end. In a pattern without captures,
// the first is the whole match.
func (p *matcher) capture(n, start, end int) value {
	if n < p.captured {
		start, end = p.captures[n].start, p.captures[n].end
	} else if n > 0 {
		p.m.failf("invalid capture index")
	}
	switch end {
	case openCapture:
		p.m.failf("unfinished capture")
	case positionCapture:
		return intValue(start + 1)
	}
	return p.m.newString(p.s[start:end])
}

func (p *matcher) pushCaptures(start, end int) {
	for n := range max(p.captured, 1) {
		p.m.push(p.capture(n, start, end))
	}
}
