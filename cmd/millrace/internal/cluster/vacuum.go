package cluster

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/tick"
)

// vacuumPoll is the time between two questions how far a vacuum is.
const vacuumPoll = 250 * time.Millisecond

func clusterVacuumCommand() *cobra.Command {
	var o cli.Operator
	rate := int64(32 << 20)
	cmd := o.Command("vacuum", "Force all deleted data off the disks of all nodes; exit code 0 only when that is done", cli.NoArgs,
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if rate < 1<<20 {
				return cli.UsageError("--rate must be at least 1MiB")
			}
			var v admin.Vacuum
			if err := o.Do(ctx, &v, "VACUUM", "START", fmt.Sprint(rate>>20)); err != nil {
				return err
			}
			v, err := awaitVacuum(ctx, &o, v)
			if err != nil {
				return err
			}
			return o.Print(cmd.OutOrStdout(), &v, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "No node has any data left that was deleted before this vacuum. It has rewritten %s.\n", admin.Size(v.RewrittenBytes))
				return err
			})
		})
	cmd.Flags().Var(&cli.SizeValue{Bytes: &rate, Unit: 1 << 20}, "rate", "`size` of the files that each node rewrites in a second, in MiB or with a unit; it is rounded down to whole MiB")
	return o.Endless(cmd)
}

// awaitVacuum shows the progress of a vacuum until it has ended. It returns an error unless the vacuum is done.
func awaitVacuum(ctx context.Context, o *cli.Operator, v admin.Vacuum) (admin.Vacuum, error) {
	show, ticket := cli.Occasionally(), v.Ticket
	defer cli.NewProgress().End()
	for v.State == admin.VacuumRunning {
		if v.Total > 0 {
			show("%s %s", cli.Bar(min(v.Done, v.Total), v.Total), v.Stage)
		} else {
			show("%s", v.Stage)
		}
		var next admin.Vacuum
		tick.Sleep(ctx, vacuumPoll)
		err := o.Do(ctx, &next, "VACUUM", "STATUS", ticket)
		if ctx.Err() != nil {
			err = fmt.Errorf("the nodes go on with it (%s); repeat the command to wait for them", v.Stage)
		}
		if err != nil {
			return v, &cli.CodeError{Code: cli.ExitUnhealthy, Err: fmt.Errorf("the vacuum is not done: %w", err)}
		}
		v = next
	}
	if v.State != admin.VacuumDone {
		return v, &cli.CodeError{Code: cli.ExitUnhealthy, Err: fmt.Errorf("the vacuum has failed, so deleted data may be left: %s", v.Error)}
	}
	return v, nil
}
