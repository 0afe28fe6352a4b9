package redact

import (
	"bytes"
	"strings"
	"testing"
)

// Passwords are hidden wherever commands are shown.
func TestWithoutSecrets(t *testing.T) {
	nested := strings.Repeat("COMMAND x ", 300_000) // which takes hours if each level copies the rest
	for _, test := range []struct{ line, shown string }{
		{"AUTH pw", "AUTH *"},
		{"AUTH joe pw and more", "AUTH * * * *"},
		{"HELLO 3 AUTH joe pw SETNAME me", "HELLO 3 AUTH * * SETNAME me"},
		{"HELLO 3 AUTH pw", "HELLO 3 AUTH *"},
		{"HELLO AUTH joe pw", "HELLO AUTH * *"},
		{"COMMAND GETKEYS AUTH pw", "COMMAND GETKEYS AUTH *"},
		{"COMMAND GETKEYSANDFLAGS HELLO 3 AUTH joe pw", "COMMAND GETKEYSANDFLAGS HELLO 3 AUTH * *"},
		{"ACL DRYRUN joe AUTH pw", "ACL DRYRUN joe AUTH *"},
		{nested + "AUTH pw", nested + "AUTH *"},
		{"ACL DRYRUN joe ACL SETUSER ann >pw", "ACL DRYRUN joe ACL SETUSER ann *"},
		{"ACL SETUSER ann on >pw", "ACL SETUSER ann * *"},
		{"MILLRACE SECRET COMPARE mark other", "MILLRACE SECRET COMPARE * *"},
		{"CONFIG SET maxclients 5 requirepass pw", "CONFIG SET maxclients 5 requirepass *"},
		{"MIGRATE host 1 k 0 5 AUTH2 joe pw KEYS k", "MIGRATE host 1 k 0 5 AUTH2 * * KEYS k"},
		{"XADD s * AUTH pw", "XADD s * AUTH pw"},
	} {
		var words []string
		for _, w := range Secrets(bytes.Fields([]byte(test.line))) {
			words = append(words, string(w))
		}
		if got := strings.ReplaceAll(strings.Join(words, " "), string(Placeholder), "*"); got != test.shown {
			t.Errorf("%s is shown as %s, want %s", test.line, got, test.shown)
		}
	}
}
