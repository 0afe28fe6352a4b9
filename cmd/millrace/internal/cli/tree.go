package cli

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"millrace/internal/base/version"
)

// Section is a heading of the help with its subcommands.
type Section struct {
	title    string
	commands []*cobra.Command
}

// NewSection returns the section with this heading.
func NewSection(title string, commands ...*cobra.Command) Section { return Section{title, commands} }

// Run runs the subcommand of root that args name, prints its error, and returns its exit code.
func Run(ctx context.Context, root *cobra.Command, args []string, stdout, stderr io.Writer) int {
	root.SetOut(stdout)
	root.SetErr(stderr)
	args, err := joinSwitches(root, args)
	if err != nil {
		return Report(stderr, err)
	}
	root.SetArgs(args)
	return Report(stderr, root.ExecuteContext(ctx))
}

// Root returns the command millrace. All flags below it read durations, switches and paths as people type them.
func Root(sections ...Section) *cobra.Command {
	root := &cobra.Command{
		Use:           "millrace",
		Short:         "A sharded, replicated, durable stream server that speaks the Redis protocol",
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       version.Get().Version,
		Args:          cobra.ArbitraryArgs, // RunE refuses them with a usage error
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return unknownCommand(cmd, args[0])
			}
			return cmd.Help()
		},
	}
	root.SuggestionsMinimumDistance = 2
	root.SetFlagErrorFunc(flagError)
	for _, s := range sections {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title})
		for _, cmd := range s.commands {
			if cmd.GroupID = s.title; cmd.Args == nil {
				cmd.Args = NoArgs
			}
			root.AddCommand(cmd)
		}
	}
	readTypedBelow(root)
	return root
}

// unknownCommand returns the error for a name that is no subcommand of cmd. It offers a similar one.
func unknownCommand(cmd *cobra.Command, name string) error {
	if near := cmd.SuggestionsFor(name); len(near) > 0 {
		best := max(slices.IndexFunc(near, func(s string) bool { return strings.HasPrefix(s, name) }), 0) // "del" means delete, not get
		return UsageError("unknown command %q; did you mean %q?", name, near[best])
	}
	return UsageError("unknown command %q; see %s --help", name, cmd.CommandPath())
}

// Noun returns a command that has only subcommands.
func Noun(use, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: cobra.ArbitraryArgs, RunE: func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return unknownCommand(cmd, args[0])
		}
		return cmd.Help()
	}}
	cmd.SuggestionsMinimumDistance = 2
	cmd.AddCommand(subs...)
	return cmd
}
