package cluster

import (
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

// vacuumStarts bounds how often the verb begins a vacuum, in case the vacuum itself makes the node restart.
const vacuumStarts = 3

func clusterVacuumCommand() *cobra.Command {
	var o cli.Operator
	rate := int64(32 << 20)
	cmd := o.Lasting("vacuum", "Force all deleted data off the disks of all nodes; exit code 0 only when that is done", func(in *cli.Invocation) error {
		v, err := runVacuum(in, rate)
		if v.Warning != "" {
			in.Cmd.PrintErrf("warning: %v\n", admin.Text(v.Warning))
		}
		if err != nil {
			return err
		}
		return o.Print(in.Out, &v, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "No node has any data left that was deleted before this vacuum. It has rewritten %s.\n", admin.Size(v.RewrittenBytes))
			return err
		})
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if rate < 1<<20 {
			return cli.UsageError("--rate must be at least 1MiB")
		}
		return nil
	}
	cmd.Flags().Var(&cli.SizeValue{Bytes: &rate, Unit: 1 << 20}, "rate", "`size` of the files that each node rewrites in a second, in MiB or with a unit; it is rounded down to whole MiB")
	return o.Endless(cmd)
}

// runVacuum starts a vacuum and awaits it. A node that has restarted refuses the old ticket, so the vacuum then begins again.
func runVacuum(in *cli.Invocation, bytesPerSecond int64) (admin.Vacuum, error) {
	for starts := 1; ; starts++ {
		var v admin.Vacuum
		if err := in.Operate(&v, "VACUUM", "START", fmt.Sprint(bytesPerSecond>>20)); err != nil {
			return v, err
		}
		v, err := awaitVacuum(in, v)
		if forgotten := admin.Refused(err, "ERR"); !forgotten || starts == vacuumStarts {
			return v, err
		}
		in.Cmd.PrintErrln("the node has forgotten the vacuum, so it begins again")
	}
}

// awaitVacuum shows the progress of a vacuum until it has ended. It returns an error unless the vacuum is done.
func awaitVacuum(in *cli.Invocation, v admin.Vacuum) (admin.Vacuum, error) {
	show, ticket := cli.Occasionally(), v.Ticket
	defer cli.NewProgress().End()
	for v.State == admin.VacuumRunning {
		if v.Total > 0 {
			show("%s %s", cli.Bar(min(v.Done, v.Total), v.Total), v.Stage)
		} else {
			show("%s", v.Stage)
		}
		var next admin.Vacuum
		tick.Sleep(in.Ctx, vacuumPoll)
		err := in.Operate(&next, "VACUUM", "STATUS", ticket)
		if in.Ctx.Err() != nil {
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
