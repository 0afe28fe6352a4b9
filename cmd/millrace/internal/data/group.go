package data

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

// GroupCommand returns millrace group.
func GroupCommand() *cobra.Command {
	var o cli.Operator
	var q admin.Query
	var from, to, ordered, fair string
	create := o.Change("create STREAM GROUP", "Create a group, and its stream if there is none", false, func(in *cli.Invocation) (admin.Plan, error) {
		if ordered == "" && in.Cmd.Flags().Changed("ordered") {
			return admin.Plan{}, cli.UsageError("--ordered needs the name of a field")
		}
		if in.Cmd.Flags().Changed("fair") && (fair == "" || ordered != "") {
			return admin.Plan{}, cli.UsageError("--fair needs the name of a field, and excludes --ordered")
		}
		p, skipsBacklog, err := in.PlanCreate(in.Args[0], in.Args[1], from, time.Now())
		if err == nil && skipsBacklog && !o.DryRun {
			err = o.Confirm(in.Cmd, p.Effect)
		}
		if fair != "" {
			p.Words, p.Effect = append(p.Words, "FAIR", admin.ParseText(fair)), p.Effect+" The values of "+fair+" are served in turn."
		}
		if field := cmp.Or(fair, ordered); field != "" && err == nil {
			warnOfGroupField(in, in.Args[0], admin.ParseText(field))
		}
		return p.Ordered(admin.ParseText(ordered)), err
	})
	create.Flags().StringVar(&from, "from", "", "deliver the entries after this `place`: start, end, an ID, a time, or an age such as 15m; "+
		"without it, end, or start for the first group of a stream with refs acked")
	create.Flags().StringVar(&ordered, "ordered", "", "deliver the entries with the same value of this `field` one at a time, in order")
	create.Flags().StringVar(&fair, "fair", "", "serve the values of this `field` in turn, so that a flood of one delays no other")
	reset := o.Change("reset STREAM GROUP", "Move a group, so that it gets entries again or skips some", true, func(in *cli.Invocation) (admin.Plan, error) {
		if to == "" {
			return admin.Plan{}, cli.UsageError("--to is required")
		}
		return in.PlanReset(in.Args[0], in.Args[1], to, time.Now())
	})
	reset.Flags().StringVar(&to, "to", "", "`place`: start, end, an ID, a time, an age such as 15m, or entries with a sign, such as -10")
	return cli.Noun("group", "List consumer groups with their lag, and create, move, limit, pause or delete one", create, reset, groupLimitCommand(&o), groupLagCommand(), groupPendingCommand(),
		o.Change("pause STREAM GROUP", "Stop all deliveries of a group; it still takes acknowledgements", false, func(in *cli.Invocation) (admin.Plan, error) {
			p, err := in.PlanPause(in.Args[0], in.Args[1], true)
			return p, planError(in, err)
		}),
		o.Change("resume STREAM GROUP", "Let a paused group deliver again", false, func(in *cli.Invocation) (admin.Plan, error) {
			p, err := in.PlanPause(in.Args[0], in.Args[1], false)
			return p, planError(in, err)
		}),
		cli.ListFlags(o.Verb("list [PATTERN]", "Show the groups of the streams that match, and which of them are stuck", func(in *cli.Invocation) error {
			list := in.Groups
			return cli.PrintListing(&o, in, q, list, columns.Groups.ForAll)
		}), &q, "state, consumers, lag, lag-age, pending, age or dead"),
		o.WatchFlag(o.Verb("info STREAM GROUP", "Show the state, the position and the policy of a group, and how to mend it", func(in *cli.Invocation) error {
			g, err := in.Group(in.Args[0], in.Args[1])
			if err != nil {
				return err
			}
			return o.PrintFacts(in.Out, g, slices.Concat(g.OrderFacts(), g.Retry.Facts(), adviceFacts(&g)), "state", figures.GroupState(&g.Group),
				"position", g.Position, "lag", columns.Lag(&g.Group), "lag age", g.LagAgeText(),
				"pending", g.Pending, "oldest pending", admin.Age(g.OldestPendingMS), "consumers", g.Consumers)
		})),
		o.Change("delete STREAM GROUP", "Delete a group with its position and pending entries", true, func(in *cli.Invocation) (admin.Plan, error) {
			return in.PlanDeleteGroup(in.Args[0], in.Args[1])
		}))
}

