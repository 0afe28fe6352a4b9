package repair

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/textfile"
	"millrace/node/offline"
)

// RecoverCommand returns millrace recover.
func RecoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Continue after a majority of replicas is lost for good, or with a record that cannot be applied",
		Long: `Continue with the surviving nodes after a majority of a shard's replicas is lost for
good. Data that only the lost nodes had is gone. docs/how-to/recovery.md describes the whole
procedure. In short, with all nodes stopped:

  millrace recover survey --data DIR > survey-1.json    on each survivor
  millrace recover plan survey-*.json > plan.json       once
  millrace recover apply --data DIR --plan plan.json    on each survivor

Never start a lost node again with its old data directory.

A shard that has halted because a record cannot be applied goes on after
"millrace recover skip" on the node of each replica.`,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(surveyCommand(), planCommand(), applyCommand(), skipCommand())
	return cmd
}

// writeJSON writes v as JSON to the command's output.
func writeJSON(cmd *cobra.Command, v any) error {
	enc := json.NewEncoder(cmd.OutOrStdout())
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// readJSON reads a file that writeJSON wrote. It refuses unknown fields.
func readJSON(path string, v any) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	dec := json.NewDecoder(textfile.NewReader(f))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func surveyCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "survey --data DIR",
		Short: "Print a report of the data on a survivor, without changing it",
		Args:  cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return cli.UsageError("--data is required")
			}
			return cli.UntilInterrupted(cmd.Context(), func() error {
				s, err := offline.MakeSurvey(dir)
				if err != nil {
					return err
				}
				return writeJSON(cmd, s)
			})
		},
	}
	cmd.Flags().StringVar(&dir, "data", "", "data `directory` (required)")
	return cmd
}

func planCommand() *cobra.Command {
	var accept bool
	cmd := &cobra.Command{
		Use:   "plan SURVEY…",
		Short: "Choose from all surveys the replica from which each shard continues",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.UsageError("name the survey files of all survivors")
			}
			surveys := make([]offline.Survey, len(args))
			for i, path := range args {
				if err := readJSON(path, &surveys[i]); err != nil {
					return cli.UsageError("%v", err)
				}
			}
			p, err := offline.PlanRecovery(surveys, accept)
			if err != nil {
				return err
			}
			for _, k := range p.Keep {
				fmt.Fprintf(cmd.ErrOrStderr(), "shard %d continues from node %.8s, term %d, index %d\n", k.Shard, k.Node, k.LastTerm, k.LastIndex)
			}
			for _, l := range p.Lost {
				fmt.Fprintf(cmd.ErrOrStderr(), "shard %d IS LOST and starts again, empty, on node %.8s\n", l.Shard, l.Node)
			}
			return writeJSON(cmd, p)
		},
	}
	cmd.Flags().BoolVar(&accept, "accept-loss", false, "start shards that have no surviving replica again, empty")
	return cmd
}

func applyCommand() *cobra.Command {
	var dir, path string
	cmd := &cobra.Command{
		Use:   "apply --data DIR --plan FILE",
		Short: "Change a survivor's data directory according to the plan; can be repeated",
		Args:  cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" || path == "" {
				return cli.UsageError("--data and --plan are required")
			}
			var p offline.RecoveryPlan
			if err := readJSON(path, &p); err != nil {
				return cli.UsageError("%v", err)
			}
			logger, _, err := cli.NewLogger("info", "auto")
			if err != nil {
				return err
			}
			return cli.UntilInterrupted(cmd.Context(), func() error { return offline.ApplyRecovery(dir, p, logger) })
		},
	}
	cmd.Flags().StringVar(&dir, "data", "", "data `directory` (required)")
	cmd.Flags().StringVar(&path, "plan", "", "`file` written by recover plan (required)")
	return cmd
}

func skipCommand() *cobra.Command {
	var dir string
	var o offline.SkipOptions
	var trial bool
	cmd := &cobra.Command{
		Use:   "skip --data DIR --shard N [--index I [--confirm CODE]]",
		Short: "Skip a record that no replica can apply; its commands are lost",
		Long: `Skip a record that no replica can apply, so that a halted shard goes on. The commands in
the record are lost. docs/how-to/recovery.md describes the whole procedure. In short, with all
nodes stopped:

  millrace recover skip --data DIR --shard N --index I                  on each node: shows the record
  millrace recover skip --data DIR --shard N --index I --confirm CODE   on each node: skips it

The command first applies the log to a copy of the state, in a second process. It skips only the
first record that fails there, ends that process, or runs for a minute. Without --index, it shows
that record.`,
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case dir == "" || !cmd.Flags().Changed("shard"):
				return cli.UsageError("--data and --shard are required")
			case o.Code != "" && o.Index == 0:
				return cli.UsageError("--confirm needs --index")
			}
			logger, _, err := cli.NewLogger("warn", "auto")
			if err != nil {
				return err
			}
			if trial {
				return runTrial(cmd, dir, o, logger)
			}
			inChild := func() (offline.RecordFailure, error) { return tryInChild(cmd, dir, o) }
			return offline.SkipRecord(dir, o, inChild, cmd.OutOrStdout(), logger)
		},
	}
	cmd.Flags().StringVar(&dir, "data", "", "data `directory` (required)")
	cmd.Flags().Uint32Var(&o.Shard, "shard", 0, "`number` of the shard (required)")
	cmd.Flags().Uint64Var(&o.Index, "index", 0, "`index` of the record")
	cmd.Flags().StringVar(&o.Code, "confirm", "", "skip the record with this `code`, which the command prints without the flag")
	cmd.Flags().BoolVar(&trial, "trial", false, "be the process that tries the records")
	cmd.Flags().Lookup("trial").Hidden = true
	return cmd
}
