package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/input"
	"millrace/internal/format/timereset"
)

func clusterResetTimeCommand() *cobra.Command {
	var o cli.Operator
	cmd := o.Command("reset-time", "Bring shards whose time is ahead back to the clocks; exit code 3 if the clocks of the nodes disagree", cli.NoArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error { return resetTime(ctx, &o, cmd) })
	cmd.Long = `Bring shards whose time is ahead back to the clocks.

After the clocks were ahead, a shard keeps that time, and its timers stand still until the clocks
have caught up. Set all clocks right first. The command shows which deadlines stay late, and asks.
It can be interrupted and repeated. It ends with exit code 3 if the clocks of the nodes disagree,
or an upgrade has to be finalized first.`
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show which shards are ahead and which deadlines would stay late, and change nothing")
	return cmd
}

func resetTime(ctx context.Context, o *cli.Operator, cmd *cobra.Command) error {
	var r timereset.Report
	err := o.Do(ctx, &r, "CLUSTER", "RESET-TIME", "DRYRUN")
	if err != nil {
		return err
	}
	if !o.DryRun && len(r.Shards) > 0 {
		var preview strings.Builder
		if err := printTimeReset(&preview, &r); err != nil {
			return err
		}
		if err := o.Confirm(cmd, preview.String()+"\nThis sets the time of these shards back."); err != nil {
			return err
		}
		r = timereset.Report{}
		if err := o.Do(ctx, &r, "CLUSTER", "RESET-TIME"); err != nil {
			return err
		}
	}
	if err := o.Print(cmd.OutOrStdout(), &r, func(w io.Writer) error { return printTimeReset(w, &r) }); err != nil {
		return err
	}
	if o.DryRun {
		cmd.PrintErrln("This was a dry run: nothing has changed.")
	}
	if len(r.Failed) > 0 {
		return fmt.Errorf("%d of the shards may still be ahead, so run the command again; shard %d: %s", len(r.Failed), r.Failed[0].ID, r.Failed[0].Error)
	}
	return nil
}

const staysLate = `
Keys whose deadlines the wrong time has passed are gone; only a backup has them.
The other deadlines keep their times, and those from before the slip are right. One that was set as a
duration, such as EX or DELAY, while its shard was ahead stays late by up to that lead; set it again.
So does a pause that XNACK DELAY has chosen.
Idle times, timeouts, leases and repeating entries count from the reset. New IDs stay ahead of the clocks.
A repeating entry that came early because of the wrong time comes again at its right time.
`

// printTimeReset writes r for people.
func printTimeReset(w io.Writer, r *timereset.Report) error {
	clock := input.FormatTime(time.UnixMilli(r.ClockMS))
	if len(r.Shards) == 0 {
		_, err := fmt.Fprintf(w, "No shard that answers is ahead of the clocks, which show %s.\n", clock)
		return err
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if r.Done {
		fmt.Fprintf(t, "These shards are back at the clocks, which show %s.\n\nSHARD\tWAS AHEAD", clock)
	} else {
		fmt.Fprintf(t, "These shards are ahead of the clocks, which show %s.\n\nSHARD\tAHEAD", clock)
	}
	fmt.Fprintln(t, "\tEXPIRING KEYS\tDELAYED ENTRIES\tEXPIRING ENTRIES")
	var first []timereset.Deadline
	for _, s := range r.Shards {
		more := ""
		if s.Partial {
			more = " or more"
		}
		ahead := (time.Duration(s.AheadMS) * time.Millisecond).Round(time.Second)
		fmt.Fprintf(t, "%d\t%v\t%d\t%d%s\t%d%s\n", s.ID, ahead, s.Keys, s.Delayed, more, s.Expiring, more)
		first = append(first, s.First...)
	}
	fmt.Fprint(t, staysLate)
	if len(first) > 0 {
		fmt.Fprintln(t, "\nFIRST DEADLINES\tDB\tKEY\tWHAT")
	}
	slices.SortStableFunc(first, func(a, b timereset.Deadline) int { return cmp.Compare(a.AtMS, b.AtMS) })
	for _, d := range first {
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\n", input.FormatTime(time.UnixMilli(d.AtMS)), d.DB, admin.Text(d.Key), d.What)
	}
	return t.Flush()
}
