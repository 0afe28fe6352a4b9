package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

// NodeCommand returns millrace node.
func NodeCommand() *cobra.Command {
	return cli.Noun("node", "List the nodes, stop one safely, or take one out of the cluster; NODE is an ID, its first digits, a client address or self",
		nodeListCommand(), nodeDrainCommand(),
		nodeActionCommand("can-stop NODE", "Tell whether a node can be stopped now: exit code 0, or 3 if a shard would lose its majority", "CANSTOP"),
		nodeActionCommand("undrain NODE", "End drain or decommission: the node leads and gets replicas again", "UNDRAIN"),
		nodeDecommissionCommand(), nodeReplaceCommand(),
		nodeForgetCommand())
}

func nodeListCommand() *cobra.Command {
	var o cli.Operator
	return o.Command("list", "Show the state, the leaderships and the replicas of each node", cli.NoArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return changeNodes(ctx, &o, cmd, "LIST")
		})
}

func nodeActionCommand(use, short, action string) *cobra.Command {
	var o cli.Operator
	return o.Command(use, short, cli.OneArg, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		return changeNodes(ctx, &o, cmd, action, args[0])
	})
}

func nodeForgetCommand() *cobra.Command {
	var o cli.Operator
	lost := false
	cmd := o.Command("forget NODE", "Remove a dead node that holds no replicas; exit code 3 if a shard needs it", cli.OneArg,
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			if !lost {
				return changeNodes(ctx, &o, cmd, "FORGET", args[0])
			}
			if err := o.Confirm(cmd, "The replicas on the node are lost for good, and it can never come back."); err != nil {
				return err
			}
			return changeNodes(ctx, &o, cmd, "FORGET", args[0], "LOST")
		})
	cmd.Flags().BoolVar(&lost, "lost", false, "accept that the node never comes back with its replicas; refused while other nodes can get them")
	return cmd
}

func nodeDrainCommand() *cobra.Command {
	var o cli.Operator
	var check, wait bool
	var lasts, closing time.Duration
	cmd := o.Command("drain NODE", "Move all leaderships away from a node, and keep them away, so that it can be stopped; exit code 3 if a shard needs the node", cli.OneArg,
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			words := []string{"DRAIN", args[0]}
			switch {
			case check:
				return changeNodes(ctx, &o, cmd, "CANSTOP", args[0])
			case lasts < 0 || lasts > 0 && lasts < time.Second:
				return cli.UsageError("--for: %v is less than a second", lasts)
			case lasts > 0:
				words = append(words, fmt.Sprint(int64(lasts/time.Second)))
			}
			if wait {
				if err := whenSafe(ctx, &o, words); err != nil {
					return err
				}
				words = []string{"LIST"}
			}
			most := 0
			nodes, err := untilNodes(ctx, &o, words, func(n *admin.NodeStatus) string {
				if !n.Drained || n.Leads == 0 {
					return ""
				}
				most = max(most, n.Leads)
				return fmt.Sprintf("%s node %.8s still leads %d of %d shards", cli.Bar(uint64(most-n.Leads), uint64(most)), n.ID, n.Leads, most)
			})
			if err == nil && closing > 0 {
				ctx, cancel := context.WithTimeout(cmd.Context(), closing+o.Timeout)
				defer cancel()
				err = closeClients(ctx, &o, cmd.ErrOrStderr(), nodes, closing)
			}
			if err != nil {
				return err
			}
			return o.Print(cmd.OutOrStdout(), nodes, func(w io.Writer) error { return cli.PrintNodes(w, nodes) })
		})
	cmd.Flags().BoolVar(&check, "check", false, "change nothing, and only tell whether the node can be drained, as can-stop does")
	cmd.Flags().BoolVar(&wait, "wait", false, "while a shard needs the node or another node is drained, try again until --timeout")
	cmd.Flags().DurationVar(&lasts, "for", 0, "end the drain after this `time`; without it, millrace node undrain does")
	cmd.Flags().DurationVar(&closing, "close-clients", 0, "then close the node's present client connections one after the other within this `time`, so that clients go to other nodes; those that come back are served")
	return cmd
}

