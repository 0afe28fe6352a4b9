package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
)

// ShardCommand returns millrace shard.
func ShardCommand() *cobra.Command {
	return cli.Noun("shard", "List the shards with their load, move one, or split one while clients use it", shardListCommand(),
		shardTransferCommand(), shardMoveCommand(),
		shardActionCommand("pin SHARD", "Keep the replicas and the leader of a shard where they are; the leader still follows leader-locality", "PIN"),
		shardActionCommand("unpin SHARD", "Let a shard move again when the nodes are uneven", "UNPIN"),
		shardSplitCommand(),
		shardActionCommand("unsplit SHARD", "Take back a split that still waits for replicas", "UNSPLIT"))
}

func shardListCommand() *cobra.Command {
	var o cli.Operator
	return o.Command("list", "Show the slots, the size, the load, the leader and the replicas of each shard", cli.NoArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return showShards(ctx, &o, cmd, "LIST")
		})
}

// shardActionCommand returns a command that sends a shard with an action of MILLRACE SHARD.
func shardActionCommand(use, short, action string) *cobra.Command {
	var o cli.Operator
	return o.Command(use, short, cli.OneArg, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		return showShards(ctx, &o, cmd, action, args[0])
	})
}

func shardTransferCommand() *cobra.Command {
	var o cli.Operator
	return o.Command("transfer SHARD NODE", "Let a replica lead a shard now; exit code 3 if it cannot. pin keeps it there", cli.TwoArgs,
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			warnOfMissingTier(ctx, &o, cmd, onlyTarget(args[1]))
			return showShards(ctx, &o, cmd, "TRANSFER", args[0], args[1])
		})
}

func shardMoveCommand() *cobra.Command {
	var o cli.Operator
	wait := false
	cmd := o.Command("move SHARD FROM TO", "Move a replica of a shard from a node to another one, and pin the shard; exit code 3 if that node cannot take it",
		func(cmd *cobra.Command, args []string) error { return cli.NumArgs(cmd, args, 3) },
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			warnOfMissingTier(ctx, &o, cmd, onlyTarget(args[2]))
			words := append([]string{"SHARD", "MOVE"}, args...)
			var shards []admin.ShardStatus
			err := o.Wait(ctx, func() (string, error) {
				shards = nil
				err := o.Do(ctx, &shards, words...)
				words = []string{"SHARD", "LIST"}
				if !wait {
					return "", err
				}
				return moveWaitsFor(args[0], shards), err
			})
			if err != nil {
				return err
			}
			return o.Print(cmd.OutOrStdout(), shards, func(w io.Writer) error { return printShards(w, shards) })
		})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the new replica has its copy and its vote, and the old one is gone")
	return cmd
}

// moveWaitsFor returns what the move of a replica waits for, or "" if it is done.
func moveWaitsFor(id string, shards []admin.ShardStatus) string {
	i := slices.IndexFunc(shards, func(s admin.ShardStatus) bool { return fmt.Sprint(s.ID) == id })
	switch {
	case i < 0:
		return ""
	case shards[i].Leader == "":
		return fmt.Sprintf("shard %s has no leader that answers", id)
	case shards[i].Unsettled != "":
		return fmt.Sprintf("shard %s %s", id, shards[i].Unsettled)
	}
	return ""
}

// showShards runs an action of MILLRACE SHARD, and shows the shards after it.
func showShards(ctx context.Context, o *cli.Operator, cmd *cobra.Command, words ...string) error {
	var shards []admin.ShardStatus
	if err := o.Do(ctx, &shards, append([]string{"SHARD"}, words...)...); err != nil {
		return err
	}
	return o.Print(cmd.OutOrStdout(), shards, func(w io.Writer) error { return printShards(w, shards) })
}

func shardSplitCommand() *cobra.Command {
	var o cli.Operator
	at, by := -1, ""
	cmd := o.Command("split SHARD", "Split a shard into two, which cannot be undone, and wait until both have leaders", cli.OneArg,
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			words := []string{"SHARD", "SPLIT", args[0]}
			switch {
			case by != "" && (at >= 0 || by != "bytes" && by != "load"):
				return cli.UsageError("--by is bytes or load, and excludes --at")
			case by != "":
				words = append(words, by)
			case at >= 0:
				words = append(words, strconv.Itoa(at))
			}
			var shards []admin.ShardStatus
			err := o.Wait(ctx, func() (string, error) {
				shards = nil
				err := o.Do(ctx, &shards, words...)
				words = []string{"SHARD", "LIST"}
				return splitWaitsFor(args[0], shards), err
			})
			if err != nil {
				return err
			}
			return o.Print(cmd.OutOrStdout(), shards, func(w io.Writer) error { return printShards(w, shards) })
		})
	cmd.Flags().StringVar(&by, "by", "", "give both halves as many bytes, or the same load: bytes or load")
	cmd.Flags().IntVar(&at, "at", -1, "first `slot` of the right half, a multiple of 64; by default, both halves get about as many bytes")
	return cmd
}

// splitWaitsFor returns what the split of a shard waits for, or "" if it is done.
func splitWaitsFor(id string, shards []admin.ShardStatus) string {
	if i := slices.IndexFunc(shards, func(s admin.ShardStatus) bool { return fmt.Sprint(s.ID) == id }); i >= 0 {
		s := &shards[i]
		for _, r := range s.Replicas {
			if !r.Reached || r.Lag > 0 {
				return fmt.Sprintf("shard %d is split when all its replicas have caught up; the one on node %.8s has not", s.ID, r.Node)
			}
		}
		return fmt.Sprintf("shard %d is about to be split at slot %d", s.ID, s.Cut)
	}
	if i := slices.IndexFunc(shards, func(s admin.ShardStatus) bool { return s.Leader == "" }); i >= 0 {
		return fmt.Sprintf("shard %d has no leader yet", shards[i].ID)
	}
	return ""
}

// hotShare is the part of a shard's calls from which on its busiest slot is shown.
const hotShare = 0.25

func printShards(w io.Writer, shards []admin.ShardStatus) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "SHARD\tSLOTS\tSIZE\tBUSY\tCALLS/S\tBYTES/S\tHOT SLOT\tLEADER\tREPLICAS\tNOTES")
	for _, s := range shards {
		var replicas []string
		for _, r := range s.Replicas {
			replicas = append(replicas, fmt.Sprintf("%.8s", r.Node))
		}
		var notes []string
		if s.Cut > 0 {
			notes = append(notes, fmt.Sprintf("split at %d", s.Cut))
		}
		if s.Pinned {
			notes = append(notes, "pinned")
		}
		busy, calls, bytes, hot := "-", "-", "-", "-" // a new leader has not measured anything yet
		if l := &s.Load; l.Seconds > 0 {
			busy, calls, bytes = fmt.Sprintf("%.0f %%", 100*l.Busy), fmt.Sprintf("%.0f", l.Calls), admin.Size(uint64(l.Bytes))
			if l.HotShare >= hotShare {
				hot = fmt.Sprintf("%d: %.0f %%", l.HotSlot, 100*l.HotShare)
			}
		}
		fmt.Fprintf(t, "%d\t%d-%d\t%s\t%s\t%s\t%s\t%s\t%.8s\t%s\t%s\n", s.ID, s.FirstSlot, s.LastSlot, admin.Size(s.Bytes), busy, calls, bytes, hot,
			cli.OrDash(s.Leader), strings.Join(replicas, ","), cli.OrDash(strings.Join(notes, ", ")))
	}
	return t.Flush()
}
