package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
)

// invocation is a subcommand that runs, with its connection.
type invocation struct {
	*admin.Conn
	ctx  context.Context
	cmd  *cobra.Command
	out  io.Writer
	args []string
}

// verb returns a subcommand that runs with one connection. use names its arguments: [OPTIONAL], and SEVERAL....
// Names in double quotes are read as tables show them.
func (o *operator) verb(use, short string, run func(*invocation) error) *cobra.Command {
	return o.command(use, short, argsOfUse, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		args = slices.Clone(args)
		for i := range args {
			if slices.Contains([]string{"STREAM", "GROUP", "CONSUMER", "QUEUE", "KEY"}, argName(cmd, i)) {
				args[i] = admin.ParseText(args[i])
			}
		}
		return o.with(ctx, func(c *admin.Conn) error {
			in := &invocation{c, ctx, cmd, cmd.OutOrStdout(), args}
			return nameWrongArgument(in, run(in))
		})
	})
}

// argsOfUse refuses other numbers of arguments than the usage line of cmd has.
func argsOfUse(cmd *cobra.Command, args []string) error {
	most := strings.Count(cmd.Use, " ")
	if len(args) < most-strings.Count(cmd.Use, "[") || len(args) > most && !strings.Contains(cmd.Use, "...") {
		return usageError("usage: %s", cmd.UseLine())
	}
	return nil
}

// argName returns the name of argument i in the usage line, or "".
func argName(cmd *cobra.Command, i int) string {
	return strings.Trim(optional(strings.Fields(cmd.Use), i+1), "[].")
}

// optional returns argument i, or "".
func optional(args []string, i int) string {
	if i < len(args) {
		return args[i]
	}
	return ""
}

// outcome is the result of a subcommand that changes something.
type outcome struct {
	Command string `json:"command"`
	Effect  string `json:"effect"`
	Done    bool   `json:"done"` // false with --dry-run
	Reply   string `json:"reply"`
}

// change returns a subcommand that runs the command of a plan. If destroys is set, it asks first.
func (o *operator) change(use, short string, destroys bool, plan func(*invocation) (admin.Plan, error)) *cobra.Command {
	return o.dryRunFlag(o.verb(use, short, func(in *invocation) error {
		p, err := plan(in)
		if err != nil {
			return err
		}
		return o.carryOut(in, p, destroys, func() (string, error) {
			reply, err := in.Change(p.Words...)
			return admin.Plain(reply), err
		})
	}))
}

func (o *operator) dryRunFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the command and its effect, and change nothing")
	return cmd
}

// carryOut calls do, unless this is a dry run or the person says no, and shows the outcome.
func (o *operator) carryOut(in *invocation, p admin.Plan, destroys bool, do func() (reply string, err error)) (err error) {
	result := outcome{Command: admin.Line(p.Words), Effect: p.Effect, Done: !o.dryRun}
	effect := strings.ReplaceAll(p.Effect, "\n", "\n\t") // further lines stay in its column
	if o.dryRun {
		return o.printFacts(in.out, result, nil, "command", result.Command, "effect", effect)
	}
	if destroys {
		if err := o.confirm(in.cmd, fmt.Sprintf("%.200s at %s\n%s", result.Command, in.Addr(), p.Effect)); err != nil {
			return err
		}
	}
	if in.ctx.Err() != nil {
		return errors.New("the answer came after --timeout or an interrupt, so nothing was done")
	}
	if result.Reply, err = do(); err != nil {
		return err
	}
	return o.printFacts(in.out, result, nil, "effect", effect, "reply", unlessEmpty(admin.Text(admin.ParseText(result.Reply))))
}

// listFlags adds the flags that choose rows of the census.
func listFlags(cmd *cobra.Command, q *admin.Query, sorts string) *cobra.Command {
	cmd.Flags().StringVar(&q.Sort, "sort", "name", "`column` to sort by, the greatest number first: name, "+sorts)
	cmd.Flags().IntVar(&q.Count, "count", admin.MaxCount, "`number` of rows, at most 1000")
	cmd.Flags().IntVar(&q.Offset, "offset", 0, "`number` of rows to skip, at most 9000")
	return cmd
}

// printListing writes rows of the census, and says on standard error which are missing.
func printListing[T any](o *operator, in *invocation, q admin.Query, list func(admin.Query) (admin.Listing[T], error), table func(rows []T) columns.Of[T]) error {
	q.Match, q.Desc = optional(in.args, 0), q.Sort != "name"
	l, err := list(q)
	if admin.Refused(err, "ERR SORT", "ERR COUNT", "ERR OFFSET") {
		return &codeError{exitUsage, err}
	}
	if err != nil {
		return err
	}
	err = printRows(o, in.out, l.Rows, table(l.Rows))
	if len(l.Rows) < l.Total {
		in.cmd.PrintErrf("%d of %s rows; a pattern, --sort and --offset choose others\n", len(l.Rows), admin.Number(int64(l.Total)))
	}
	if l.AgeMS > 2000 {
		in.cmd.PrintErrf("counted %s ago\n", admin.Age(l.AgeMS))
	}
	return cmp.Or(err, incomplete(l.Gaps()))
}
