package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/node"
	"millrace/resp"
)

// operator operates a cluster with MILLRACE commands to the client port of any node. All
// subcommands that do so have its flags.
type operator struct {
	addr, user, password, output string
	timeout                      time.Duration
	yes                          bool
	secure                       clientTLS
}

func (o *operator) flags(fs *pflag.FlagSet) {
	fs.StringVar(&o.addr, "addr", node.DefaultConfig().ClientAddr, "client `address` of any node")
	fs.StringVar(&o.user, "user", "default", "`name` of a user who may do this")
	fs.String("password-file", "", "`file` with the password of --user; without it, "+passwordEnv+" or REDISCLI_AUTH has the password")
	fs.StringVarP(&o.output, "output", "o", "table", "output `format`: table or json")
	fs.DurationVar(&o.timeout, "timeout", time.Minute, "give up after this `time`")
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
		ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
		defer cancel()
		return run(ctx, cmd, args)
	}}
	o.flags(cmd.Flags())
	return cmd
}

// check checks the flags of o, and reads the password.
func (o *operator) check(fs *pflag.FlagSet) error {
	if _, _, err := net.SplitHostPort(o.addr); err != nil {
		return usageError("--addr: %q is not HOST:PORT", o.addr)
	}
	return o.checkOutput(fs)
}

// checkOutput does the same without --addr.
func (o *operator) checkOutput(fs *pflag.FlagSet) (err error) {
	if o.output != "table" && o.output != "json" {
		return usageError("--output: %q is not table or json", o.output)
	}
	o.password, err = secretFile(fs, "password-file")
	o.password = cmp.Or(o.password, os.Getenv(passwordEnv), os.Getenv("REDISCLI_AUTH"))
	return err
}

// do runs a subcommand of MILLRACE and stores its JSON in result. A refusal that protects data ends
// the process with exitUnsafe.
func (o *operator) do(ctx context.Context, result any, words ...string) error {
	nc, err := o.dial(ctx)
	if err != nil {
		return tlsHint(err)
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	replies := resp.NewValueReader(bufio.NewReader(nc), 0)
	if o.password != "" || o.user != "default" {
		if _, err := ask(nc, replies, "AUTH", o.user, o.password); err != nil {
			return err
		}
	}
	v, err := ask(nc, replies, append([]string{"MILLRACE"}, words...)...)
	if ctx.Err() != nil {
		return &codeError{exitUnhealthy, fmt.Errorf("%s has not answered within %v", o.addr, o.timeout)}
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(v.Str, result)
}

func (o *operator) dial(ctx context.Context) (net.Conn, error) {
	conf, err := o.secure.config()
	if err != nil {
		return nil, err
	}
	if conf != nil {
		return (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", o.addr)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", o.addr)
}

// ask sends a command and returns its reply. An error reply is returned as an error.
func ask(w io.Writer, replies *resp.ValueReader, words ...string) (resp.Value, error) {
	argv := make([][]byte, len(words))
	for i, word := range words {
		argv[i] = []byte(word)
	}
	if _, err := w.Write(resp.AppendCommand(nil, argv...)); err != nil {
		return resp.Value{}, err
	}
	v, err := replies.ReadValue()
	if _, foreign := errors.AsType[*resp.ProtocolError](err); foreign || errors.Is(err, io.EOF) {
		return v, fmt.Errorf("no reply in the Redis protocol (%w): --addr wants the address for clients", err)
	}
	if err != nil || !v.IsErr() {
		return v, err
	}
	text := strings.TrimPrefix(string(v.Str), "ERR ")
	if strings.HasPrefix(text, node.ErrUnsafe.Error()) {
		return v, &codeError{exitUnsafe, errors.New(text)}
	}
	return v, errors.New(text)
}

// quietPause is the time between two lines of progress where there is no terminal.
const quietPause = 10 * time.Second

// wait calls look each second until it returns "", which means that nothing has to be waited for any
// more. It shows the other answers. If ctx ends before, the process ends with exitUnhealthy.
func (o *operator) wait(ctx context.Context, look func() (waitsFor string, err error)) error {
	p := newProgress()
	defer p.end()
	shown := time.Time{}
	for {
		waitsFor, err := look()
		if err != nil || waitsFor == "" {
			return err
		}
		if p.tty || time.Since(shown) >= quietPause {
			p.line("waiting: %s", waitsFor)
			shown = time.Now()
		}
		select {
		case <-ctx.Done():
			return &codeError{exitUnhealthy, fmt.Errorf("not done within %v: %s", o.timeout, waitsFor)}
		case <-time.After(time.Second):
		}
	}
}

// confirm asks on the terminal before a step that cannot be undone. Where there is no terminal,
// --yes is needed.
func (o *operator) confirm(cmd *cobra.Command, question string) error {
	if o.yes {
		return nil
	}
	if in, ok := cmd.InOrStdin().(*os.File); ok && !isTerminal(in) {
		return usageError("%s Add --yes to say so.", question)
	}
	fmt.Fprint(cmd.ErrOrStderr(), question, " [y/N] ")
	answer, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n') // no answer is a no
	if a := strings.ToLower(strings.TrimSpace(answer)); a != "y" && a != "yes" {
		return errors.New("not confirmed, so that nothing was done")
	}
	return nil
}

// print writes a result as JSON, or with table.
func (o *operator) print(w io.Writer, result any, table func(io.Writer) error) error {
	if o.output == "table" {
		return table(w)
	}
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(result)
}

// group returns a command that has only subcommands.
func group(use, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: cobra.ArbitraryArgs, RunE: func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return usageError("unknown command %q; see %s --help", args[0], cmd.CommandPath())
		}
		return cmd.Help()
	}}
	cmd.AddCommand(subs...)
	return cmd
}
