package acl

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"millrace/command"
)

// isFalseSpace reports whether r looks like a space, or like nothing, but separates no words in an ACL file.
// Text that is copied from a web page or a chat often has such characters.
func isFalseSpace(r rune) bool {
	return r > unicode.MaxASCII && (unicode.IsSpace(r) || isInvisible(r))
}

func isInvisible(r rune) bool { return r == '\u200b' || r == '\u2060' || r == '\ufeff' }

// hasHarmfulSpace reports whether a false space in word has broken its line, or would silently change its meaning.
func hasHarmfulSpace(t command.Table, word string, lineIsValid bool) bool {
	switch {
	case !strings.ContainsFunc(word, isFalseSpace):
		return false
	case strings.HasPrefix(word, ">"):
		return swallowsRule(t, word)
	case lineIsValid: // a selector takes any visible space as a separator
		return strings.ContainsFunc(word, isInvisible)
	}
	return true
}

// swallowsRule reports whether a password ends with a false space, or has a rule behind one, so that its user
// could not log in. Any other false space is taken as part of the password.
func swallowsRule(t command.Table, password string) bool {
	isRule := func(part string) bool { return New("").apply(t, strings.TrimPrefix(part, "(")) == "" }
	endsWithSpace := strings.TrimRightFunc(password, isFalseSpace) != password
	return endsWithSpace || slices.ContainsFunc(strings.FieldsFunc(password, isFalseSpace)[1:], isRule)
}

// describeFalseSpace names the first false space in word, which must have one. It does not quote the word,
// because that may have a password.
func describeFalseSpace(word string) string {
	r, _ := utf8.DecodeRuneInString(word[strings.IndexFunc(word, isFalseSpace):])
	name := "an unusual space"
	switch {
	case r == '\u00a0' || r == '\u2007' || r == '\u202f':
		name = "a no-break space"
	case isInvisible(r):
		name = "an invisible character"
	}
	return fmt.Sprintf("%s (%U)", name, r)
}
