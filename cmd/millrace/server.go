package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"millrace/internal/base/repeat"
	"millrace/internal/base/tick"
	"millrace/node"
	"millrace/node/preflight"
)

func serverCommand() *cobra.Command {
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
	serverFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := loadServerSettings(cmd.Flags())
		if err != nil {
			return err
		}
		if s.node.Logger, s.node.LogLevel, err = newLogger(s.logLevel, s.logFormat); err != nil {
			return err
		}
		if secretIsUndecoded(&s.node) {
			s.node.Logger.Warn("the file of the cluster secret has a byte order mark or is UTF-16, and its bytes count as they are")
		}
		syscall.Umask(0o077) // nobody else reads what this process writes
		if s.node.Audit, err = openAuditLog(s.auditLog); err != nil {
			return err
		}
		preferHugePages(preflight.AffordableBudget(s.node.MemoryBytes) / 2) // the runtime crashes if the kernel refuses the allocation
		if monitorErr != nil {
			s.node.Logger.Debug("the runtime's monitor thread wakes up often", "error", monitorErr)
		}
		n, err := node.Open(s.node)
		if err != nil {
			return err
		}
		var checking sync.WaitGroup
		checking.Go(func() { warnOfMachine(s.node.Logger, s.node.DataDir, s.node.MemoryBytes) }) // a slow disk must not delay the start
		defer checking.Wait()
		defer reloadOnHangUp(n, s.node)()
		defer notifySystemd(cmd.Context(), n.Ready, s.node.Logger)()
		if isTerminal(os.Stderr) {
			go greet(cmd.Context(), n, s.node)
		}
		return n.Run(cmd.Context())
	}
	return cmd
}

// newLogger returns a logger to standard error, as log-level and log-format say.
func newLogger(level, format string) (*slog.Logger, *slog.LevelVar, error) {
	l := new(slog.LevelVar)
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, nil, usageError("log-level: %q is not debug, info, warn or error", level)
	}
	o := &slog.HandlerOptions{Level: l, ReplaceAttr: timeInUTC}
	if format == "auto" {
		format = "json"
		if isTerminal(os.Stderr) {
			format = "text"
		}
	}
	switch strings.ToLower(format) {
	case "text":
		return slog.New(repeat.NewHandler(slog.NewTextHandler(os.Stderr, o))), l, nil
	case "json":
		return slog.New(repeat.NewHandler(slog.NewJSONHandler(os.Stderr, o))), l, nil
	}
	return nil, nil, usageError("log-format: %q is not text, json or auto", format)
}

// timeInUTC makes the lines of nodes in different zones comparable.
func timeInUTC(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindTime {
		a.Value = slog.StringValue(a.Value.Time().UTC().Format("2006-01-02T15:04:05.000Z"))
	}
	return a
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
			return nil, usageError("audit-log: %v", err)
		}
	}
	return slog.New(slog.NewJSONHandler(to, &slog.HandlerOptions{ReplaceAttr: timeInUTC})), nil
}

// isTerminal reports whether f is a terminal, so that a person may be reading.
func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// greet tells a person at a terminal how to go on, once the node serves clients.
func greet(ctx context.Context, n *node.Node, cfg node.Config) {
	for n.Ready() != nil {
		if !tick.Sleep(ctx, 100*time.Millisecond) {
			return
		}
	}
	addr, secure, login := n.Addresses().Client, "", ""
	if addr == "" {
		addr, secure = n.Addresses().ClientTLS, " --tls --cacert "+cfg.ClientTLS.Files.CA
	}
	if cfg.RequirePass != "" {
		login = " --password-file FILE"
	}
	if http := n.Addresses().HTTP; http != "" && cfg.Console != "off" && secure == "" {
		login += "    or http://" + http + "/ui/"
	}
	fmt.Fprintf(os.Stderr, "\n  connect   %s%s\n  look      %s status --addr %s%s%s\n  stop      Ctrl-C\n\n",
		redisCLI(addr, cfg.RequirePass != ""), secure, os.Args[0], addr, secure, login)
}

// redisCLI returns the command that connects redis-cli to a node.
func redisCLI(addr string, password bool) string {
	host, port, _ := net.SplitHostPort(addr) // the address of a listener
	cmd := "redis-cli"
	if host != "127.0.0.1" {
		cmd += " -h " + host
	}
	cmd += " -p " + port
	if password {
		cmd += " --askpass"
	}
	return cmd
}

// progress reports the progress of a command on standard error. On a terminal it rewrites
// one line; otherwise each report is a line of its own.
type progress struct{ tty bool }

func newProgress() progress { return progress{isScreen(os.Stderr)} }

func (p progress) line(format string, args ...any) {
	if p.tty {
		fmt.Fprintf(os.Stderr, "\r\033[K"+format, args...)
		return
	}
	fmt.Fprintf(os.Stderr, format+"\n", args...)
}

// end clears the line on a terminal.
func (p progress) end() {
	if p.tty {
		fmt.Fprint(os.Stderr, "\r\033[K")
	}
}
