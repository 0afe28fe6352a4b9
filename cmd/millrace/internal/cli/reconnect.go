package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
)

// Lasting is Verb for a subcommand that may run for long, and so goes on after the restart of a node.
// See [admin.Conn.Reconnect] for the commands that run may send.
func (o *Operator) Lasting(use, short string, run func(*Invocation) error) *cobra.Command {
	return o.Verb(use, short, func(in *Invocation) error {
		o.Reconnect(in.Ctx, in.Ctx, in.Cmd, in.Conn)
		return run(in)
	})
}

// Reconnect lets c go on through the addresses of o in turn, until ctx ends. New connections end with connCtx.
func (o *Operator) Reconnect(ctx, connCtx context.Context, cmd *cobra.Command, c *admin.Conn) {
	next := *o
	dial := func() (*admin.Conn, error) {
		next.Rotate()
		return next.Connect(connCtx)
	}
	c.Reconnect(ctx, dial, func(cause error) {
		NewProgress().End()
		cmd.PrintErrln("a node or a leader is away, so the command connects again and goes on:", cause)
	})
}

// Rotate moves the first address to the end, because its node may accept connections and still be of no use.
func (o *Operator) Rotate() {
	if first, rest, ok := strings.Cut(o.Addr, ","); ok {
		o.Addr = rest + "," + first
	}
}
