// Command millrace runs a node of Millrace, a sharded, replicated, durable stream server
// that speaks the Redis protocol. Its other subcommands are tools for operators: a local
// cluster, the status, a load generator, and work on the data directory of a stopped node.
//
// Each file holds one subcommand, or a noun with its verbs. Flags are read here and in no other package.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/internal/base/version"
	"millrace/node"
	"millrace/transfer/backup"
	"millrace/transfer/migrate"
)

// Exit codes of all subcommands. The server also exits with 10, 11, 12 or 15 for a full, a failing, a corrupt
// or a hanging disk, with 14 for a lack of files and memory, and with 13 if it needs another version or was removed
// from its cluster (see node.ExitCode), so that a supervisor such as systemd can tell a failure that a
// restart cannot repair.
const (
	exitOK    = 0
	exitError = 1
	exitUsage = 2
	// exitRefused says that nothing was done: data or redundancy would be lost, or the cluster cannot do it now.
	exitRefused = 3
	exitDenied  = 4  // a wrong password, or a user without the right
	exitInDoubt = 5  // a change may or may not have been made
	exitDiffers = 12 // copies of the data differ, or a backup is damaged
	// exitUnhealthy is the exit code of status if the cluster is not healthy, and of operations that are
	// not done in time. The server
	// uses the same number for a full disk; see node.ExitCode.
	exitUnhealthy = 10
)

// codeError carries an exit code up to run. A nil err means that the command has printed
// everything itself.
type codeError struct {
	code int
	err  error
}

func (e *codeError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *codeError) Unwrap() error { return e.err }

func usageError(format string, args ...any) error {
	return &codeError{exitUsage, fmt.Errorf(format, args...)}
}

// monitorErr says why the server could not relax the monitor thread. That happens before there is a logger.
var monitorErr error

func main() {
	hidePasswords()
	if slices.Contains(os.Args[1:], "server") {
		monitorErr = relaxMonitor()
	}
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run runs the command that args name and returns its exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := rootCommand()
	root.SetOut(stdout)
	root.SetErr(stderr)
	args, err := joinSwitches(root, args)
	if err != nil {
		return report(stderr, err)
	}
	root.SetArgs(args)
	return report(stderr, root.ExecuteContext(ctx))
}

func rootCommand() *cobra.Command {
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
	add := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, cmd := range commands {
			if cmd.GroupID = title; cmd.Args == nil {
				cmd.Args = noArgs
			}
			root.AddCommand(cmd)
		}
	}
	add("Run:", serverCommand(), devCommand())
	add("Look:", statusCommand(), topCommand(), eventsCommand(), slowLogCommand(), hotKeysCommand(), scriptCommand(), databaseCommand())
	add("Work with data:", streamCommand(), groupCommand(), consumerCommand(), queueCommand(), keyCommand(), retentionCommand(), retryCommand(), dlqCommand(), scheduleCommand())
	add("Operate:", clusterCommand(), nodeCommand(), shardCommand(), tierCommand(), clientCommand(), configCommand(), aclCommand())
	add("Move data:", backupCommand(), importCommand(), exportCommand(), mirrorCommand())
	add("Check and repair:", doctorCommand(), verifyCommand(), benchCommand(), debugCommand(), dumpCommand(), recoverCommand())
	add("This program:", contextCommand(), cheatCommand(), versionCommand())
	root.SetHelpCommandGroupID("This program:")
	root.SetCompletionCommandGroupID("This program:")
	readTypedBelow(root)
	return root
}

// unknownCommand returns the error for a name that is no subcommand of cmd. It offers a similar one.
func unknownCommand(cmd *cobra.Command, name string) error {
	if near := cmd.SuggestionsFor(name); len(near) > 0 {
		best := max(slices.IndexFunc(near, func(s string) bool { return strings.HasPrefix(s, name) }), 0) // "del" means delete, not get
		return usageError("unknown command %q; did you mean %q?", name, near[best])
	}
	return usageError("unknown command %q; see %s --help", name, cmd.CommandPath())
}

// report prints the error of a command, if there is one, and returns its exit code.
func report(stderr io.Writer, err error) int {
	ce, coded := errors.AsType[*codeError](err)
	if err != nil && (!coded || ce.err != nil) {
		fmt.Fprintln(stderr, "millrace:", err)
	}
	switch {
	case err == nil:
		return exitOK
	case admin.Refused(err, "NOAUTH", "WRONGPASS", "NOPERM", "DENIED"):
		return exitDenied
	case coded:
		return ce.code
	case errors.Is(err, backup.ErrDamaged), errors.Is(err, migrate.ErrDiffers), admin.Refused(err, "TIERLOST"):
		return exitDiffers
	case errors.Is(err, admin.ErrInDoubt), admin.Refused(err, "INDOUBT"):
		return exitInDoubt
	case admin.Refused(err, "ERR "+admin.ErrUnsafe.Error(), "CLUSTERDOWN", "TRYAGAIN", "OVERLOADED", "NOSPACE", "FULL"):
		return exitRefused
	}
	return node.ExitCode(err)
}

// noArgs refuses arguments that belong to no flag.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usageError("%s takes no argument %q; see %s --help", cmd.Name(), args[0], cmd.CommandPath())
	}
	return nil
}

// oneArg refuses any number of arguments but one.
func oneArg(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return usageError("%s takes one argument; see %s --help", cmd.Name(), cmd.CommandPath())
	}
	return nil
}
