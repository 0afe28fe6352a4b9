package repair

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/node/offline"
	"millrace/raftlog/disk"
)

// quietFor is the time after which a long check begins to report its progress.
const quietFor = 2 * time.Second

// DoctorCommand returns millrace doctor.
func DoctorCommand() *cobra.Command {
	var o cli.Operator
	var data, dir string
	o.Offline = func() bool { return data != "" }
	cmd := o.Command("doctor", "Check this machine and a running cluster, or with --data the directory of a stopped node", cli.NoArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if data != "" {
				return cli.UntilInterrupted(ctx, func() error { return checkDirectory(&o, cmd.OutOrStdout(), data) })
			}
			return printFindings(&o, cmd.OutOrStdout(), append(machineFindings(dir, cmd.Flags().Changed("dir")), clusterFindings(ctx, &o)...))
		})
	cmd.Long = `Without --data, check the disk and the limits of this machine, and the health, versions,
memory, clocks and syncs of the cluster at --addr. Each node also checks its own file system and
limits, and the nodes compare their settings. The exit code is 10 if something is wrong.

With --data, check the data directory of a stopped node without changing it. The checks cover the
formats and checksums of all files, gaps in the Raft logs, each shard's state against its
snapshot marker and log, and all of these against the cluster map.
Exit codes: 0 no problem found, 10 intact but in conflict with a leader, 12 damaged,
1 the check was not possible.`
	cmd.Flags().StringVar(&data, "data", "", "data `directory` of a stopped node")
	cmd.Flags().StringVar(&dir, "dir", ".", "`directory` on the disk to check, with a temporary file")
	return cmd
}

func checkDirectory(o *cli.Operator, w io.Writer, dir string) error {
	p, began := cli.NewProgress(), time.Now()
	up, err := offline.Diagnose(dir, func(check string, keys int) {
		if time.Since(began) > quietFor {
			p.Line("%s: %d keys", check, keys)
		}
	})
	p.End()
	if err == nil {
		err = o.Print(w, up, func(w io.Writer) error { return printCheckup(w, up) })
	}
	// A conflict is no damage, for which the operator would replace the only copy of those records.
	damaged := slices.ContainsFunc(up.Checks, func(c offline.CheckResult) bool { return len(c.Problems) > 0 && c.Name != "conflicts" })
	switch {
	case err != nil || up.Healthy:
		return err
	case damaged:
		return &cli.CodeError{Code: disk.Corrupt.ExitCode()}
	}
	return &cli.CodeError{Code: cli.ExitUnhealthy}
}

func printCheckup(w io.Writer, up offline.Checkup) error {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "CHECK\tRESULT\tDETAIL")
	for _, c := range up.Checks {
		result := "ok"
		if n := len(c.Problems) + c.More; n > 0 {
			result = fmt.Sprintf("problems: %d", n)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", c.Name, result, c.Detail)
	}
	if len(up.Replicas) > 0 {
		fmt.Fprintln(t, "\nSHARD\tSLOTS\tLOG\tTERM\tAPPLIED\tSNAPSHOT\tVOTERS")
		for _, r := range up.Replicas {
			fmt.Fprintf(t, "%d\t%d-%d\t%d-%d\t%d\t%d\t%d\t%d\n", r.Shard, r.FirstSlot, r.LastSlot, r.First, r.Last, r.LastTerm, r.Applied, r.Snapshot, len(r.Voters))
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, c := range up.Checks {
		for _, text := range c.Problems {
			fmt.Fprintf(w, "\n%s: %s\n", c.Name, text)
		}
		if c.More > 0 {
			fmt.Fprintf(w, "%s: and %d more\n", c.Name, c.More)
		}
	}
	return nil
}
