package server

import (
	"log/slog"
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/settings"
	"millrace/node"
	"millrace/node/preflight"
)

// Command returns millrace server.
func Command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "server --data DIR",
		Short: "Run one node",
		Long: `Run one node. With the defaults it is a complete cluster of one node, ready for
redis-cli. With --bootstrap-expect 3 and --join, three empty nodes create a cluster
together.

A setting is taken from its flag, otherwise from MILLRACE_* in the environment,
otherwise from the file named by --config, otherwise from the defaults.

SIGTERM stops the node in order: it hands its leaderships to other nodes, answers the
commands in progress, and exits with 0.

Exit codes: 0 stopped, 1 error, 2 wrong usage, 10 disk full, 11 disk failing,
12 corruption, 13 removed from the cluster or of the wrong version,
14 out of file descriptors or memory, 15 disk hangs.`,
	}
	settings.AddFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := settings.Load(cmd.Flags())
		if err != nil {
			return err
		}
		if s.Node.Logger, s.Node.LogLevel, err = cli.NewLogger(s.LogLevel, s.LogFormat); err != nil {
			return err
		}
		if settings.SecretIsUndecoded(&s.Node) {
			s.Node.Logger.Warn("the file of the cluster secret has a byte order mark or is UTF-16, and its bytes count as they are")
		}
		syscall.Umask(0o077) // nobody else reads what this process writes
		if s.Node.Audit, err = openAuditLog(s.AuditLog); err != nil {
			return err
		}
		preferHugePages(preflight.AffordableBudget(s.Node.MemoryBytes) / 2) // the runtime crashes if the kernel refuses the allocation
		if monitorErr != nil {
			s.Node.Logger.Debug("the runtime's monitor thread wakes up often", "error", monitorErr)
		}
		n, err := node.Open(s.Node)
		if err != nil {
			return err
		}
		var checking sync.WaitGroup
		checking.Go(func() { warnOfMachine(s.Node.Logger, s.Node.DataDir, s.Node.MemoryBytes) }) // a slow disk must not delay the start
		defer checking.Wait()
		defer reloadOnHangUp(n, s.Node)()
		defer notifySystemd(cmd.Context(), n.Ready, s.Node.Logger)()
		if cli.IsTerminal(os.Stderr) {
			go greet(cmd.Context(), n, s.Node)
		}
		return n.Run(cmd.Context())
	}
	return cmd
}

// openAuditLog returns a logger to the end of a file, which stays open until the process ends. Without a name it returns nil.
func openAuditLog(name string) (_ *slog.Logger, err error) {
	to := os.Stderr
	switch name {
	case "":
		return nil, nil
	case "stderr":
	default:
		if to, err = os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NOFOLLOW, 0o600); err != nil {
			return nil, cli.UsageError("audit-log: %v", err)
		}
	}
	return slog.New(slog.NewJSONHandler(to, &slog.HandlerOptions{ReplaceAttr: cli.TimeInUTC})), nil
}

// warnOfMachine logs the checks of doctor that the machine of a node fails.
func warnOfMachine(log *slog.Logger, dir string, budgetBytes int64) {
	all := preflight.Node(dir, budgetBytes)
	if sync, err := preflight.Sync(dir); err == nil { // the node itself reports a disk that it cannot write
		all = append(all, sync)
	}
	var problems []string
	for _, f := range all {
		if !f.OK {
			problems = append(problems, f.Check+": "+f.Detail)
		}
	}
	if problems != nil {
		log.Warn("this machine is not fit for production: millrace doctor names the remedies", "problems", strings.Join(problems, "; "))
	}
}
