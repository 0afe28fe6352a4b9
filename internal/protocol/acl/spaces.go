package acl

import (
	"slices"
	"strings"

	"millrace/internal/base/textfile"
	"millrace/internal/protocol/command"
)

// hasHarmfulSpace reports whether a false space in word has broken its line, or would silently change its meaning.
func hasHarmfulSpace(t command.Table, word string, lineIsValid bool) bool {
	switch {
	case !strings.ContainsFunc(word, textfile.IsFalseSpace):
		return false
	case strings.HasPrefix(word, ">"):
		return spoilsPassword(t, word[1:])
	case lineIsValid: // a selector takes any visible space as a separator
		return strings.ContainsFunc(word, textfile.IsInvisible)
	}
	return true
}

// spoilsPassword reports whether a password begins or ends with a false space, or has a rule behind one, so that
// its user could not log in. Any other false space is taken as part of the password.
func spoilsPassword(t command.Table, password string) bool {
	if strings.TrimFunc(password, textfile.IsFalseSpace) != password {
		return true
	}
	isRule := func(part string) bool { return New("").apply(t, strings.TrimPrefix(part, "(")) == "" }
	return slices.ContainsFunc(strings.FieldsFunc(password, textfile.IsFalseSpace)[1:], isRule)
}
