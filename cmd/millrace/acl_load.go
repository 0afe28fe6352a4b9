package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"millrace/acl"
	"millrace/admin"
	"millrace/cmd/millrace/internal/configfile"
	"millrace/internal/base/textfile"
	"millrace/node"
)

func aclLoadCommand() *cobra.Command {
	var o operator
	cmd := o.dryRunFlag(o.verb("load FILE", "Create or replace the users of a Redis ACL file", func(in *invocation) error {
		users, err := readUsers(in.args[0])
		if err != nil {
			return err
		}
		present, err := in.Strings("ACL", "USERS")
		if err != nil {
			return err
		}
		// The user of this connection comes last, because its new rules may forbid ACL SETUSER.
		if i := slices.IndexFunc(users, func(u *acl.User) bool { return u.Name == o.user }); i >= 0 {
			users = slices.Concat(users[:i], users[i+1:], users[i:i+1])
		}
		plan := admin.Plan{Words: []string{"ACL", "SETUSER", "..."}, Effect: loadEffect(users, present, o.user)}
		return o.carryOut(in, plan, true, func() (string, error) {
			for i, u := range users {
				if _, err := in.Change(append([]string{"ACL", "SETUSER", u.Name, "reset"}, strings.Fields(u.Rules())...)...); err != nil {
					return "", fmt.Errorf("user %v: %w; %d of %d users are loaded, and the command can be repeated", admin.Text(u.Name), err, i, len(users))
				}
			}
			return "OK", nil
		})
	}))
	cmd.Long = `Create or replace the users of a Redis ACL file.

FILE has a line for each user, as the aclfile of Redis has and as ACL LIST prints:

    user ann on >PASSWORD ~orders:* +@stream

Of a redis.conf, only these lines are read.

The whole file is checked before any user changes. A line replaces all rules and passwords of
its user. Users that the file lacks stay as they are. Only hashes of the passwords are sent.`
	return cmd
}

func readUsers(path string) ([]*acl.User, error) {
	text, err := textfile.Read(path, node.MaxUsersFileBytes)
	if err != nil {
		return nil, usageError("%v", err)
	}
	if text, err = configfile.UserLines(text); err != nil {
		return nil, usageError("%s: %v", path, err)
	}
	users, err := node.ParseUsers(text)
	switch {
	case err != nil:
		return nil, usageError("%s: %v", path, err)
	case len(users) == 0:
		return nil, usageError("%s has no users", path)
	}
	return users, nil
}

// loadEffect says what becomes of the present users when users are loaded by the user named self.
func loadEffect(users []*acl.User, present []string, self string) string {
	var created, replaced, open, sentences []string
	for _, u := range users {
		if u.Enabled && u.NoPass { // ACL SAVE of Redis writes such a line for the user default
			open = append(open, u.Name)
		}
		if slices.Contains(present, u.Name) {
			replaced = append(replaced, u.Name)
		} else {
			created = append(created, u.Name)
		}
	}
	say := func(verb string, names []string) {
		const mostNames = 10
		var shown []string
		for _, name := range names[:min(len(names), mostNames)] {
			shown = append(shown, admin.Text(name).String())
		}
		if len(names) > mostNames {
			shown = append(shown, "...")
		}
		if shown != nil {
			sentences = append(sentences, fmt.Sprintf("%s %s (%s).", verb, admin.Counted(int64(len(names)), "user"), strings.Join(shown, ", ")))
		}
	}
	say("Creates", created)
	say("Replaces", replaced)
	say("Keeps", slices.DeleteFunc(slices.Clone(present), func(name string) bool { return slices.Contains(replaced, name) }))
	say("Lets anybody log in without a password as", open)
	if slices.Contains(replaced, self) {
		sentences = append(sentences, fmt.Sprintf("You are logged in as %v, and wrong rules can lock you out.", admin.Text(self)))
	}
	return strings.Join(sentences, " ")
}
