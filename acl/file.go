package acl

import (
	"errors"
	"fmt"
	"strings"

	"millrace/command"
)

// maxLineBytes limits a line of an ACL file, as the cluster map limits the rules of a user.
const maxLineBytes = 64 << 10

// ParseFile returns the users of a Redis ACL file, whose lines end with LF. Each line describes one user
// completely, as ACL LIST prints it:
//
//	user ann on >secret ~orders:* +@stream
//
// Empty lines and lines that begin with # are skipped. As in Redis, quotes have no meaning. An error
// names the first bad line, and has no password. Commands are looked up in t.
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
			return nil, fmt.Errorf("line %d: the user %q is a duplicate of line %d", number, u.Name, first)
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
	if len(words) < 2 || !strings.EqualFold(words[0], "user") || hasBlank(words[1]) || words[1][0] == '>' {
		return nil, errors.New("it must begin with the word user and a name, as in: user ann on >PASSWORD ~orders:* +@stream")
	}
	rules, err := joinSelectors(words[2:])
	if err != nil {
		return nil, errors.New("a selector lacks its closing parenthesis")
	}
	u := New(words[1])
	for i, rule := range rules {
		why := u.apply(t, rule)
		if why == "" {
			continue
		}
		// Any other word may be a password, or the rest of one that has a space.
		if strings.Contains("+-~%&", rule[:1]) && (i == 0 || rules[i-1][0] != '>') {
			return nil, fmt.Errorf("rule %d after the name, %.80q: %s", i+1, rule, why)
		}
		return nil, fmt.Errorf("rule %d after the name: %s", i+1, why)
	}
	if _, err := u.Apply(t, nil); err != nil { // its text has the hashes of the passwords
		return nil, errors.New("the rules would not be understood when they are read again")
	}
	return u, nil
}
