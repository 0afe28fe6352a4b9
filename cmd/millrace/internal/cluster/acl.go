package cluster

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/protocol/acl"
)

// ACLCommand returns millrace acl.
func ACLCommand() *cobra.Command {
	var o cli.Operator
	set := o.Change("set USER [RULE...]", "Create a user or add rules, as ACL SETUSER does; write -- before rules that begin with a minus", true, func(in *cli.Invocation) (admin.Plan, error) {
		words := []string{"ACL", "SETUSER", in.Args[0]}
		for _, rule := range in.Args[1:] {
			words = append(words, hashed(rule))
		}
		password, err := cli.SecretFile(in.Cmd.Flags(), "new-password-file")
		if password != "" {
			words = append(words, "resetpass", "#"+acl.Hash(password))
		}
		return admin.Plan{Words: words, Effect: "Changes the user on all nodes. Wrong rules can lock it out."}, err
	})
	set.Flags().String("new-password-file", "", "`file` with the password that replaces those of the user")
	return cli.Noun("acl", "List, create, change, load and delete users", set, aclLoadCommand(),
		o.Verb("list", "Show the users with their rules", func(in *cli.Invocation) error {
			users, err := in.Users()
			if err != nil {
				return err
			}
			return cli.PrintRows(&o, in.Out, users, columns.Of[admin.User]{Head: "USER,RULES", Row: func(u admin.User) []any { return []any{u.Name, u.Rules} }})
		}),
		o.Change("delete USER", "Delete a user", true, func(in *cli.Invocation) (admin.Plan, error) {
			if v, err := in.Do("ACL", "GETUSER", in.Args[0]); v.IsNull() {
				return admin.Plan{}, cmp.Or(err, fmt.Errorf("there is no user %q", in.Args[0]))
			}
			return admin.Plan{Words: []string{"ACL", "DELUSER", in.Args[0]}, Effect: "Deletes the user, and closes its connections."}, nil
		}))
}

// hashed returns a rule with the same effect that has a hash in place of a password, because the
// command is shown in questions and errors.
func hashed(rule string) string {
	if password, ok := strings.CutPrefix(rule, ">"); ok {
		return "#" + acl.Hash(password)
	}
	if password, ok := strings.CutPrefix(rule, "<"); ok {
		return "!" + acl.Hash(password)
	}
	return rule
}
