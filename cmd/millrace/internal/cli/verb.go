package cli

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

// Invocation is a subcommand that runs, with its connection.
type Invocation struct {
	*admin.Conn
	Ctx  context.Context
	Cmd  *cobra.Command
	Out  io.Writer
	Args []string
}

// Verb returns a subcommand that runs with one connection. use names its arguments: [OPTIONAL], and SEVERAL....
// Names in double quotes are read as tables show them.
func (o *Operator) Verb(use, short string, run func(*Invocation) error) *cobra.Command {
	return o.Command(use, short, ArgsOfUse, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		args = slices.Clone(args)
		for i := range args {
			if slices.Contains([]string{"STREAM", "GROUP", "CONSUMER", "QUEUE", "KEY"}, argName(cmd, i)) {
				args[i] = admin.ParseText(args[i])
			}
		}
		return o.With(ctx, func(c *admin.Conn) error {
			in := &Invocation{c, ctx, cmd, cmd.OutOrStdout(), args}
			return NameWrongArgument(in, run(in))
		})
	})
}

// Outcome is the result of a subcommand that changes something.
type Outcome struct {
	Command string `json:"command"`
	Effect  string `json:"effect"`
	Done    bool   `json:"done"` // false with --dry-run
	Reply   string `json:"reply"`
}

// Change returns a subcommand that runs the command of a plan. If destroys is set, it asks first.
func (o *Operator) Change(use, short string, destroys bool, plan func(*Invocation) (admin.Plan, error)) *cobra.Command {
	return o.DryRunFlag(o.Verb(use, short, func(in *Invocation) error {
		p, err := plan(in)
		if err != nil {
			return err
		}
		return o.CarryOut(in, p, destroys, func() (string, error) {
			reply, err := in.Change(p.Words...)
			return admin.Plain(reply), err
		})
	}))
}

// DryRunFlag gives cmd the flag --dry-run, and returns cmd.
func (o *Operator) DryRunFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show the command and its effect, and change nothing")
	return cmd
}

// CarryOut calls do, unless this is a dry run or the person says no, and shows the outcome.
func (o *Operator) CarryOut(in *Invocation, p admin.Plan, destroys bool, do func() (reply string, err error)) (err error) {
	result := Outcome{Command: admin.Line(p.Words), Effect: p.Effect, Done: !o.DryRun}
	effect := strings.ReplaceAll(p.Effect, "\n", "\n\t") // further lines stay in its column
	if o.DryRun {
		return o.PrintFacts(in.Out, result, nil, "command", result.Command, "effect", effect)
	}
	if destroys {
		if err := o.Confirm(in.Cmd, fmt.Sprintf("%.200s at %s\n%s", result.Command, in.Addr(), p.Effect)); err != nil {
			return err
		}
	}
	if in.Ctx.Err() != nil {
		return errors.New("the answer came after --timeout or an interrupt, so nothing was done")
	}
	if result.Reply, err = do(); err != nil {
		return err
	}
	return o.PrintFacts(in.Out, result, nil, "effect", effect, "reply", UnlessEmpty(admin.Text(admin.ParseText(result.Reply))))
}

// ListFlags adds the flags that choose rows of the census.
func ListFlags(cmd *cobra.Command, q *admin.Query, sorts string) *cobra.Command {
	cmd.Flags().StringVar(&q.Sort, "sort", "name", "`column` to sort by, the greatest number first: name, "+sorts)
	cmd.Flags().IntVar(&q.Count, "count", admin.MaxCount, "`number` of rows, at most 1000")
	cmd.Flags().IntVar(&q.Offset, "offset", 0, "`number` of rows to skip, at most 9000")
	return cmd
}

// PrintListing writes rows of the census, and says on standard error which are missing.
func PrintListing[T any](o *Operator, in *Invocation, q admin.Query, list func(admin.Query) (admin.Listing[T], error), table func(rows []T) columns.Of[T]) error {
	q.Match, q.Desc = Optional(in.Args, 0), q.Sort != "name"
	l, err := list(q)
	if admin.Refused(err, "ERR SORT", "ERR COUNT", "ERR OFFSET") {
		return &CodeError{ExitUsage, err}
	}
	if err != nil {
		return err
	}
	err = PrintRows(o, in.Out, l.Rows, table(l.Rows))
	if len(l.Rows) < l.Total {
		in.Cmd.PrintErrf("%d of %s rows; a pattern, --sort and --offset choose others\n", len(l.Rows), admin.Number(int64(l.Total)))
	}
	if l.AgeMS > 2000 {
		in.Cmd.PrintErrf("counted %s ago\n", admin.Age(l.AgeMS))
	}
	return cmp.Or(err, Incomplete(l.Gaps()))
}
