package placement

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits of the users of a cluster.
const (
	// MaxUsers limits their number.
	MaxUsers = 1000
	// maxUserBytes limits the name and the rules of one user.
	maxUserBytes = 64 << 10
	// maxUsersBytes limits those of all, because each change of the map writes all of it.
	maxUsersBytes = 512 << 10
)

// User is a user of the cluster's clients. Package acl reads the rules; the map only keeps
// them.
type User struct {
	Name, Rules string
	// Made is the version of the map in which the user was made. It tells apart two users that had
	// the same name one after the other.
	Made uint64
}

// checkUsers returns the first rule that the users of m break, or nil.
func (m *Map) checkUsers() error {
	if len(m.Users) > MaxUsers {
		return fmt.Errorf("%d users; a cluster has at most %d", len(m.Users), MaxUsers)
	}
	if m.UsersVersion > m.Version {
		return errors.New("the version of the users is above the map's")
	}
	total := 0
	for i, u := range m.Users {
		size := len(u.Name) + len(u.Rules)
		total += size
		switch {
		case size > maxUserBytes:
			return fmt.Errorf("user %.40q has more than %d bytes of rules", u.Name, maxUserBytes)
		case u.Rules == "":
			return fmt.Errorf("user %.40q has no rules", u.Name)
		case u.Made == 0 || u.Made > m.UsersVersion:
			return fmt.Errorf("user %.40q was made in version %d, but the users are of version %d", u.Name, u.Made, m.UsersVersion)
		case i > 0 && m.Users[i-1].Name >= u.Name:
			return fmt.Errorf("user %.40q is out of order", u.Name)
		}
	}
	if total > maxUsersBytes {
		return fmt.Errorf("the users have %d bytes of rules; %d are allowed", total, maxUsersBytes)
	}
	return nil
}

// usersSet replaces the rules of some users. Empty rules delete a user. The sender names the
// version of the users that the rules are based on.
func usersSet(m *Map, args []string) (*Map, error) {
	named, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil {
		return refuse("%.40q is not a version", args[0])
	}
	if len(args)%2 != 1 {
		return refuse("the last user has no rules")
	}
	if named != m.UsersVersion {
		return stale("the list of users", m.UsersVersion, named)
	}
	next := m.next()
	for i := 1; i < len(args); i += 2 {
		next.setUser(args[i], args[i+1])
	}
	if slices.Equal(next.Users, m.Users) {
		return m, nil
	}
	next.UsersVersion = next.Version
	if err := next.checkUsers(); err != nil {
		return refuse("%v", err)
	}
	return next, nil
}

// setUser gives a user new rules. It makes the user if there is none with the name, and deletes it if
// the rules are empty.
func (m *Map) setUser(name, rules string) {
	i, found := slices.BinarySearchFunc(m.Users, name, func(v User, name string) int { return strings.Compare(v.Name, name) })
	switch {
	case found && rules == "":
		m.Users = slices.Delete(m.Users, i, i+1)
	case found:
		m.Users[i].Rules = rules
	case rules != "":
		m.Users = slices.Insert(m.Users, i, User{name, rules, m.Version})
	}
}
