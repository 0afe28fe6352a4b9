package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/internal/base/address"
	"millrace/internal/base/input"
	"millrace/internal/base/tick"
	"millrace/internal/format/database"
	"millrace/node"
)

// Operator operates a cluster with MILLRACE commands to the client port of any node. All
// subcommands that do so have its flags.
type Operator struct {
	Addr     string // HOST:PORT of one node, or of several with commas
	AddrName string // where Addr comes from, for errors; empty: --addr
	Secure   ClientTLS

	User         string
	Password     string
	passwordFrom string // the file or the variable, for errors

	Database uint64
	Selects  bool // Addr names the Database; otherwise a connection stays in the node's default one

	Output  string        // table, wide, json, jsonl or yaml
	Timeout time.Duration // zero: none
	watch   time.Duration // the pause between two runs; zero: one run
	DryRun  bool
	yes     bool

	// Offline reports whether the command works without a node. Then neither a context nor a password is read. It may be nil.
	Offline func() bool
}

// Always is the Operator.Offline of a command that never connects.
func Always() bool { return true }

// Flags declares the flags that all verbs have which talk to a cluster.
func (o *Operator) Flags(fs *pflag.FlagSet) {
	fs.StringVar(&o.Addr, "addr", node.DefaultConfig().ClientAddr, "client `address` of any node: HOST[:PORT] or redis[s]://[USER@]HOST[:PORT][/DATABASE]; of several with commas, the first that takes a connection")
	fs.String("context", "", "`name` of saved flags; see millrace context")
	fs.StringVar(&o.User, "user", "default", "`name` of a user who may do this")
	fs.String("password-file", "", "`file` with the password of --user; without it, "+PasswordEnv+" or REDISCLI_AUTH has the password")
	fs.StringVarP(&o.Output, "output", "o", "table", "output `format`: table (or text), wide (nothing is shortened), json, jsonl or yaml")
	fs.DurationVar(&o.Timeout, "timeout", time.Minute, "give up after this `time`; 0 means never")
	fs.BoolVar(&o.yes, "yes", false, "do not ask before a step that cannot be undone")
	o.Secure.flags(fs)
}

// Command returns a subcommand with the flags of o. run gets its arguments, and a context that
// ends after --timeout.
func (o *Operator) Command(use, short string, args cobra.PositionalArgs, run func(ctx context.Context, cmd *cobra.Command, args []string) error) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: args, RunE: func(cmd *cobra.Command, args []string) error {
		if err := o.check(cmd.Flags()); err != nil {
			return err
		}
		if d, err := input.Duration(Optional(args, 0)); err == nil && d > 0 && o.watch > 0 {
			return UsageError("write --watch=%s", args[0])
		}
		return o.Repeat(cmd, func(ctx context.Context) error { return run(ctx, cmd, args) })
	}}
	if cmd.Name() == "list" {
		cmd.Aliases = []string{"ls"}
		o.WatchFlag(cmd)
	}
	o.Flags(cmd.Flags())
	cmd.ValidArgsFunction = o.Complete
	return cmd
}

// WatchFlag gives cmd the flag --watch, and returns cmd.
func (o *Operator) WatchFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().DurationVar(&o.watch, "watch", 0, "show it again until Ctrl-C; another `time` needs the sign, as in --watch=5s")
	cmd.Flags().Lookup("watch").NoOptDefVal = "2s"
	return cmd
}

// Repeat calls run with a context that ends after --timeout: once, or again and again with --watch.
func (o *Operator) Repeat(cmd *cobra.Command, run func(context.Context) error) error {
	for {
		ctx, cancel := context.WithTimeout(cmd.Context(), cmp.Or(o.Timeout, math.MaxInt64))
		err := run(ctx)
		cancel()
		if o.watch <= 0 {
			return err
		}
		if cmd.Context().Err() == nil {
			Report(cmd.ErrOrStderr(), err)
		}
		if !tick.Sleep(cmd.Context(), o.watch) {
			return nil
		}
		if o.ForPeople() && IsScreen(cmd.OutOrStdout()) {
			fmt.Fprint(cmd.OutOrStdout(), "\033[H\033[2J")
		}
	}
}

// Endless takes the default of --timeout from a command whose time grows with the data.
func (o *Operator) Endless(cmd *cobra.Command) *cobra.Command {
	o.Timeout, cmd.Flags().Lookup("timeout").DefValue = 0, "0s"
	return cmd
}

// check completes and checks the flags of o, and reads the password.
func (o *Operator) check(fs *pflag.FlagSet) error {
	if o.Offline != nil && o.Offline() {
		return o.loadOutput(fs)
	}
	if err := o.Load(fs); err != nil {
		return err
	}
	return o.CheckAddr()
}

// CheckAddr replaces each address in --addr by its HOST:PORT, and takes the user, TLS and the database from a URL.
func (o *Operator) CheckAddr() error {
	switch err := o.useNodes(o.Addr); {
	case errors.Is(err, address.ErrPassword):
		return UsageError("--addr: other users of this machine can read a password there; use --password-file")
	case err != nil:
		return UsageError("--addr: %v", err)
	}
	return nil
}

// useNodes makes o connect to the nodes in a list such as --addr takes.
func (o *Operator) useNodes(list string) error {
	nodes, err := address.ParseList(list)
	if err != nil {
		return err
	}
	switch number, named, err := address.NamedDatabase(nodes...); {
	case err != nil:
		return err
	case number >= database.Count:
		return fmt.Errorf("the URL names database %d, but a cluster has the databases 0 to %d", number, database.Count-1)
	case named:
		o.Database, o.Selects = number, true
	}
	addrs := make([]string, len(nodes))
	for i, n := range nodes {
		addrs[i], o.User, o.Secure.On = n.HostPort, cmp.Or(n.User, o.User), o.Secure.On || n.TLS
	}
	o.Addr = strings.Join(addrs, ",")
	return nil
}

// loadOutput completes and checks the flags that are not about the connection.
func (o *Operator) loadOutput(fs *pflag.FlagSet) error {
	if err := fillFlags(fs, []string{"output", "timeout"}, flagInEnv); err != nil {
		return err
	}
	if o.Output == "text" {
		o.Output = "table"
	}
	if !slices.Contains([]string{"table", "wide", "json", "jsonl", "yaml"}, o.Output) {
		return UsageError("--output: %q is not table, wide, json, jsonl or yaml", o.Output)
	}
	return nil
}

// Load is check without --addr.
func (o *Operator) Load(fs *pflag.FlagSet) (err error) {
	if err := cmp.Or(o.loadOutput(fs), fillConnection(fs)); err != nil {
		return err
	}
	o.Password, err = SecretFile(fs, "password-file")
	o.passwordFrom = fs.Lookup("password-file").Value.String()
	for _, name := range []string{PasswordEnv, "REDISCLI_AUTH"} {
		if o.Password == "" {
			o.Password, o.passwordFrom = os.Getenv(name), name
		}
	}
	return err
}
