package acl

import (
	"slices"
	"strings"

	"millrace/internal/base/input"
)

var (
	// ruleStarts are beginnings by which a word is a rule, wherever it stands.
	ruleStarts = []string{"+@", "-@", "%r~", "%w~", "%rw~", limitRule, "errors:", "mode:", "db="}
	// ruleWords are the fixed words that are long enough to be recognized with a slip in them. Valkey has resetdbs.
	ruleWords = strings.Fields(`nopass resetpass allkeys resetkeys allchannels resetchannels allcommands nocommands
		clearselectors sanitize-payload skip-sanitize-payload resetdbs`)
)

// shownRule returns a bad rule as an error may show it, or "" if it may be a password. That holds for a password
// without its >, and for the rest of one that has a space. previous is the rule before it, or "".
func shownRule(rule, previous string) string {
	word := strings.ToLower(rule)
	certain := slices.ContainsFunc(ruleStarts, func(start string) bool { return strings.HasPrefix(word, start) }) ||
		slices.ContainsFunc(ruleWords, func(known string) bool { return input.Distance(word, known) <= len(known)/4 })
	afterPassword := strings.ContainsAny(previous, "><")
	switch {
	case certain, strings.Contains("+-~%&", rule[:1]) && !afterPassword:
		return withoutPassword(rule)
	case strings.Contains("<>#!", rule[:1]):
		return rule[:1] + "..."
	}
	return ""
}

// withoutPassword cuts a word where a password may follow without a space, as in ann>secret.
func withoutPassword(word string) string {
	if i := strings.IndexAny(word, "<>#!"); i >= 0 {
		return word[:i+1] + "..."
	}
	return word
}
