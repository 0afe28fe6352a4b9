package acl

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"millrace/internal/protocol/command"
)

// Rules are the rules of a user as the cluster keeps them.
type Rules struct {
	Text string // see [User.Rules]
	// Made rises with each user that is made. A user that was deleted and one that was made later
	// with the same name differ in it.
	Made uint64
}

// Users is a set of users. It always has the default user, and it never changes.
type Users struct{ byName map[string]*User }

// Parse makes users from their rules, by name. Without rules for the user "default", that
// user is def. A rule about a command that t does not know has no effect: a newer server
// may have written it. A user whose rules are damaged cannot log in; the error names such users,
// and the others are as usual.
func Parse(t command.Table, rules map[string]Rules, def *User) (*Users, error) {
	u := &Users{byName: make(map[string]*User, len(rules)+1)}
	u.byName[Default] = def
	var damaged []error
	for name, r := range rules {
		user, err := parseUser(t, name, r.Text)
		if err != nil {
			damaged = append(damaged, fmt.Errorf("acl: the rules of user %q: %w", name, err))
			user = New(name)
		}
		if name != Default { // it cannot be deleted, so it is always the same
			user.Made = r.Made
		}
		u.byName[name] = user
	}
	return u, errors.Join(damaged...)
}

// parseUser makes a user from the rules that [User.Rules] has returned.
func parseUser(t command.Table, name, rules string) (*User, error) {
	u := New(name)
	words, err := joinSelectors(strings.Fields(rules))
	if err != nil {
		return nil, err
	}
	for _, word := range words {
		if why := u.apply(t, word); why != "" && why != whyUnknown {
			return nil, &RuleError{word, why}
		}
	}
	return u, nil
}

// Get returns the user with a name, or nil.
func (u *Users) Get(name string) *User { return u.byName[name] }

// Names returns the names of all users in order.
func (u *Users) Names() []string { return slices.Sorted(maps.Keys(u.byName)) }
