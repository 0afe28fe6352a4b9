package repair

import (
	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/node/offline"
)

// DumpCommand returns millrace dump.
func DumpCommand() *cobra.Command {
	var (
		dir   string
		part  string
		limit int
	)
	cmd := &cobra.Command{
		Use:   "dump --data DIR",
		Short: "Print the data directory of a stopped node: keys, log records, snapshot markers",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return cli.UsageError("--data is required")
			}
			o := offline.DumpOptions{Log: part != "state", State: part != "log", Limit: limit}
			if part != "all" && part != "state" && part != "log" {
				return cli.UsageError("--part: %q is not all, log or state", part)
			}
			return cli.UntilInterrupted(cmd.Context(), func() error {
				p := cli.NewProgress()
				defer p.End()
				o.Progress = func(lines int) { p.Line("%d lines", lines) }
				return offline.Dump(dir, cmd.OutOrStdout(), o)
			})
		},
	}
	cmd.Flags().StringVar(&dir, "data", "", "data `directory` (required)")
	cmd.Flags().StringVar(&part, "part", "all", "`part` to print: all, log or state")
	cmd.Flags().IntVar(&limit, "limit", 0, "print at most this `number` of lines of each part; 0 prints all")
	return cmd
}