// whenSafe repeats an action of MILLRACE NODE while the cluster refuses it as not safe, or has no leader for its map.
func whenSafe(ctx context.Context, o *cli.Operator, words []string) error {
	return o.Wait(ctx, func() (string, error) {
		var nodes []admin.NodeStatus
		err := o.Do(ctx, &nodes, append([]string{"NODE"}, words...)...)
		if admin.Refused(err, "ERR "+admin.ErrUnsafe.Error(), "CLUSTERDOWN", "TRYAGAIN") {
			return strings.TrimPrefix(err.Error(), "ERR "), nil
		}
		return "", err
	})
}

func nodeDecommissionCommand() *cobra.Command {
	var o cli.Operator
	fewer := false
	cmd := nodeLeaveCommand(&o, "decommission NODE", "Move all replicas of a node to others, and remove it once it is stopped; exit code 3 if too few nodes would stay", cli.OneArg,
		func(args []string) []string {
			if fewer {
				return []string{"DECOMMISSION", args[0], "FEWER"}
			}
			return []string{"DECOMMISSION", args[0]}
		})
	cmd.Flags().BoolVar(&fewer, "allow-fewer-replicas", false, "go on although each shard loses a replica for good")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show which replicas and leaderships would move, or why it would be refused, and change nothing")
	return cmd
}

// showMoves is the dry run of a decommission. words are the node and the options.
func showMoves(ctx context.Context, o *cli.Operator, cmd *cobra.Command, words []string) error {
	var moves []admin.Move
	err := o.Do(ctx, &moves, append([]string{"NODE", "CANLEAVE"}, words...)...)
	if err != nil {
		return err
	}
	err = cli.PrintRows(o, cmd.OutOrStdout(), moves, columns.Of[admin.Move]{Head: "#SHARD,WOULD MOVE,#SIZE,TO,NOTE", Row: func(m admin.Move) []any {
		size := ""
		if m.Bytes > 0 {
			size = admin.Size(m.Bytes)
		}
		return []any{m.Shard, m.What, size, fmt.Sprintf("%.8s", m.To), m.Note}
	}})
	cmd.PrintErrln("This was a dry run: nothing has changed. The cluster may choose other nodes if their load or health changes.")
	return err
}

func nodeReplaceCommand() *cobra.Command {
	var o cli.Operator
	return nodeLeaveCommand(&o, "replace OLD NEW", "Move all replicas of a node, which may be dead, to another one, and remove it once it is stopped", cli.TwoArgs,
		func(args []string) []string { return []string{"REPLACE", args[0], args[1]} })
}

// nodeLeaveCommand returns a command after which a node leaves the cluster. words returns its action of
// MILLRACE NODE.
func nodeLeaveCommand(o *cli.Operator, use, short string, args cobra.PositionalArgs, words func(args []string) []string) *cobra.Command {
	var wait, force bool
	cmd := o.Command(use, short, args, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		all := uint64(0) // bytes at the first look
		awaited := make(map[string]bool)
		action := words(args)
		if force {
			action = append(action, "FORCE")
		}
		if action[0] == "REPLACE" {
			warnOfMissingTier(ctx, o, cmd, onlyTarget(args[1]))
		} else {
			warnOfMissingTier(ctx, o, cmd, targetsOfLeave(action[1:]))
		}
		if o.DryRun {
			return showMoves(ctx, o, cmd, action[1:])
		}
		return awaitNodes(ctx, o, cmd, action, func(n *admin.NodeStatus) string {
			why := n.Needed()
			switch {
			case awaited[n.ID] && n.State == "active": // success would tell a script to stop the node
				return fmt.Sprintf("node %.8s does not leave any more: millrace node undrain has kept it", n.ID)
			case !wait || n.State != "leaving" || why == "":
				return ""
			}
			awaited[n.ID] = true
			all = max(all, n.Bytes)
			text := fmt.Sprintf("node %.8s %s", n.ID, why)
			if all > 0 {
				text = fmt.Sprintf("%s %s of %s moved, %s", cli.Bar(all-n.Bytes, all), admin.Size(all-n.Bytes), admin.Size(all), text)
			}
			if n.WaitsFor != "" {
				text += ": " + n.WaitsFor
			}
			return text
		})
	})
	cmd.Flags().BoolVar(&force, "force", false, "go on although the replicas may find no room, or go to another locality")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the node holds no replicas and no vote, so that it can be stopped")
	return cmd
}

