package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
)

// perNode returns a subcommand that lists rows of one node, or of each with --all. A node that fails is named, and the
// others are still shown.
func perNode[T any](use, short string, t columns.Of[T], node func(*T) *string, ask func(c *admin.Conn, args []string) ([]T, error)) *cobra.Command {
	var o operator
	all := false
	cmd := o.command(use, short, argsOfUse, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		rows := []T{}
		err := o.eachNode(ctx, all, func(addr string, c *admin.Conn) error {
			some, err := ask(c, args)
			for i := range some {
				*node(&some[i]) = addr
			}
			rows = append(rows, some...)
			return err
		})
		if err != nil && len(rows) == 0 {
			return err
		}
		return cmp.Or(printRows(&o, cmd.OutOrStdout(), rows, t), err)
	})
	cmd.Flags().BoolVar(&all, "all", false, "of all nodes, instead of the one at --addr")
	return cmd
}

// nodeTimeout limits the time for one of several nodes.
const nodeTimeout = 10 * time.Second

// eachNode calls use for the node at --addr, or for all nodes.
func (o *operator) eachNode(ctx context.Context, all bool, use func(addr string, c *admin.Conn) error) error {
	if !all {
		return o.with(ctx, func(c *admin.Conn) error { return use(c.Addr(), c) })
	}
	var st admin.Status
	if err := o.do(ctx, &st, "STATUS"); err != nil {
		return err
	}
	if len(st.Nodes) == 0 {
		return incomplete("the node at --addr knows no nodes yet: " + st.Why())
	}
	var failed []error
	for _, n := range st.Nodes {
		there := o.at(&n)
		there.timeout = nodeTimeout
		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		if err := there.eachNode(ctx, false, use); err != nil {
			failed = append(failed, fmt.Errorf("node %.8s: %w", n.ID, err))
		}
		cancel()
	}
	return errors.Join(failed...)
}

func clientCommand() *cobra.Command {
	var o operator
	byID := func(use, short, effect string, words ...string) *cobra.Command {
		return o.change(use, short, false, func(in *invocation) (admin.Plan, error) {
			clients, err := in.Clients()
			i := slices.IndexFunc(clients, func(c admin.Client) bool { return fmt.Sprint(c.ID) == in.args[0] })
			if i < 0 {
				return admin.Plan{}, cmp.Or(err, fmt.Errorf("the node at --addr has no client %s", in.args[0]))
			}
			return admin.Plan{Words: append(words, in.args[0]), Effect: fmt.Sprintf(effect, clients[i].Addr)}, nil
		})
	}
	return group("client", "List the clients of a node, close one, or end its blocking call",
		perNode("list", "Show the clients", columns.Clients, func(c *admin.Client) *string { return &c.Node },
			func(c *admin.Conn, _ []string) ([]admin.Client, error) { return c.Clients() }),
		byID("kill ID", "Close the connection of a client of the node at --addr", "Closes the connection from %s.", "CLIENT", "KILL", "ID"),
		byID("unblock ID", "End the blocking call of such a client, as if its time was over", "Ends the blocking call from %s, if there is one.", "CLIENT", "UNBLOCK"))
}

func slowLogCommand() *cobra.Command {
	count := 0
	cmd := perNode("slowlog", "Show the newest slow commands", columns.Of[admin.Slow]{Head: "TIME (UTC),#TOOK,NODE,CLIENT,COMMAND", Row: func(s admin.Slow) []any {
		return []any{s.Time.Format(time.DateTime), admin.Seconds(s.Seconds), s.Node, s.Client, s.Command}
	}}, func(s *admin.Slow) *string { return &s.Node }, func(c *admin.Conn, _ []string) ([]admin.Slow, error) { return c.SlowLog(count) })
	cmd.Flags().IntVar(&count, "count", 20, "`number` of commands of each node")
	return cmd
}

func eventsCommand() *cobra.Command {
	var o operator
	count := 0
	cmd := o.watchFlag(o.verb("events", "Show the last elections, moves and warnings of all nodes", func(in *invocation) error {
		var events admin.Events
		if err := in.Operate(&events, "EVENTS", "COUNT", strconv.Itoa(count)); err != nil {
			return err
		}
		return cmp.Or(printRows(&o, in.out, events.Rows, columns.Of[admin.Event]{Head: "TIME (UTC),NODE,LEVEL,EVENT", Row: func(e admin.Event) []any {
			return []any{e.Time(), fmt.Sprintf("%.8s", e.Node), e.Level, e.Sentence()}
		}}), incomplete(admin.Silent(events.Missing)))
	}))
	cmd.Flags().IntVar(&count, "count", 50, "`number` of events, at most 1000")
	return cmd
}
