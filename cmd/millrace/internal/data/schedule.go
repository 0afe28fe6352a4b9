package data

import (
	"cmp"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

// ScheduleCommand returns millrace schedule.
func ScheduleCommand() *cobra.Command {
	var o cli.Operator
	return cli.Noun("schedule", "List, add and delete delayed and repeating entries", scheduleListCommand(), scheduleAddCommand(),
		o.Verb("show STREAM SCHEDULE", "Show a scheduled entry, by its name or its ticket", func(in *cli.Invocation) error {
			which := admin.ParseText(in.Args[1])
			s, found, err := in.Schedule(in.Args[0], which)
			if !found {
				return cmp.Or(err, admin.NoSchedule(in.Args[0], which))
			}
			return o.PrintFacts(in.Out, s, s.Facts())
		}),
		o.Change("delete STREAM SCHEDULE...", "Delete scheduled entries, by their names or their tickets", true, func(in *cli.Invocation) (admin.Plan, error) {
			var which []string
			for _, arg := range in.Args[1:] {
				which = append(which, admin.ParseText(arg))
			}
			return in.PlanUnschedule(in.Args[0], which...)
		}))
}

// maxSchedules bounds the rows of schedule list, which it holds in memory.
const maxSchedules = 10_000

func scheduleListCommand() *cobra.Command {
	var o cli.Operator
	count, after := 0, ""
	cmd := o.Verb("list STREAM", "Show the delayed and repeating entries of a stream, the next one first", func(in *cli.Invocation) error {
		if count < 1 || count > maxSchedules {
			return cli.UsageError("--count: %d is not between 1 and %d", count, maxSchedules)
		}
		s, err := in.Stream(in.Args[0]) // XSCHED LIST answers an empty list for a mistyped name
		if err != nil {
			return planError(in, err)
		}
		rows, err := in.Schedules(in.Args[0], after, count)
		if err != nil {
			return err
		}
		if len(rows) == count && s.Retention.Scheduled > int64(count) {
			defer in.Cmd.PrintErrf("%d of %s scheduled entries; go on with --after %s\n", count, admin.Number(s.Retention.Scheduled), rows[count-1].Ticket)
		}
		return cli.PrintRows(&o, in.Out, rows, columns.Of[admin.Scheduled]{Head: "SCHEDULE,DUE,REPEATS,FIELDS", Row: func(s admin.Scheduled) []any {
			e := s.Entry()
			return []any{cmp.Or(s.Name, admin.Text(s.Ticket)), s.Due(), s.Repeats(), e.Summary()}
		}})
	})
	cmd.Flags().IntVar(&count, "count", 100, "`number` of rows, at most 10000")
	cmd.Flags().StringVar(&after, "after", "", "begin after this `ticket`")
	return cmd
}

func scheduleAddCommand() *cobra.Command {
	var o cli.Operator
	var w admin.When
	cmd := o.Change("add STREAM NAME=VALUE...", "Add an entry later, once or again and again", false, func(in *cli.Invocation) (admin.Plan, error) {
		xadd, err := admin.Add(in.Args[0], "*", in.Args[1:])
		if err != nil {
			return admin.Plan{}, cli.UsageError("%v", err)
		}
		p, err := in.PlanSchedule(in.Args[0], w, xadd[3:], time.Now())
		if errors.Is(err, admin.ErrNoOption) {
			return p, cli.UsageError("say when, with one of --in, --at, --every and --cron")
		}
		return p, planError(in, err)
	})
	cmd.Long = "Add an entry later, once or again and again. The stream is created if there is none.\n" +
		"The reply is the ticket of a delayed entry, or the next time of a repeating one in milliseconds since the Unix epoch."
	cmd.Example = "  millrace schedule add jobs task=remind --in 10m\n  millrace schedule add jobs task=report --name report --cron '0 6 * * MON-FRI' --tz Europe/Berlin"
	fs := cmd.Flags()
	fs.StringVar(&w.In, "in", "", "add it once, after this `duration`")
	fs.StringVar(&w.At, "at", "", "add it once, at this `time`; without a zone it is in UTC")
	fs.StringVar(&w.Every, "every", "", "add it each time that this `duration` has passed")
	fs.StringVar(&w.Cron, "cron", "", "add it at the times of this `expression` of five fields")
	fs.StringVar(&w.Name, "name", "", "`name` of a repeating entry; it replaces an older one with this name")
	fs.StringVar(&w.Zone, "tz", "", "time `zone` of --cron, such as Europe/Berlin; without it, UTC")
	fs.StringVar(&w.Until, "until", "", "stop repeating at this `time`; without a zone it is in UTC")
	fs.StringVar(&w.TTL, "ttl", "", "let an entry expire this `duration` after it is added")
	return cmd
}
