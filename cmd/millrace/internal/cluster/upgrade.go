package cluster

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/input"
	"millrace/node"
)

func upgradeStatusCommand() *cobra.Command {
	var o cli.Operator
	wait := false
	cmd := o.Command("status", "Show the version of each node, and whether the upgrade can be finalized", cli.NoArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			var u node.Upgrade
			err := o.Wait(ctx, func() (string, error) {
				err := o.Do(ctx, &u, "UPGRADE", "STATUS")
				if !wait {
					return "", err
				}
				return u.Mixed, err
			})
			if err != nil {
				return err
			}
			return o.Print(cmd.OutOrStdout(), &u, upgradeTable(&u))
		})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until all nodes have the same version")
	return cmd
}

func upgradeFinalizeCommand() *cobra.Command {
	var o cli.Operator
	return o.Command("finalize", "End the upgrade: no node can go back to the version before", cli.NoArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if err := o.Confirm(cmd, "After this, no node can run the version before any more."); err != nil {
				return err
			}
			return changeUpgrade(ctx, &o, cmd, "FINALIZE")
		})
}

func upgradeAutoCommand() *cobra.Command {
	var o cli.Operator
	return o.Command("auto on|off", "Finalize each upgrade as soon as all nodes have the new version, or only by hand", cli.OneArg,
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			on, err := input.Bool(args[0])
			if err != nil {
				return cli.UsageError("%q is neither on nor off", args[0])
			}
			return changeUpgrade(ctx, &o, cmd, "AUTO", cli.OnOff[on])
		})
}

// changeUpgrade runs an action of MILLRACE UPGRADE, and shows how things are after it.
func changeUpgrade(ctx context.Context, o *cli.Operator, cmd *cobra.Command, words ...string) error {
	var u node.Upgrade
	if err := o.Do(ctx, &u, append([]string{"UPGRADE"}, words...)...); err != nil {
		return err
	}
	return o.Print(cmd.OutOrStdout(), &u, upgradeTable(&u))
}

// upgradeTable returns a function that prints u for people.
func upgradeTable(u *node.Upgrade) func(io.Writer) error {
	return func(w io.Writer) error {
		auto := "by hand"
		if u.AutoFinalize {
			auto = "automatically"
		}
		fmt.Fprintf(w, "feature level %d, since version %s; upgrades are finalized %s\n", u.Level, u.Release, auto)
		if u.Blocked == "" {
			fmt.Fprintf(w, "all nodes serve level %d: try the new version, then run millrace cluster upgrade finalize\n", u.Level+1)
		}
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(t, "\nNODE\tVERSION\tLEVELS\tALIVE")
		for _, n := range u.Nodes {
			fmt.Fprintf(t, "%.8s\t%s\t%s\t%v\n", n.ID, n.Release, n.Levels, n.Alive)
		}
		return t.Flush()
	}
}
