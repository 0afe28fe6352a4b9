package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
)

// lasting is verb for a subcommand that may run for long, and so goes on after the restart of a node.
// See [admin.Conn.Reconnect] for the commands that run may send.
func (o *operator) lasting(use, short string, run func(*invocation) error) *cobra.Command {
	return o.verb(use, short, func(in *invocation) error {
		o.reconnect(in.ctx, in.ctx, in.cmd, in.Conn)
		return run(in)
	})
}

// reconnect lets c go on through the addresses of o in turn, until ctx ends. New connections end with connCtx.
func (o *operator) reconnect(ctx, connCtx context.Context, cmd *cobra.Command, c *admin.Conn) {
	next := *o
	dial := func() (*admin.Conn, error) {
		next.rotate()
		return next.connect(connCtx)
	}
	c.Reconnect(ctx, dial, func(cause error) {
		newProgress().end()
		cmd.PrintErrln("a node or a leader is away, so the command connects again and goes on:", cause)
	})
}

// rotate moves the first address to the end, because its node may accept connections and still be of no use.
func (o *operator) rotate() {
	if first, rest, ok := strings.Cut(o.addr, ","); ok {
		o.addr = rest + "," + first
	}
}