// changeNodes runs an action of MILLRACE NODE, and shows the nodes after it.
func changeNodes(ctx context.Context, o *cli.Operator, cmd *cobra.Command, words ...string) error {
	return awaitNodes(ctx, o, cmd, words, func(*admin.NodeStatus) string { return "" })
}

// closeClients closes the present client connections of the drained node evenly over a time, and tells log how many have come since.
// It asks that node itself.
func closeClients(ctx context.Context, o *cli.Operator, log io.Writer, nodes []admin.NodeStatus, over time.Duration) error {
	i := slices.IndexFunc(nodes, func(n admin.NodeStatus) bool { return n.Drained })
	if over <= 0 || i < 0 {
		return nil
	}
	there := o.At(&nodes[i])
	closeSome := func(most int) (left int, err error) {
		err = there.Do(ctx, &left, "NODE", "CLOSE", fmt.Sprint(most))
		return max(left-1, 0), err // without the connection that asks
	}
	end := time.Now().Add(over)
	all, err := closeSome(0)
	if err != nil || all == 0 {
		return err
	}
	left := all
	err = o.Wait(ctx, func() (string, error) {
		// A round takes a second, or longer if the node waits for workers. Later rounds make up for that.
		rounds := int(max(time.Until(end).Round(time.Second)/time.Second, 0)) + 1
		most := (left + rounds - 1) / rounds
		reported, err := closeSome(most)
		if err != nil {
			return "", err
		}
		left = min(reported, left-most) // a node of 1.2 also counts the clients that have come back
		if left == 0 {
			return "", nil
		}
		return fmt.Sprintf("%s %d of %d clients are connected", cli.Bar(uint64(all-left), uint64(all)), left, all), nil
	})
	if err != nil {
		return err
	}
	since, err := closeSome(0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(log, "The %d client connections that the node had are closed. New ones since then: %d. They stay open until the node stops.\n", all, since)
	return err
}

// awaitNodes runs an action of MILLRACE NODE, waits until busy returns "" for each node, and shows
// the nodes.
func awaitNodes(ctx context.Context, o *cli.Operator, cmd *cobra.Command, words []string, busy func(*admin.NodeStatus) string) error {
	nodes, err := untilNodes(ctx, o, words, busy)
	if err != nil {
		return err
	}
	return o.Print(cmd.OutOrStdout(), nodes, func(w io.Writer) error { return cli.PrintNodes(w, nodes) })
}

// untilNodes runs an action of MILLRACE NODE, waits until busy returns "" for each node, and returns
// the nodes.
func untilNodes(ctx context.Context, o *cli.Operator, words []string, busy func(*admin.NodeStatus) string) (nodes []admin.NodeStatus, err error) {
	err = o.Wait(ctx, func() (string, error) {
		nodes = nil
		err := o.Do(ctx, &nodes, append([]string{"NODE"}, words...)...)
		words = []string{"LIST"}
		if i := slices.IndexFunc(nodes, func(n admin.NodeStatus) bool { return busy(&n) != "" }); err == nil && i >= 0 {
			return busy(&nodes[i]), nil
		}
		return "", err
	})
	return nodes, err
}
