package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/internal/base/address"
	"millrace/internal/base/input"
	"millrace/internal/base/tick"
	"millrace/internal/format/database"
	"millrace/node"
)

// operator operates a cluster with MILLRACE commands to the client port of any node. All
// subcommands that do so have its flags.
type operator struct {
	addr, user, password, output string
	passwordFrom                 string // the file or the variable, for errors
	addrName                     string // where addr comes from, for errors; empty: --addr
	timeout                      time.Duration
	yes, dryRun                  bool
	watch                        time.Duration
	secure                       clientTLS
	database                     uint64
	selects                      bool // --addr names the database; otherwise a connection stays in the node's default one
	// offline reports whether the command works without a node. Then neither a context nor a password is read. It may be nil.
	offline func() bool
}

// always is the operator.offline of a command that never connects.
func always() bool { return true }

func (o *operator) flags(fs *pflag.FlagSet) {
	fs.StringVar(&o.addr, "addr", node.DefaultConfig().ClientAddr, "client `address` of any node: HOST[:PORT] or redis[s]://[USER@]HOST[:PORT][/DATABASE]; of several with commas, the first that takes a connection")
	fs.String("context", "", "`name` of saved flags; see millrace context")
	fs.StringVar(&o.user, "user", "default", "`name` of a user who may do this")
	fs.String("password-file", "", "`file` with the password of --user; without it, "+passwordEnv+" or REDISCLI_AUTH has the password")
	fs.StringVarP(&o.output, "output", "o", "table", "output `format`: table (or text), wide (nothing is shortened), json, jsonl or yaml")
	fs.DurationVar(&o.timeout, "timeout", time.Minute, "give up after this `time`; 0 means never")
	fs.BoolVar(&o.yes, "yes", false, "do not ask before a step that cannot be undone")
	o.secure.flags(fs)
}

// command returns a subcommand with the flags of o. run gets its arguments, and a context that
// ends after --timeout.
func (o *operator) command(use, short string, args cobra.PositionalArgs, run func(ctx context.Context, cmd *cobra.Command, args []string) error) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: args, RunE: func(cmd *cobra.Command, args []string) error {
		if err := o.check(cmd.Flags()); err != nil {
			return err
		}
		if d, err := input.Duration(optional(args, 0)); err == nil && d > 0 && o.watch > 0 {
			return usageError("write --watch=%s", args[0])
		}
		return o.repeat(cmd, func(ctx context.Context) error { return run(ctx, cmd, args) })
	}}
	if cmd.Name() == "list" {
		cmd.Aliases = []string{"ls"}
		o.watchFlag(cmd)
	}
	o.flags(cmd.Flags())
	cmd.ValidArgsFunction = o.complete
	return cmd
}

func (o *operator) watchFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().DurationVar(&o.watch, "watch", 0, "show it again until Ctrl-C; another `time` needs the sign, as in --watch=5s")
	cmd.Flags().Lookup("watch").NoOptDefVal = "2s"
	return cmd
}

// repeat calls run with a context that ends after --timeout: once, or again and again with --watch.
func (o *operator) repeat(cmd *cobra.Command, run func(context.Context) error) error {
	for {
		ctx, cancel := context.WithTimeout(cmd.Context(), cmp.Or(o.timeout, math.MaxInt64))
		err := run(ctx)
		cancel()
		if o.watch <= 0 {
			return err
		}
		if cmd.Context().Err() == nil {
			report(cmd.ErrOrStderr(), err)
		}
		if !tick.Sleep(cmd.Context(), o.watch) {
			return nil
		}
		if o.forPeople() && isScreen(cmd.OutOrStdout()) {
			fmt.Fprint(cmd.OutOrStdout(), "\033[H\033[2J")
		}
	}
}

// endless takes the default of --timeout from a command whose time grows with the data.
func (o *operator) endless(cmd *cobra.Command) *cobra.Command {
	o.timeout, cmd.Flags().Lookup("timeout").DefValue = 0, "0s"
	return cmd
}

// check completes and checks the flags of o, and reads the password.
func (o *operator) check(fs *pflag.FlagSet) error {
	if o.offline != nil && o.offline() {
		return o.loadOutput(fs)
	}
	if err := o.load(fs); err != nil {
		return err
	}
	return o.checkAddr()
}

