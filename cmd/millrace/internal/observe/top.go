package observe

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/top"
	"millrace/internal/base/tick"
)

// TopCommand returns millrace top.
func TopCommand() *cobra.Command {
	var o cli.Operator
	var choice top.Choice
	once := false
	cmd := o.Endless(o.Command("top", "Watch the cluster in a terminal: nodes, shards, streams, groups, clients and job queues", cli.NoArgs, func(ctx context.Context, cmd *cobra.Command, _ []string) error {
		if !slices.Contains(top.Views, choice.View) {
			return cli.UsageError("--view: %q is not one of %s", choice.View, strings.Join(top.Views, ", "))
		}
		look, out := looker(ctx, &o), cmd.OutOrStdout()
		for frames := 0; ; frames++ {
			var s top.Sample
			err := admin.Persist(ctx, func(err error) bool { return frames > 0 && admin.Away(err) }, func() (err error) {
				s, err = look(choice)
				return err
			})
			switch {
			case ctx.Err() != nil && !once:
				return nil
			case err != nil:
				return err
			case !once && o.ForPeople() && cli.IsScreen(out):
				return top.Run(ctx, choice, s, look)
			}
			err = o.Print(out, s, func(w io.Writer) error { _, err := fmt.Fprintln(w, top.Plain(choice, s)); return err })
			if err != nil || once || !tick.Sleep(ctx, top.Interval) {
				return err
			}
		}
	}))
	cmd.Flags().StringVar(&choice.View, "view", top.Views[0], "`name` of the first view: "+strings.Join(top.Views, ", "))
	cmd.Flags().BoolVar(&once, "once", false, "print one frame and end")
	return cmd
}

// looker returns a function that takes a sample. It remembers the other nodes, so that top outlives the one at --addr.
func looker(ctx context.Context, o *cli.Operator) func(top.Choice) (top.Sample, error) {
	door := *o
	door.Timeout = 2 * cli.StatusTimeout
	return func(choice top.Choice) (s top.Sample, err error) {
		ctx, cancel := context.WithTimeout(ctx, door.Timeout)
		defer cancel()
		if err = door.With(ctx, func(c *admin.Conn) error { return s.Take(c, choice) }); err != nil {
			door.Rotate()
		}
		for _, n := range s.Status.Nodes {
			if addr := o.At(&n).Addr; !slices.Contains(strings.Split(door.Addr, ","), addr) {
				door.Addr += "," + addr
			}
		}
		return s, err
	}
}
