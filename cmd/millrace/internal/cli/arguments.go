package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// NoArgs refuses arguments that belong to no flag.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return UsageError("%s takes no argument %q; see %s --help", cmd.Name(), args[0], cmd.CommandPath())
	}
	return nil
}

// OneArg refuses any number of arguments but one.
func OneArg(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return UsageError("%s takes one argument; see %s --help", cmd.Name(), cmd.CommandPath())
	}
	return nil
}

// TwoArgs refuses any number of arguments but two.
func TwoArgs(cmd *cobra.Command, args []string) error { return NumArgs(cmd, args, 2) }

// NumArgs refuses any number of arguments but n.
func NumArgs(cmd *cobra.Command, args []string, n int) error {
	if len(args) != n {
		return UsageError("%s takes %d arguments; see %s --help", cmd.Name(), n, cmd.CommandPath())
	}
	return nil
}

// ArgsOfUse refuses other numbers of arguments than the usage line of cmd has.
func ArgsOfUse(cmd *cobra.Command, args []string) error {
	most := strings.Count(cmd.Use, " ")
	if len(args) < most-strings.Count(cmd.Use, "[") || len(args) > most && !strings.Contains(cmd.Use, "...") {
		return UsageError("usage: %s", cmd.UseLine())
	}
	return nil
}

// argName returns the name of argument i in the usage line, or "".
func argName(cmd *cobra.Command, i int) string {
	return strings.Trim(Optional(strings.Fields(cmd.Use), i+1), "[].")
}

// Optional returns argument i, or "".
func Optional(args []string, i int) string {
	if i < len(args) {
		return args[i]
	}
	return ""
}
