package router

import (
	"testing"

	"millrace/acl"
	"millrace/internal/base/level"
)

// A node of version 1.0 would lock such a user out.
func TestRulesAboutNewCommandsNeedTheLevel(t *testing.T) {
	for rule, isNew := range map[string]bool{
		"+SENTINEL": true, "-sentinel|masters": true, "(~a +sentinel)": true, "+millrace|keysizes": true, "+@connection": false, "~sentinel": false,
	} {
		u, err := acl.NewDefault("").Apply(Commands(), []string{"resetkeys", rule})
		if err != nil {
			t.Fatal(err)
		}
		before, _ := u.NewerRule(level.Four)
		if after, _ := u.NewerRule(level.NewCommandRules); (before != "") != isNew || after != "" {
			t.Errorf("%s: level 4 refuses %q, and the next one %q", rule, before, after)
		}
	}
}
