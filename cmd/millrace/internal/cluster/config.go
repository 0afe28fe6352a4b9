package cluster

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/cmd/millrace/internal/settings"
	"millrace/internal/base/textfile"
)

// ConfigCommand returns millrace config.
func ConfigCommand() *cobra.Command {
	table := columns.Of[admin.Setting]{Head: "NODE,NAME,VALUE", Row: func(s admin.Setting) []any { return []any{s.Node, s.Name, s.Value} }}
	node := func(s *admin.Setting) *string { return &s.Node }
	var file string
	set := cli.PerNode("set NAME [VALUE]", "Change a parameter of one node, or with --all of each, as CONFIG SET does", table, node, func(c *admin.Conn, args []string) ([]admin.Setting, error) {
		value, err := parameterValue(args, file)
		if err == nil {
			_, err = c.Change("CONFIG", "SET", args[0], value)
		}
		if err != nil {
			return nil, err
		}
		return c.Settings(args[0])
	})
	set.Flags().StringVar(&file, "file", "", "`file` with the value, in place of VALUE; for stream-policies, with one rule in each line")
	return cli.Noun("config", "Show or change the parameters of running nodes, and check the settings of a server",
		cli.PerNode("get [PATTERN]", "Show parameters, as CONFIG GET does", table, node, func(c *admin.Conn, args []string) ([]admin.Setting, error) {
			return c.Settings(cmp.Or(cli.Optional(args, 0), "*"))
		}),
		set,
		settingsCommand("check", "Check the flags, environment and file that a server would get; exit code 2 if one is wrong", func(cmd *cobra.Command, s settings.Server) error {
			if _, err := settings.OpenTier(cmd); err != nil { // reads the identities, and asks the bucket nothing
				return err
			}
			if settings.SecretIsUndecoded(&s.Node) {
				cmd.PrintErrln("warning: cluster-secret-file has a byte order mark or is UTF-16, and its bytes count as they are: " +
					"give all nodes the same bytes, or replace the secret with millrace cluster secret rotate")
			}
			cmd.PrintErrln("the settings are valid")
			return nil
		}),
		settingsCommand("print", "Show the settings that a server would have, as YAML without the password", func(cmd *cobra.Command, _ settings.Server) error {
			return (&cli.Operator{Output: "yaml"}).Print(cmd.OutOrStdout(), settingsOf(cmd.Flags()), nil)
		}))
}

// parameterValue returns the value for config set NAME [VALUE], from the argument or from a file.
func parameterValue(args []string, file string) (value string, err error) {
	switch {
	case (len(args) == 2) == (file != ""):
		return "", cli.UsageError("config set needs either VALUE or --file")
	case file == "":
		return args[1], nil
	case strings.EqualFold(args[0], "stream-policies"):
		value, err = settings.ReadPolicies(file)
	default: // it may be a password
		var secret textfile.Secret
		secret, err = textfile.ReadSecret(file)
		value = secret.Text
	}
	switch {
	case err != nil:
		return "", cli.UsageError("--file: %v", err)
	case value == "":
		return "", cli.UsageError(`--file: %s has no value; to remove one, write "" as VALUE`, file)
	}
	return value, nil
}

// settingsCommand returns a subcommand that reads the settings of a server, and calls then if they are valid.
func settingsCommand(use, short string, then func(*cobra.Command, settings.Server) error) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: cli.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		s, err := settings.Load(cmd.Flags())
		if err == nil {
			_, _, err = cli.NewLogger(s.LogLevel, s.LogFormat)
		}
		if err != nil {
			return err
		}
		return then(cmd, s)
	}}
	settings.AddFlags(cmd.Flags())
	return cmd
}

func settingsOf(fs *pflag.FlagSet) map[string]any {
	all := make(map[string]any)
	fs.VisitAll(func(f *pflag.Flag) {
		switch list, isList := f.Value.(pflag.SliceValue); {
		case f.Name == "help", f.Name == "config", f.Name == "requirepass", f.Name == "port" && !f.Changed: // port would overrule client-addr
		case f.Name == "stream-policies" && !f.Changed: // an empty one would remove rules
		case isList:
			all[f.Name] = append([]string{}, list.GetSlice()...)
		case f.Value.Type() == "string", f.Value.Type() == "duration":
			all[f.Name] = f.Value.String()
		default:
			all[f.Name] = json.RawMessage(f.Value.String())
		}
	})
	return all
}
