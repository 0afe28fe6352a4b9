package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
)

// PerNode returns a subcommand that lists rows of one node, or of each with --all. A node that fails is named, and the
// others are still shown.
func PerNode[T any](use, short string, t columns.Of[T], node func(*T) *string, ask func(c *admin.Conn, args []string) ([]T, error)) *cobra.Command {
	var o Operator
	all := false
	cmd := o.Command(use, short, ArgsOfUse, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		rows := []T{}
		err := o.EachNode(ctx, all, func(addr string, c *admin.Conn) error {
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
		return cmp.Or(PrintRows(&o, cmd.OutOrStdout(), rows, t), err)
	})
	cmd.Flags().BoolVar(&all, "all", false, "of all nodes, instead of the one at --addr")
	return cmd
}

// nodeTimeout limits the time for one of several nodes.
const nodeTimeout = 10 * time.Second

// EachNode calls use for the node at --addr, or for all nodes.
func (o *Operator) EachNode(ctx context.Context, all bool, use func(addr string, c *admin.Conn) error) error {
	if !all {
		return o.With(ctx, func(c *admin.Conn) error { return use(c.Addr(), c) })
	}
	var st admin.Status
	if err := o.Do(ctx, &st, "STATUS"); err != nil {
		return err
	}
	if len(st.Nodes) == 0 {
		return Incomplete("the node at --addr knows no nodes yet: " + st.Why())
	}
	var failed []error
	for _, n := range st.Nodes {
		there := o.At(&n)
		there.Timeout = nodeTimeout
		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		if err := there.EachNode(ctx, false, use); err != nil {
			failed = append(failed, fmt.Errorf("node %.8s: %w", n.ID, err))
		}
		cancel()
	}
	return errors.Join(failed...)
}
