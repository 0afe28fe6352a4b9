package acl

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"millrace/command"
)

// isFalseSpace reports whether r looks like a space, or like nothing, but separates no words in an ACL file.
// Text that is copied from a web page or a chat often has such characters.
func isFalseSpace(r rune) bool {
	return r > unicode.MaxASCII && (unicode.IsSpace(r) || isInvisible(r))
}

func isInvisible(r rune) bool { return r == '\u200b' || r == '\u2060' || r == '\ufeff' }

// falseSpaceError names the first false space of a line, or returns nil if there is none. It does not quote
// the word, which may have a password.
func falseSpaceError(words []string) error {
	for i, word := range words {
		for _, r := range word {
			if isFalseSpace(r) {
				return fmt.Errorf("word %d has %s (%U): type the line again with plain spaces", i+1, nameOfSpace(r), r)
			}
		}
	}
	return nil
}

func nameOfSpace(r rune) string {
	switch {
	case r == '\u00a0' || r == '\u2007' || r == '\u202f':
		return "a no-break space"
	case isInvisible(r):
		return "an invisible character"
	}
	return "an unusual space"
}

// swallowsRule reports whether word is a password that ends with a false space, or has a rule behind one.
// Such a line is valid, but its user could not log in. Any other false space is taken as part of the password.
func swallowsRule(t command.Table, word string) bool {
	if !strings.HasPrefix(word, ">") {
		return false
	}
	isRule := func(part string) bool { return New("").apply(t, strings.TrimPrefix(part, "(")) == "" }
	endsWithSpace := strings.TrimRightFunc(word, isFalseSpace) != word
	return endsWithSpace || slices.ContainsFunc(strings.FieldsFunc(word, isFalseSpace)[1:], isRule)
}
