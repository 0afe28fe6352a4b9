package data

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
)

// optionChoices are the values that completion offers for an option.
var optionChoices = map[string][]string{"refs": {"acked", "delref", "keepref", "default"}, "paused": {"yes", "no"}}

// optionFlags gives cmd a flag for each option of a policy. Package admin reads the values, as it does for the console.
func optionFlags(cmd *cobra.Command, options []admin.Option) *cobra.Command {
	for _, o := range options {
		cmd.Flags().String(o.Name, "", strings.Replace(o.Help, o.Kind, "`"+o.Kind+"`", 1))
		choices, ok := optionChoices[o.Name]
		if !ok {
			choices = []string{"off"}
		}
		_ = cmd.RegisterFlagCompletionFunc(o.Name, cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	}
	return cmd
}

// optionValues returns the flags of optionFlags that were given. It refuses an empty one, because an unset variable
// of a script must not take a setting back.
func optionValues(cmd *cobra.Command, options []admin.Option) (admin.Values, error) {
	v, names := admin.Values{}, []string{}
	for _, o := range options {
		names = append(names, "--"+o.Name)
		if f := cmd.Flags().Lookup(o.Name); f.Changed {
			if v[o.Name] = f.Value.String(); strings.TrimSpace(v[o.Name]) == "" {
				return nil, cli.UsageError("--%s: the value is empty; see %s --help", o.Name, cmd.CommandPath())
			}
		}
	}
	if len(v) == 0 {
		return nil, cli.UsageError("give at least one of %s", strings.Join(names, ", "))
	}
	return v, nil
}

// clearedValues takes all options back.
func clearedValues(options []admin.Option) admin.Values {
	v := admin.Values{}
	for _, o := range options {
		v[o.Name] = ""
	}
	return v
}

// planError names the flag or the stream that the error of a plan is about.
func planError(in *cli.Invocation, err error) error {
	if _, ok := errors.AsType[*admin.OptionError](err); ok {
		return cli.UsageError("--%w", err)
	}
	if admin.Refused(err, "ERR no such key") {
		return cli.NoStream(in)
	}
	return err
}
