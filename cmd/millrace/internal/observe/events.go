package observe

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

// SlowLogCommand returns millrace slowlog.
func SlowLogCommand() *cobra.Command {
	count := 0
	cmd := cli.PerNode("slowlog", "Show the newest slow commands", columns.Of[admin.Slow]{Head: "TIME (UTC),#TOOK,NODE,CLIENT,COMMAND", Row: func(s admin.Slow) []any {
		return []any{s.Time.Format(time.DateTime), admin.Seconds(s.Seconds), s.Node, s.Client, s.Command}
	}}, func(s *admin.Slow) *string { return &s.Node }, func(c *admin.Conn, _ []string) ([]admin.Slow, error) { return c.SlowLog(count) })
	cmd.Flags().IntVar(&count, "count", 20, "`number` of commands of each node")
	return cmd
}

// EventsCommand returns millrace events.
func EventsCommand() *cobra.Command {
	var o cli.Operator
	count := 0
	cmd := o.WatchFlag(o.Verb("events", "Show the last elections, moves and warnings of all nodes", func(in *cli.Invocation) error {
		var events admin.Events
		if err := in.Operate(&events, "EVENTS", "COUNT", strconv.Itoa(count)); err != nil {
			return err
		}
		return cmp.Or(cli.PrintRows(&o, in.Out, events.Rows, columns.Of[admin.Event]{Head: "TIME (UTC),NODE,LEVEL,EVENT", Row: func(e admin.Event) []any {
			return []any{e.Time(), fmt.Sprintf("%.8s", e.Node), e.Level, e.Sentence()}
		}}), cli.Incomplete(admin.Silent(events.Missing)))
	}))
	cmd.Flags().IntVar(&count, "count", 50, "`number` of events, at most 1000")
	return cmd
}
