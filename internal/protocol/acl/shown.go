package acl

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"

	"millrace/internal/protocol/command"
)

var (
	// ruleStarts are beginnings by which a word is a rule, unless it follows a password.
	ruleStarts = []string{limitRule, "errors:", "mode:", "db="}
	// ruleWords are the fixed words that are long enough to be recognized with a slip in them. Valkey has resetdbs.
	ruleWords = strings.Fields(`nopass resetpass allkeys resetkeys allchannels resetchannels allcommands nocommands
		clearselectors sanitize-payload skip-sanitize-payload resetdbs errors:close errors:reply mode:standalone mode:cluster`)
)

// shownRule returns a bad rule as an error may show it, or "" if it may be a password. That holds for a password
// without its >, and for the rest of one that has a space. So the word after a password is shown only if it is a known
// rule with a slip: +xad is, and mode:rest is not. previous is the rule before it, or "".
func shownRule(t command.Table, rule, previous string) string {
	word := strings.ToLower(rule)
	beginsAsRule := strings.Contains("+-~%&", rule[:1]) ||
		slices.ContainsFunc(ruleStarts, func(start string) bool { return strings.HasPrefix(word, start) })
	afterPassword := strings.ContainsAny(previous, "><")
	switch {
	case beginsAsRule && !afterPassword, resemblesRule(t, word):
		return withoutPassword(rule)
	case afterPassword && strings.HasPrefix(word, limitRule):
		return limitRule + "..."
	case strings.Contains("<>#!", rule[:1]):
		return rule[:1] + "..."
	}
	return ""
}

// resemblesRule reports whether a word in lower case is a fixed rule, or one about a command or a category, but for a slip.
func resemblesRule(t command.Table, word string) bool {
	known := ruleWords
	if category, ok := strings.CutPrefix(word[1:], "@"); ok && isSign(word[0]) {
		word, known = category, append([]string{"all"}, Categories...)
	} else if isSign(word[0]) {
		word, known = word[1:], nil
		for name, c := range t {
			known = append(known, name)
			for _, sub := range c.Subcommands {
				known = append(known, sub.Name)
			}
		}
	}
	return slices.ContainsFunc(known, func(name string) bool { return isSlip(word, name) })
}

func isSign(c byte) bool { return c == '+' || c == '-' }

// isSlip reports whether word is name with two neighbours swapped, or with one wrong letter, or two if the name is long.
func isSlip(word, name string) bool {
	for i := 1; i < len(name); i++ {
		if word == name[:i-1]+name[i:i+1]+name[i-1:i]+name[i+1:] {
			return true
		}
	}
	slips := min(max(len(name)/4, 1), 2)
	return len(word) <= len(name)+slips && levenshtein.ComputeDistance(word, name) <= slips
}

// withoutPassword cuts a word where a password may follow without a space, as in ann>secret.
func withoutPassword(word string) string {
	if i := strings.IndexAny(word, "<>#!"); i >= 0 {
		return word[:i+1] + "..."
	}
	return word
}
