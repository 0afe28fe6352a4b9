package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/configfile"
	"millrace/internal/base/textfile"
	"millrace/internal/protocol/acl"
	"millrace/node"
)

func aclLoadCommand() *cobra.Command {
	var o cli.Operator
	var replaceDefault bool
	cmd := o.DryRunFlag(o.Verb("load FILE", "Replace the users with those of a Redis ACL file", func(in *cli.Invocation) error {
		users, err := readUsers(in.Args[0])
		if err != nil {
			return err
		}
		present, err := presentRules(in)
		if err != nil {
			return err
		}
		if !replaceDefault && changesGuardedDefault(users, present[acl.Default]) {
			return cli.UsageError("%s: the line for the user default would change the cluster's password or its rights, so nothing was loaded: "+
				"delete that line, or add --replace-default", in.Args[0])
		}
		absent := absentUsers(users, present)
		if slices.Contains(absent, o.User) {
			return cli.UsageError("%s lacks the user %v, as whom you are logged in, so nothing was loaded: add its line, or log in as another user",
				in.Args[0], admin.Text(o.User))
		}
		// The user of this connection comes last, because its new rules may forbid ACL SETUSER.
		if i := slices.IndexFunc(users, func(u *acl.User) bool { return u.Name == o.User }); i >= 0 {
			users = slices.Concat(users[:i], users[i+1:], users[i:i+1])
		}
		plan := admin.Plan{Words: []string{"ACL", "SETUSER", "..."}, Effect: loadEffect(users, present, absent, o.User)}
		return o.CarryOut(in, plan, true, func() (string, error) { return "OK", replaceUsers(in, users, absent) })
	}))
	cmd.Flags().BoolVar(&replaceDefault, "replace-default", false, "let the file change the user default, and so the cluster's password")
	cmd.Long = `Replace the users with those of a Redis ACL file.

FILE has a line for each user, as the aclfile of Redis has and as ACL LIST prints:

    user ann on >PASSWORD ~orders:* +@stream

Of a redis.conf, only these lines are read.

The whole file is checked before any user changes. A line replaces all rules and passwords of
its user. Users that the file lacks are deleted, except default. If the cluster demands a
password, a line that changes default needs --replace-default. Only hashes of the passwords
are sent.`
	return cmd
}

// presentRules returns the rules of the cluster's users by name, with the hashes of their passwords.
func presentRules(in *cli.Invocation) (map[string]string, error) {
	lines, err := in.Strings("ACL", "LIST")
	present := map[string]string{}
	for _, line := range lines {
		name, rules, _ := strings.Cut(strings.TrimPrefix(line, "user "), " ")
		present[name] = rules
	}
	return present, err
}

// changesGuardedDefault reports whether the cluster demands a password, and users has other rules for default than the present ones.
// A file from Redis nearly always has such a line. It would open the cluster, or lock out the tools that have the password file.
func changesGuardedDefault(users []*acl.User, present string) bool {
	isOpen := strings.HasPrefix(present, "on nopass ")
	return !isOpen && slices.ContainsFunc(users, func(u *acl.User) bool { return u.Name == acl.Default && u.Rules() != present })
}

// absentUsers returns the names of the present users that a load deletes, in order.
func absentUsers(users []*acl.User, present map[string]string) []string {
	absent := maps.Clone(present)
	delete(absent, acl.Default)
	for _, u := range users {
		delete(absent, u.Name)
	}
	return slices.Sorted(maps.Keys(absent))
}

// replaceUsers deletes the absent users first, so that they are locked out even if a later step fails, and leave room for new ones.
func replaceUsers(in *cli.Invocation, users []*acl.User, absent []string) error {
	if len(absent) > 0 {
		if _, err := in.Change(append([]string{"ACL", "DELUSER"}, absent...)...); err != nil {
			return fmt.Errorf("delete the users that the file lacks: %w; no user is loaded, and the command can be repeated", err)
		}
	}
	for i, u := range users {
		if _, err := in.Change(append([]string{"ACL", "SETUSER", u.Name, "reset"}, strings.Fields(u.Rules())...)...); err != nil {
			return fmt.Errorf("user %v: %w; %d of %d users are loaded, and the command can be repeated", admin.Text(u.Name), err, i, len(users))
		}
	}
	return nil
}

func readUsers(path string) ([]*acl.User, error) {
	text, err := textfile.Read(path, node.MaxUsersFileBytes)
	if err != nil {
		return nil, cli.UsageError("%v", err)
	}
	if text, err = configfile.UserLines(text); err != nil {
		return nil, cli.UsageError("%s: %v", path, err)
	}
	users, err := node.ParseUsers(text)
	switch {
	case err != nil:
		return nil, cli.UsageError("%s: %v", path, err)
	case len(users) == 0:
		return nil, cli.UsageError("%s has no users", path)
	}
	return users, nil
}

// loadEffect says what becomes of the present users when users are loaded by the user named self.
func loadEffect(users []*acl.User, present map[string]string, absent []string, self string) string {
	var created, replaced, open, sentences []string
	for _, u := range users {
		if u.Enabled && u.NoPass { // ACL SAVE of Redis writes such a line for the user default
			open = append(open, u.Name)
		}
		if _, exists := present[u.Name]; exists {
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
	say("Deletes", absent)
	say("Lets anybody log in without a password as", open)
	if slices.Contains(replaced, self) {
		sentences = append(sentences, fmt.Sprintf("You are logged in as %v, and wrong rules can lock you out.", admin.Text(self)))
	}
	return strings.Join(sentences, " ")
}