// checkAddr replaces each address in --addr by its HOST:PORT, and takes the user, TLS and the database from a URL.
func (o *operator) checkAddr() error {
	switch err := o.useNodes(o.addr); {
	case errors.Is(err, address.ErrPassword):
		return usageError("--addr: other users of this machine can read a password there; use --password-file")
	case err != nil:
		return usageError("--addr: %v", err)
	}
	return nil
}

// useNodes makes o connect to the nodes in a list such as --addr takes.
func (o *operator) useNodes(list string) error {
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
		o.database, o.selects = number, true
	}
	addrs := make([]string, len(nodes))
	for i, n := range nodes {
		addrs[i], o.user, o.secure.on = n.HostPort, cmp.Or(n.User, o.user), o.secure.on || n.TLS
	}
	o.addr = strings.Join(addrs, ",")
	return nil
}

// loadOutput completes and checks the flags that are not about the connection.
func (o *operator) loadOutput(fs *pflag.FlagSet) error {
	if err := fillFlags(fs, []string{"output", "timeout"}, flagInEnv); err != nil {
		return err
	}
	if o.output == "text" {
		o.output = "table"
	}
	if !slices.Contains([]string{"table", "wide", "json", "jsonl", "yaml"}, o.output) {
		return usageError("--output: %q is not table, wide, json, jsonl or yaml", o.output)
	}
	return nil
}

// load is check without --addr.
func (o *operator) load(fs *pflag.FlagSet) (err error) {
	if err := cmp.Or(o.loadOutput(fs), fillConnection(fs)); err != nil {
		return err
	}
	o.password, err = secretFile(fs, "password-file")
	o.passwordFrom = fs.Lookup("password-file").Value.String()
	for _, name := range []string{passwordEnv, "REDISCLI_AUTH"} {
		if o.password == "" {
			o.password, o.passwordFrom = os.Getenv(name), name
		}
	}
	return err
}

// do runs a subcommand of MILLRACE and stores its JSON in result.
func (o *operator) do(ctx context.Context, result any, words ...string) error {
	return o.with(ctx, func(c *admin.Conn) error { return c.Operate(result, words...) })
}

// connect returns a connection that has logged in, and that ends with ctx. Several goroutines may call it.
func (o *operator) connect(ctx context.Context) (*admin.Conn, error) {
	nc, err := o.dial(ctx)
	if err != nil {
		return nil, o.explain(o.addr, err)
	}
	c := admin.NewConn(ctx, nc, 0)
	if err = o.logIn(c); err == nil && o.selects {
		_, err = c.Do("SELECT", fmt.Sprint(o.database))
	}
	if err != nil {
		c.Close()
		return nil, o.explain(c.Addr(), err)
	}
	return c, nil
}

// logIn sends the password. Without one it still exchanges a command over TLS, because a node refuses
// a certificate only after the client's handshake is done, and a change must not be in doubt for that.
func (o *operator) logIn(c *admin.Conn) (err error) {
	switch {
	case o.password != "" || o.user != "default":
		_, err = c.Do("AUTH", o.user, o.password)
	case o.secure.on:
		if _, err = c.Do("PING"); admin.Refused(err, "NOAUTH", "NOPERM") {
			return nil
		}
	}
	return err
}

// with calls use with such a connection, and adds a remedy to its errors.
func (o *operator) with(ctx context.Context, use func(*admin.Conn) error) error {
	c, err := o.connect(ctx)
	if err == nil {
		defer c.Close()
		if err = use(c); errors.Is(err, admin.ErrNoReply) || admin.Refused(err, admin.NeedsTLS) {
			err = o.explain(c.Addr(), err)
		}
	}
	_, explained := errors.AsType[*causeError](err)
	switch {
	case admin.Refused(err, "NOAUTH"):
		return fmt.Errorf("%w Name a file with the password in --password-file", err)
	case explained || !errors.Is(err, admin.ErrNoReply):
		return err
	case errors.Is(err, admin.ErrInDoubt):
		if o.lacksLeader(ctx) {
			return fmt.Errorf("%w: a shard has no leader that answers", err)
		}
		return err
	case errors.Is(context.Cause(ctx), context.DeadlineExceeded):
		return &codeError{exitUnhealthy, fmt.Errorf("%s has not answered within %v (--timeout)", o.addr, o.timeout)}
	case ctx.Err() != nil:
		return errors.New("interrupted")
	case o.lacksLeader(ctx):
		return errNoLeader
	}
	return fmt.Errorf("%w: the node has stopped, or --addr wants the address for clients", err)
}

