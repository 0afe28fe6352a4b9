package main

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/level"
	"millrace/internal/base/version"
	"millrace/internal/lang/cron"
)

// versionReport is the output of "version -o json".
type versionReport struct {
	version.Info
	// Formats are the feature levels that this binary serves. One level stands for the formats of the
	// cluster map, the log, the state and the protocol between nodes. Two binaries can work in one
	// cluster if both serve its level.
	Formats levelRange `json:"formats"`
	// ZoneRules is the version of the zone files on this machine, or "unknown".
	ZoneRules string `json:"tz_rules"`
}

type levelRange struct {
	Min uint8 `json:"min_level"`
	Max uint8 `json:"max_level"`
}

func versionCommand() *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version, the commit and the compiler of this binary",
		RunE: func(cmd *cobra.Command, _ []string) error {
			out, v := cmd.OutOrStdout(), version.Get()
			switch output {
			case "json":
				enc := json.NewEncoder(out)
				enc.SetIndent("", "  ")
				return enc.Encode(versionReport{v, levelRange(level.Served), cron.ShownRules()})
			case "text":
				_, err := fmt.Fprintf(out, "millrace %s\ncommit %s %s\n%s %s\ntime zone rules %s\n",
					v.Version, v.Revision(), cli.OrDash(v.CommitTime), v.Go, v.Platform, cron.ShownRules())
				return err
			}
			return cli.UsageError("--output: %q is not text or json", output)
		},
	}
	cmd.Flags().StringVarP(&output, "output", "o", "text", "text or json")
	return cmd
}