// adviceFacts returns the last lines of group info.
func adviceFacts(g *admin.GroupInfo) []admin.Fact {
	a := figures.Advise(g)
	if a.Cause == "" {
		return nil
	}
	return []admin.Fact{{Label: "cause", Value: a.Cause}, {Label: "remedy", Value: a.Remedy}, {Label: "command", Value: a.Command}}
}

func groupLagCommand() *cobra.Command {
	var o cli.Operator
	most := -1
	cmd := o.WatchFlag(o.Verb("lag STREAM [GROUP]", "Show how far the groups of a stream are behind now; exit code 10 above --max", func(in *cli.Invocation) error {
		s, err := in.Stream(in.Args[0])
		groups, err2 := in.Lags(in.Args[0])
		if err = cmp.Or(err, err2); err != nil {
			return err
		}
		if len(in.Args) > 1 {
			if groups = slices.DeleteFunc(groups, func(g admin.Group) bool { return string(g.Name) != in.Args[1] }); len(groups) == 0 {
				return fmt.Errorf("the stream has no group %v", admin.Text(in.Args[1]))
			}
		}
		err = cli.PrintRows(&o, in.Out, groups, columns.Of[admin.Group]{Head: "GROUP,POSITION,LAST ID,#LAG,#PENDING,#CONSUMERS,#LAG AGE", Row: func(g admin.Group) []any {
			return []any{g.Name, g.Position, s.LastID, columns.Lag(&g), g.Pending, g.Consumers, g.LagAgeText()}
		}})
		total := admin.Group{}
		for _, g := range groups {
			if total.Lag += g.Lag; g.Lag == admin.UnknownLag {
				total.Lag = admin.UnknownLag
				break
			}
		}
		in.Cmd.PrintErrln("total lag:", total.LagText())
		if most < 0 {
			return err
		}
		return cmp.Or(checkLags(groups, int64(most)), err)
	}))
	cmd.Flags().IntVar(&most, "max", -1, "greatest `number` of entries that a group may be behind")
	return cmd
}

// checkLags returns an error for the first group that may be more than most entries behind.
func checkLags(groups []admin.Group, most int64) error {
	for _, g := range groups {
		if figures.IsBeyondEnd(&g) {
			return &cli.CodeError{Code: cli.ExitUnhealthy, Err: fmt.Errorf("%v skips new entries, because its position is beyond the end of the stream; see millrace group info", g.Name)}
		}
		if g.Lag > most || g.Lag == admin.UnknownLag {
			return &cli.CodeError{Code: cli.ExitUnhealthy, Err: fmt.Errorf("the lag of %v is %s, and --max is %d", g.Name, g.LagText(), most)}
		}
	}
	return nil
}

func groupPendingCommand() *cobra.Command {
	var o cli.Operator
	count := 0
	cmd := o.WatchFlag(o.Verb("pending STREAM GROUP", "Show the oldest entries that were delivered and not acknowledged", func(in *cli.Invocation) error {
		rows, err := in.Pending(in.Args[0], in.Args[1], "-", count)
		if err != nil {
			return err
		}
		if len(rows) == count {
			defer in.Cmd.PrintErrln("there may be more: see --count")
		}
		return cli.PrintRows(&o, in.Out, rows, columns.Of[admin.Pending]{Head: "ID,CONSUMER,#IDLE,#DELIVERIES,STATE", Row: func(p admin.Pending) []any {
			return []any{p.ID, cli.UnlessEmpty(p.Consumer), admin.Age(p.IdleMS), p.Deliveries, p.State}
		}})
	}))
	cmd.Flags().IntVar(&count, "count", 100, "`number` of entries")
	return cmd
}

// ConsumerCommand returns millrace consumer.
func ConsumerCommand() *cobra.Command {
	var o cli.Operator
	return cli.Noun("consumer", "List or delete the consumers of a group",
		o.Verb("list STREAM GROUP", "Show the consumers of a group", func(in *cli.Invocation) error {
			rows, err := in.Consumers(in.Args[0], in.Args[1])
			if err != nil {
				return err
			}
			return cli.PrintRows(&o, in.Out, rows, columns.Of[admin.Consumer]{Head: "CONSUMER,#PENDING,#IDLE", Row: func(c admin.Consumer) []any {
				return []any{c.Name, c.Pending, admin.Age(max(c.IdleMS, 1))}
			}})
		}),
		o.Change("delete STREAM GROUP CONSUMER", "Delete a consumer; only a group with retries takes its pending entries back", true, func(in *cli.Invocation) (admin.Plan, error) {
			return in.PlanDeleteConsumer(in.Args[0], in.Args[1], in.Args[2])
		}))
}
