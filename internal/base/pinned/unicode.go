package pinned

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"
)

// assigned holds the characters of the version of Unicode in Go 1.26.
var assigned = rangetable.Assigned("15.0.0")

func isKnown(r rune) bool { return r <= unicode.MaxLatin1 || unicode.Is(assigned, r) }

// IsLetter is unicode.IsLetter for Unicode 15.
func IsLetter(r rune) bool { return unicode.IsLetter(r) && isKnown(r) }

// ToLower is strings.ToLower for Unicode 15.
func ToLower(s string) string {
	return strings.Map(func(r rune) rune {
		if !isKnown(r) {
			return r
		}
		return unicode.ToLower(r)
	}, s)
}

// EqualFold is strings.EqualFold for Unicode 15.
func EqualFold(s, t string) bool {
	if !strings.EqualFold(s, t) {
		return false
	}
	for _, a := range s {
		b, size := utf8.DecodeRuneInString(t)
		t = t[size:]
		if a != b && (foldsLater(a) || foldsLater(b)) {
			return false
		}
	}
	return true
}

// foldsLater reports whether r has no other case in Unicode 15, but may have one in a later version.
func foldsLater(r rune) bool { return !isKnown(r) || r == '\u1fd3' || r == '\u1fe3' || r == '\ufb05' }

// Escape finishes a text that has quoted its values with %q. It escapes the characters that came after Unicode 15, as Go 1.26 does.
func Escape(quoted string) string {
	var b strings.Builder
	for _, r := range quoted {
		if isKnown(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return b.String()
}
