package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/internal/base/input"
	"millrace/node"
)

func clusterCommand() *cobra.Command {
	return group("cluster", "Operate the cluster as one", clusterShowCommand(), clusterSetCommand(), clusterResetTimeCommand(), clusterConfirmCommand(), group("upgrade", "Change the version of all nodes, with a way back until the end",
		upgradeStatusCommand(), upgradeFinalizeCommand(), upgradeAutoCommand()),
		group("secret", "Change the secret with which nodes prove themselves", secretRotateCommand()))
}

func clusterShowCommand() *cobra.Command {
	var o operator
	return o.command("show", "Show the settings of the cluster, and what it waits for", noArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return o.awaitCluster(ctx, cmd, false, "SHOW")
		})
}

func clusterConfirmCommand() *cobra.Command {
	var o operator
	return o.change("confirm", "Keep a cluster of one node that reports cluster-mistaken, and let it take writes", true, func(*invocation) (admin.Plan, error) {
		return admin.Plan{
			Words:  []string{"MILLRACE", "CLUSTER", "CONFIRM"},
			Effect: "Lets this node take writes as a cluster of its own, for good. If its clients expect another cluster at this address, that cluster lacks their writes.",
		}, nil
	})
}

func clusterSetCommand() *cobra.Command {
	var o operator
	fewer, wait := false, false
	cmd := o.command("set SETTING VALUE", "Change replicas, balance, leader-locality, auto-split, snapshot-rate, moves, flushdb or tier-grace; exit code 3 if shards would lose replicas", twoArgs,
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			words := []string{"SET", args[0], args[1]}
			if fewer {
				words = append(words, "FEWER")
			}
			return o.awaitCluster(ctx, cmd, wait, words...)
		})
	cmd.Long = `Change a setting of the whole cluster while it runs.

  replicas 1..5             the number of copies of each shard; exit code 3 if shards would lose some
  balance off|counts|load   whether nodes are made even by numbers of shards, or by bytes and busy time too
  leader-locality zone=a    where the leaders stay while a healthy replica is there; off takes that back
  auto-split off|advise|on  whether status names shards that are too busy or too large, or they are split
  snapshot-rate 64MiB       the bytes that each node may send in a second when it copies shards
  moves on|paused           while moves are paused, new replicas wait for their copies
  flushdb on|off            whether FLUSHDB works in the databases 1 to 15; a node with --enable-flush always allows it
  tier-grace 1h             how long an object of tiered storage stays in the bucket after its last use; at least 1s`
	cmd.Flags().BoolVar(&fewer, "allow-fewer-replicas", false, "go on although each shard loses replicas")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until every shard has its replicas, and its leader in the leader-locality; exit code 10 if nodes for that are missing until --timeout")
	return cmd
}

// clusterReport is the answer to MILLRACE CLUSTER.
type clusterReport struct {
	admin.Cluster
	FlushDB        bool   `json:"flushdb"`
	LeaderLocality string `json:"leader_locality,omitempty"`
	LeaderAway     string `json:"leader_away,omitempty"`
}

// awaitCluster runs an action of MILLRACE CLUSTER, waits until the cluster is as it should be if wait
// says so, and shows the settings.
func (o *operator) awaitCluster(ctx context.Context, cmd *cobra.Command, wait bool, words ...string) error {
	var c clusterReport
	setsReplicas := len(words) > 1 && strings.EqualFold(words[1], "replicas")
	setsLeaders := len(words) > 1 && strings.EqualFold(words[1], "leader-locality")
	err := o.wait(ctx, func() (string, error) {
		c = clusterReport{}
		err := o.do(ctx, &c, append([]string{"CLUSTER"}, words...)...)
		words = []string{"SHOW"}
		switch {
		case !wait:
			return "", err
		case setsReplicas: // also in a small cluster that is healthy with fewer copies
			return cmp.Or(c.LacksNodes(), c.WaitsFor), err
		case setsLeaders:
			return cmp.Or(c.WaitsFor, c.LeaderAway), err
		}
		return c.WaitsFor, err
	})
	if err != nil {
		return err
	}
	return o.print(cmd.OutOrStdout(), &c, func(w io.Writer) error {
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintf(t, "cluster\t%s\nfeature level\t%d\nshards\t%d\nreplicas\t%d\nactive nodes\t%d\nbalance\t%s\nauto-split\t%s\n", c.ID, c.Level, c.Shards, c.Replicas, c.Nodes, c.Balance, c.AutoSplit)
		moves := "on"
		if c.MovesPaused {
			moves = "paused"
		}
		fmt.Fprintf(t, "snapshot-rate\t%s/s\nmoves\t%s\n", input.FormatSize(c.SnapshotRate), moves)
		flushDB := "off"
		if c.FlushDB {
			flushDB = "on"
		}
		fmt.Fprintf(t, "flushdb\t%s\n", flushDB)
		if c.TierGraceMS != 0 {
			fmt.Fprintf(t, "tier-grace\t%s\n", input.FormatDuration(time.Duration(c.TierGraceMS)*time.Millisecond))
		}
		if c.LeaderLocality != "" {
			fmt.Fprintf(t, "leader-locality\t%s\n", c.LeaderLocality)
		}
		if waits := cmp.Or(c.WaitsFor, c.LeaderAway); waits != "" {
			fmt.Fprintf(t, "waits\t%s\n", waits)
		}
		return t.Flush()
	})
}

func upgradeStatusCommand() *cobra.Command {
	var o operator
	wait := false
	cmd := o.command("status", "Show the version of each node, and whether the upgrade can be finalized", noArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			var u node.Upgrade
			err := o.wait(ctx, func() (string, error) {
				err := o.do(ctx, &u, "UPGRADE", "STATUS")
				if !wait {
					return "", err
				}
				return u.Mixed, err
			})
			if err != nil {
				return err
			}
			return o.print(cmd.OutOrStdout(), &u, upgradeTable(&u))
		})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until all nodes have the same version")
	return cmd
}

func upgradeFinalizeCommand() *cobra.Command {
	var o operator
	return o.command("finalize", "End the upgrade: no node can go back to the version before", noArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if err := o.confirm(cmd, "After this, no node can run the version before any more."); err != nil {
				return err
			}
			return o.changeUpgrade(ctx, cmd, "FINALIZE")
		})
}

func upgradeAutoCommand() *cobra.Command {
	var o operator
	return o.command("auto on|off", "Finalize each upgrade as soon as all nodes have the new version, or only by hand", oneArg,
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			on, err := input.Bool(args[0])
			if err != nil {
				return usageError("%q is neither on nor off", args[0])
			}
			return o.changeUpgrade(ctx, cmd, "AUTO", onOff[on])
		})
}

// changeUpgrade runs an action of MILLRACE UPGRADE, and shows how things are after it.
func (o *operator) changeUpgrade(ctx context.Context, cmd *cobra.Command, words ...string) error {
	var u node.Upgrade
	if err := o.do(ctx, &u, append([]string{"UPGRADE"}, words...)...); err != nil {
		return err
	}
	return o.print(cmd.OutOrStdout(), &u, upgradeTable(&u))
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
