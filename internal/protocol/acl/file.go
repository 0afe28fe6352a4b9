package acl

import (
	"errors"
	"fmt"
	"strings"

	"millrace/internal/base/textfile"
	"millrace/internal/protocol/command"
)

// maxLineBytes limits a line of an ACL file, as the cluster map limits the rules of a user.
const maxLineBytes = 64 << 10

// ParseFile returns the users of a Redis ACL file, whose lines end with LF. Each line describes one user
// completely, as ACL LIST prints it:
//
//	user ann on >secret ~orders:* +@stream
//
// Empty lines and lines that begin with # are skipped. As in Redis, quotes have no meaning. An error
// names the first bad line, its user and the rule, but no word that may be a password. Commands are looked up in t.
func ParseFile(t command.Table, text string) ([]*User, error) {
	var users []*User
	lines := map[string]int{} // by the name of the user
	number := 0
	for line := range strings.Lines(text) {
		number++
		if line = strings.Trim(line, " \t\n"); line == "" || line[0] == '#' {
			continue
		}
		u, err := parseLine(t, line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		if first, twice := lines[u.Name]; twice {
			return nil, fmt.Errorf("line %d: the user %q is a duplicate of line %d", number, withoutPassword(u.Name), first)
		}
		users, lines[u.Name] = append(users, u), number
	}
	return users, nil
}

func parseLine(t command.Table, line string) (*User, error) {
	if len(line) > maxLineBytes {
		return nil, fmt.Errorf("it has more than %d bytes", maxLineBytes)
	}
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
	u, err := parseWords(t, words)
	for i, word := range words {
		if hasHarmfulSpace(t, word, err == nil) {
			return nil, fmt.Errorf("word %d has %s: type the line again with plain spaces", i+1, textfile.FirstFalseSpace(word))
		}
	}
	return u, err
}

func parseWords(t command.Table, words []string) (*User, error) {
	if len(words) < 2 || !strings.EqualFold(words[0], "user") || hasBlank(words[1]) || words[1][0] == '>' {
		return nil, errors.New("it must begin with the word user and a name, as in: user ann on >PASSWORD ~orders:* +@stream")
	}
	u := New(words[1])
	if err := u.applyLine(t, words[2:]); err != nil {
		return nil, fmt.Errorf("user %.80q: %w", withoutPassword(u.Name), err)
	}
	return u, nil
}

// applyLine changes u by the words of a line that follow the name.
func (u *User) applyLine(t command.Table, words []string) error {
	rules, err := joinSelectors(words)
	if err != nil {
		return errors.New("a selector lacks its closing parenthesis")
	}
	previous := ""
	for i, rule := range rules {
		if why := u.apply(t, rule); why != "" {
			return fmt.Errorf("rule %d after the name%s: %s", i+1, describeRule(t, rule, previous), why)
		}
		previous = rule
	}
	if _, err := u.Apply(t, nil); err != nil { // its text has the hashes of the passwords
		return errors.New("the rules would not be understood when they are read again")
	}
	return nil
}

// describeRule returns the part of an error that shows a bad rule. Of a selector, it shows the bad word.
func describeRule(t command.Table, rule, previous string) string {
	if inner, isSelector := strings.CutPrefix(rule, "("); isSelector {
		var s Selector
		for word := range strings.FieldsSeq(strings.TrimSuffix(inner, ")")) {
			if s.apply(t, word) != "" {
				rule = word
				break
			}
			previous = word
		}
	}
	if shown := shownRule(t, rule, previous); shown != "" {
		return fmt.Sprintf(", %.80q", shown)
	}
	return " (not shown, because it may be a password)"
}