// errNoLeader stands for the error that a node withholds in a numbered database, where it closes the connection instead.
const errNoLeader = admin.Refusal("CLUSTERDOWN A shard has no leader that answers, and the node has closed the connection. See millrace status.")

// lacksLeader reports whether the node still answers, and misses the leader of a shard. It asks for a list, which any reader may.
func (o *operator) lacksLeader(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*statusTimeout)
	defer cancel()
	c, err := o.connect(ctx)
	if err != nil {
		return false
	}
	defer c.Close()
	l, err := c.Streams(admin.Query{Count: 1})
	return admin.Refused(err, "CLUSTERDOWN") || err == nil && len(l.Missing) > 0
}

// dialTimeout limits the connection to one address, so that the next one gets its turn.
const dialTimeout = 5 * time.Second

func (o *operator) dial(ctx context.Context) (nc net.Conn, err error) {
	conf, err := o.secure.config()
	if err != nil {
		return nil, err
	}
	plain := &net.Dialer{Timeout: dialTimeout}
	dial := plain.DialContext
	if conf != nil {
		dial = (&tls.Dialer{NetDialer: plain, Config: conf}).DialContext
	}
	for addr := range strings.SplitSeq(o.addr, ",") {
		if nc, err = dial(ctx, "tcp", addr); err == nil {
			return nc, nil
		}
	}
	// A node that freezes or dies in the handshake of TLS is away, as one that refuses the connection is.
	away := []error{context.DeadlineExceeded, context.Canceled, io.EOF, io.ErrUnexpectedEOF}
	if slices.Contains(away, err) {
		err = &net.OpError{Op: "handshake", Net: "tcp", Err: err}
	}
	return nil, fmt.Errorf("no node at %s: %w", cmp.Or(o.addrName, "--addr"), err)
}

// at returns an operator for another node of the cluster.
func (o *operator) at(n *admin.NodeStatus) *operator {
	there := *o
	there.addr = n.ClientAddr
	if o.secure.on || there.addr == "" {
		there.addr = n.ClientTLSAddr
	}
	return &there
}

// quietPause is the time between two lines of progress where there is no terminal.
const quietPause = 10 * time.Second

// wait calls look each second until it returns "", which means that nothing has to be waited for any
// more. It shows the other answers. If ctx ends before, the process ends with exitUnhealthy.
//
// The first look may start a change. The later ones must be safe to repeat, because they outlast the restart of a node.
func (o *operator) wait(ctx context.Context, look func() (waitsFor string, err error)) error {
	p := newProgress()
	defer p.end()
	shown := time.Time{}
	waitsFor, err := look()
	for err == nil && waitsFor != "" {
		if p.tty || time.Since(shown) >= quietPause {
			p.line("waiting: %s", waitsFor)
			shown = time.Now()
		}
		late := &codeError{exitUnhealthy, fmt.Errorf("not done within %v: %s", o.timeout, waitsFor)}
		if !tick.Sleep(ctx, time.Second) {
			return late
		}
		err = admin.Persist(ctx, admin.Away, func() error {
			waitsFor, err = look()
			return err
		})
		if admin.Away(err) && ctx.Err() != nil {
			return errors.Join(late, err)
		}
	}
	return err
}

// confirm asks on the terminal before a step that cannot be undone. Where there is no terminal,
// --yes is needed.
func (o *operator) confirm(cmd *cobra.Command, question string) error {
	if o.yes {
		return nil
	}
	if in, ok := cmd.InOrStdin().(*os.File); ok && !isTerminal(in) {
		return usageError("%s Nothing was done: add --yes to say so.", question)
	}
	fmt.Fprint(cmd.ErrOrStderr(), question, " [y/N] ")
	typed, answer := make(chan string, 1), ""
	go func() { // after Ctrl-C, it ends with the process
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n') // no answer is a no
		typed <- line
	}()
	select {
	case answer = <-typed:
	case <-cmd.Context().Done():
	}
	if a := strings.ToLower(strings.TrimSpace(answer)); a != "y" && a != "yes" {
		return errors.New("not confirmed, so that nothing was done")
	}
	return nil
}

// group returns a command that has only subcommands.
func group(use, short string, subs ...*cobra.Command) *cobra.Command {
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
