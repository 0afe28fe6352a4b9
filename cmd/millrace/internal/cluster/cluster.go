package cluster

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
	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/input"
)

// Command returns millrace cluster.
func Command() *cobra.Command {
	return cli.Noun("cluster", "Operate the cluster as one", clusterShowCommand(), clusterSetCommand(), clusterResetTimeCommand(), clusterConfirmCommand(), clusterVacuumCommand(), cli.Noun("upgrade", "Change the version of all nodes, with a way back until the end",
		upgradeStatusCommand(), upgradeFinalizeCommand(), upgradeAutoCommand()),
		cli.Noun("secret", "Change the secret with which nodes prove themselves", secretRotateCommand()))
}

func clusterShowCommand() *cobra.Command {
	var o cli.Operator
	return o.Command("show", "Show the settings of the cluster, and what it waits for", cli.NoArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return awaitCluster(ctx, &o, cmd, false, "SHOW")
		})
}

func clusterConfirmCommand() *cobra.Command {
	var o cli.Operator
	return o.Change("confirm", "Keep a cluster of one node that reports cluster-mistaken, and let it take writes", true, func(*cli.Invocation) (admin.Plan, error) {
		return admin.Plan{
			Words:  []string{"MILLRACE", "CLUSTER", "CONFIRM"},
			Effect: "Lets this node take writes as a cluster of its own, for good. If its clients expect another cluster at this address, that cluster lacks their writes.",
		}, nil
	})
}

func clusterSetCommand() *cobra.Command {
	var o cli.Operator
	fewer, wait := false, false
	cmd := o.Command("set SETTING VALUE", "Change replicas, balance, leader-locality, auto-split, snapshot-rate, moves, flushdb or tier-grace; exit code 3 if shards would lose replicas", cli.TwoArgs,
		func(ctx context.Context, cmd *cobra.Command, args []string) error {
			words := []string{"SET", args[0], args[1]}
			if fewer {
				words = append(words, "FEWER")
			}
			return awaitCluster(ctx, &o, cmd, wait, words...)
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

// Report is the answer to MILLRACE CLUSTER.
type Report struct {
	admin.Cluster
	FlushDB        bool   `json:"flushdb"`
	LeaderLocality string `json:"leader_locality,omitempty"`
	LeaderAway     string `json:"leader_away,omitempty"`
}

// awaitCluster runs an action of MILLRACE CLUSTER, waits until the cluster is as it should be if wait
// says so, and shows the settings.
func awaitCluster(ctx context.Context, o *cli.Operator, cmd *cobra.Command, wait bool, words ...string) error {
	var c Report
	setsReplicas := len(words) > 1 && strings.EqualFold(words[1], "replicas")
	setsLeaders := len(words) > 1 && strings.EqualFold(words[1], "leader-locality")
	err := o.Wait(ctx, func() (string, error) {
		c = Report{}
		err := o.Do(ctx, &c, append([]string{"CLUSTER"}, words...)...)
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
	return o.Print(cmd.OutOrStdout(), &c, func(w io.Writer) error {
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
