package acl

import (
	"fmt"
	"strings"
)

// Permissions returns the selectors of u as one line, with a tab between them. It has no password. A script takes it
// into the log, so that all replicas judge its commands by the same version of the user.
func (u *User) Permissions() string {
	texts := make([]string, len(u.Selectors))
	for i, s := range u.Selectors {
		texts[i] = s.String()
	}
	return strings.Join(texts, "\t")
}

// ParsePermissions returns a user that may do what [User.Permissions] has described, and cannot log in. The names of
// commands are not looked up, so the result is the same in every release.
func ParsePermissions(text string) (*User, error) {
	u := new(User)
	for rules := range strings.SplitSeq(text, "\t") {
		s := new(Selector)
		for rule := range strings.FieldsSeq(rules) {
			switch {
			case len(rule) > 1 && (rule[0] == '+' || rule[0] == '-') && rule[1:] != "@all":
				s.rules = append(s.rules, rule)
			case rule[0] == '+' && rule != "+@all", rule[0] == '-' && rule != "-@all", s.apply(nil, rule) != "":
				return nil, fmt.Errorf("acl: %q is no rule of a selector", rule)
			}
		}
		u.Selectors = append(u.Selectors, s)
	}
	return u, nil
}
