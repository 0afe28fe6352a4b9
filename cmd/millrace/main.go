// Command millrace runs a node of Millrace, a sharded, replicated, durable stream server
// that speaks the Redis protocol. Its other subcommands are tools for operators: a local
// cluster, the status, a load generator, and work on the data directory of a stopped node.
//
// This package has the tree of verbs. The verbs are in packages by subject below internal, one for each heading
// of the help: server, observe, data, cluster, transfer and repair. They share cli and settings, and do not
// import each other. Flags are read only here and in those packages.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/cluster"
	"millrace/cmd/millrace/internal/data"
	"millrace/cmd/millrace/internal/observe"
	"millrace/cmd/millrace/internal/repair"
	"millrace/cmd/millrace/internal/server"
	"millrace/cmd/millrace/internal/transfer"
)

func main() {
	hidePasswords()
	if slices.Contains(os.Args[1:], "server") {
		server.RelaxMonitor()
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
	return cli.Run(ctx, rootCommand(), args, stdout, stderr)
}

func rootCommand() *cobra.Command {
	const thisProgram = "This program:"
	root := cli.Root(
		cli.NewSection("Run:", server.Command(), server.DevCommand(observe.WaitHealthyAt)),
		cli.NewSection("Look:", observe.StatusCommand(), observe.TopCommand(), observe.EventsCommand(), observe.SlowLogCommand(),
			observe.HotKeysCommand(), observe.ScriptCommand(), observe.DatabaseCommand()),
		cli.NewSection("Work with data:", data.StreamCommand(), data.GroupCommand(), data.ConsumerCommand(), data.QueueCommand(), data.KeyCommand(),
			data.RetentionCommand(), data.RetryCommand(), data.DLQCommand(), data.ScheduleCommand()),
		cli.NewSection("Operate:", cluster.Command(), cluster.NodeCommand(), cluster.ShardCommand(), cluster.TierCommand(),
			cluster.ClientCommand(), cluster.ConfigCommand(), cluster.ACLCommand()),
		cli.NewSection("Move data:", transfer.BackupCommand(), transfer.ImportCommand(), transfer.ExportCommand(), transfer.MirrorCommand()),
		cli.NewSection("Check and repair:", repair.DoctorCommand(), repair.VerifyCommand(), repair.BenchCommand(), repair.DebugCommand(),
			repair.DumpCommand(), repair.RecoverCommand()),
		cli.NewSection(thisProgram, cli.ContextCommand(), cheatCommand(), versionCommand()),
	)
	root.SetHelpCommandGroupID(thisProgram)
	root.SetCompletionCommandGroupID(thisProgram)
	return root
}
