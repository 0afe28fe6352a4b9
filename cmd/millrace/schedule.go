package main

import (
	"cmp"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
)

func scheduleCommand() *cobra.Command {
	var o operator
	return group("schedule", "List, add and delete delayed and repeating entries", scheduleListCommand(), scheduleAddCommand(),
		o.verb("show STREAM SCHEDULE", "Show a scheduled entry, by its name or its ticket", func(in *invocation) error {
			which := admin.ParseText(in.args[1])
			s, found, err := in.Schedule(in.args[0], which)
			if !found {
				return cmp.Or(err, admin.NoSchedule(in.args[0], which))
			}
			return o.printFacts(in.out, s, s.Facts())
		}),
		o.change("delete STREAM SCHEDULE...", "Delete scheduled entries, by their names or their tickets", true, func(in *invocation) (admin.Plan, error) {
			var which []string
			for _, arg := range in.args[1:] {
				which = append(which, admin.ParseText(arg))
			}
			return in.PlanUnschedule(in.args[0], which...)
		}))
}

// maxSchedules bounds the rows of schedule list, which it holds in memory.
const maxSchedules = 10_000

func scheduleListCommand() *cobra.Command {
	var o operator
	count, after := 0, ""
	cmd := o.verb("list STREAM", "Show the delayed and repeating entries of a stream, the next one first", func(in *invocation) error {
		if count < 1 || count > maxSchedules {
			return usageError("--count: %d is not between 1 and %d", count, maxSchedules)
		}
		s, err := in.Stream(in.args[0]) // XSCHED LIST answers an empty list for a mistyped name
		if err != nil {
			return planError(in, err)
		}
		rows, err := in.Schedules(in.args[0], after, count)
		if err != nil {
			return err
		}
		if len(rows) == count && s.Retention.Scheduled > int64(count) {
			defer in.cmd.PrintErrf("%d of %s scheduled entries; go on with --after %s\n", count, admin.Number(s.Retention.Scheduled), rows[count-1].Ticket)
		}
		return printRows(&o, in.out, rows, columns.Of[admin.Scheduled]{Head: "SCHEDULE,DUE,REPEATS,FIELDS", Row: func(s admin.Scheduled) []any {
			e := s.Entry()
			return []any{cmp.Or(s.Name, admin.Text(s.Ticket)), s.Due(), s.Repeats(), e.Summary()}
		}})
	})
	cmd.Flags().IntVar(&count, "count", 100, "`number` of rows, at most 10000")
	cmd.Flags().StringVar(&after, "after", "", "begin after this `ticket`")
	return cmd
}

func scheduleAddCommand() *cobra.Command {
	var o operator
	var w admin.When
	cmd := o.change("add STREAM NAME=VALUE...", "Add an entry later, once or again and again", false, func(in *invocation) (admin.Plan, error) {
		xadd, err := admin.Add(in.args[0], "*", in.args[1:])
		if err != nil {
			return admin.Plan{}, usageError("%v", err)
		}
		p, err := in.PlanSchedule(in.args[0], w, xadd[3:], time.Now())
		if errors.Is(err, admin.ErrNoOption) {
			return p, usageError("say when, with one of --in, --at, --every and --cron")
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
