package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// joinSwitches returns args with "--tls yes" written as "--tls=yes". A switch takes no value after a
// space, so the word would otherwise be an argument, and "--yes no" would mean yes.
//
// The word stays an argument if the command needs it, as in "upgrade auto --yes on". If the command
// can run with and without it, that is a usage error.
func joinSwitches(root *cobra.Command, args []string) ([]string, error) {
	cmd, _, err := root.Find(args)
	if err != nil {
		return nil, &CodeError{ExitUsage, err}
	}
	var joined, with, without []string // the last two are the arguments if the words count as such, and if not
	var unclear []error
	for i := 0; i < len(args); i++ {
		arg, next := args[i], Optional(args, i+1)
		switch f := flagNamed(cmd.Flags(), arg); {
		case arg == "--":
			joined, with, without = append(joined, args[i:]...), append(with, args[i+1:]...), append(without, args[i+1:]...)
			i = len(args)
		case arg == "-" || !strings.HasPrefix(arg, "-"):
			joined, with, without = append(joined, arg), append(with, arg), append(without, arg)
		case f != nil && f.NoOptDefVal == "" && i+1 < len(args):
			joined, i = append(joined, arg, next), i+1
		case f != nil && f.Value.Type() == "bool" && isSwitchWord(cmd, next):
			joined, with, i = append(joined, arg+"="+next), append(with, next), i+1
			unclear = append(unclear, fmt.Errorf("%s %s has two meanings: write %[1]s=%[2]s, or put the argument %[2]q before the flag", arg, next))
		default:
			joined = append(joined, arg)
		}
	}
	depth := strings.Count(cmd.CommandPath(), " ") // the first arguments name the subcommand
	switch {
	case len(unclear) == 0 || len(without) < depth || cmd.ValidateArgs(without[depth:]) != nil:
		return args, nil
	case cmd.ValidateArgs(with[depth:]) == nil:
		return nil, &CodeError{ExitUsage, errors.Join(unclear...)}
	}
	return joined, nil
}

// flagNamed returns the flag for an argument such as --output or -o, or nil.
func flagNamed(fs *pflag.FlagSet, arg string) *pflag.Flag {
	if name, long := strings.CutPrefix(arg, "--"); long {
		return fs.Lookup(name)
	}
	if len(arg) == 2 && arg[0] == '-' {
		return fs.ShorthandLookup(arg[1:])
	}
	return nil
}

// isSwitchWord reports whether s may be meant as the value of a switch before it. 0 and 1 are numbers
// of shards too, and on and off are rules for users, so they stay arguments where cmd takes such.
func isSwitchWord(cmd *cobra.Command, s string) bool {
	switch strings.ToLower(s) {
	case "yes", "no", "true", "false":
		return true
	case "on", "off":
		return !strings.Contains(cmd.Use, "RULE")
	case "0", "1":
		return cmd.ValidateArgs([]string{s}) != nil && cmd.ValidateArgs(nil) == nil
	}
	return false
}
