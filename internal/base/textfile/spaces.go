package textfile

import (
	"fmt"
	"strings"
	"unicode"
)

// IsFalseSpace reports whether r looks like a space, or like nothing, but separates no words in the files
// of Redis. Text that is copied from a web page or a chat often has such characters.
func IsFalseSpace(r rune) bool {
	return r > unicode.MaxASCII && (unicode.IsSpace(r) || IsInvisible(r))
}

// IsInvisible reports whether r is a false space that has no width.
func IsInvisible(r rune) bool { return r == '\u200b' || r == '\u2060' || r == '\ufeff' }

// PlainSpaces returns text as it looks: false spaces become spaces, and invisible ones are removed.
func PlainSpaces(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case IsInvisible(r):
			return -1
		case IsFalseSpace(r):
			return ' '
		}
		return r
	}, text)
}

// FirstFalseSpace names the first false space in text, or returns "" if there is none.
func FirstFalseSpace(text string) string {
	for _, r := range text {
		switch {
		case r == '\u00a0' || r == '\u2007' || r == '\u202f':
			return fmt.Sprintf("a no-break space (%U)", r)
		case IsInvisible(r):
			return fmt.Sprintf("an invisible character (%U)", r)
		case IsFalseSpace(r):
			return fmt.Sprintf("an unusual space (%U)", r)
		}
	}
	return ""
}
