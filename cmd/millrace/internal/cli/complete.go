package cli

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
)

// completeTimeout limits the wait of a person who has pressed the tab key.
const completeTimeout = 900 * time.Millisecond

// Complete offers names from the cluster for the next argument. After an error it offers none.
func (o *Operator) Complete(cmd *cobra.Command, args []string, begun string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
	defer cancel()
	if o.check(cmd.Flags()) == nil {
		_ = o.With(ctx, func(c *admin.Conn) error {
			names = namesFor(c, argName(cmd, len(args)), args, begun)
			return nil
		})
	}
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, begun) || !plainName.MatchString(name) }), cobra.ShellCompDirectiveNoFileComp
}

// plainName matches names that are safe to hand to a shell. Any client can call a stream $(reboot).
var plainName = regexp.MustCompile(`^[\pL\pN_{@][\pL\pN_:.{}/@+-]*$`)

func namesFor(c *admin.Conn, kind string, args []string, begun string) (names []string) {
	var st admin.Status
	switch kind {
	case "STREAM":
		l, _ := c.Streams(admin.Query{Match: admin.Literal(begun) + "*", Count: admin.MaxCount})
		for _, s := range l.Rows {
			names = append(names, string(s.Name))
		}
	case "QUEUE":
		l, _ := c.Queues(admin.Query{Match: admin.Literal(begun) + "*", Count: admin.MaxCount})
		for _, q := range l.Rows {
			names = append(names, string(q.Name))
		}
		slices.Sort(names)
		names = slices.Compact(names) // several databases may have a name
	case "GROUP":
		groups, _ := c.GroupsOf(args[0])
		for _, g := range groups {
			names = append(names, string(g.Name))
		}
	case "CONSUMER":
		consumers, _ := c.Consumers(args[0], args[1])
		for _, c := range consumers {
			names = append(names, string(c.Name))
		}
	case "SCHEDULE":
		scheduled, _ := c.Schedules(args[0], "", admin.BriefElems)
		for _, s := range scheduled {
			names = append(names, cmp.Or(string(s.Name), s.Ticket))
		}
	case "NODE", "OLD", "NEW", "FROM", "TO":
		_ = c.Operate(&st.Nodes, "NODE", "LIST")
		for _, n := range st.Nodes {
			names = append(names, fmt.Sprintf("%.8s", n.ID))
		}
	case "SHARD":
		_ = c.Operate(&st.Shards, "SHARD", "LIST")
		for _, s := range st.Shards {
			names = append(names, fmt.Sprint(s.ID))
		}
	}
	return names
}
