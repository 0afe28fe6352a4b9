package placement

import (
	"fmt"
	"strings"
	"testing"
)

// Each USERS.SET names the version that it is based on, so that of two changes that were made
// at once, the second is refused.
func TestUsersSet(t *testing.T) {
	m := newCluster(t, 1, 1, "a")
	show := func() string {
		var out []string
		for _, u := range m.Map().Users {
			out = append(out, u.Name+"="+u.Rules)
		}
		return strings.Join(out, " ")
	}
	m.must(t, "USERS.SET", "0", "zoe", "on", "ann", "off")
	first := m.Map().Version
	if got := show(); got != "ann=off zoe=on" {
		t.Errorf("got %s", got)
	}
	version := fmt.Sprint(first)
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"0", "ann", "on"}, "STALE the list of users is at version " + version + ", not 0"},
		{[]string{version, "ann", "on", "bob"}, "ERR the last user has no rules"},
		{[]string{"x", "ann", "on"}, `ERR "x" is not a version`},
		{[]string{version, "big", strings.Repeat("x", maxUserBytes)}, `ERR user "big" has more than 65536 bytes of rules`},
	} {
		if got, err := m.apply(append([]string{"USERS.SET"}, c.args...)...); err != nil || string(got.Str) != c.want {
			t.Errorf("%.60q: %s, %v, want %s", c.args, got.Str, err, c.want)
		}
	}
	m.must(t, "USERS.SET", version, "ann", "off")
	if got := m.Map().Version; got != first {
		t.Errorf("a change without effect made version %d of the map", got)
	}
	m.must(t, "USERS.SET", version, "zoe", "off")
	m.must(t, "USERS.SET", fmt.Sprint(first+1), "ann", "", "nobody", "")
	if got := show(); got != "zoe=off" {
		t.Errorf("got %s", got)
	}
	m.must(t, "USERS.SET", fmt.Sprint(first+2), "ann", "off")
	if users := m.Map().Users; users[0].Made != first+3 || users[1].Made != first {
		t.Errorf("ann was made again in version %d, and zoe only changed, but the users are %v", first+3, users)
	}
}
