package data

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

// DLQCommand returns millrace dlq.
func DLQCommand() *cobra.Command {
	var o cli.Operator
	count := 0
	peek := o.Verb("peek STREAM GROUP", "Show the oldest dead letters of a group", func(in *cli.Invocation) error {
		rows := []admin.Entry{}
		if _, err := in.EachLetter(in.Args[0], in.Args[1], func(e admin.Entry) bool { rows = append(rows, e); return len(rows) < count }); err != nil {
			return err
		}
		return cli.PrintRows(&o, in.Out, rows, columns.Of[admin.Entry]{Head: "LETTER,ENTRY,REASON,CONSUMER,FIELDS", Row: func(e admin.Entry) []any {
			own := admin.Entry{Fields: slices.DeleteFunc(slices.Clone(e.Fields), func(f [2]admin.Text) bool { return strings.HasPrefix(string(f[0]), "_dead-") })}
			return []any{e.ID, e.Get("_dead-id"), e.Get("_dead-reason"), e.Get("_dead-consumer"), own.Summary()}
		}})
	})
	peek.Flags().IntVar(&count, "count", 20, "`number` of letters")
	readd := false
	replay := lettersCommand("replay", "Give dead letters back to their group", func(in *cli.Invocation, which admin.LetterChoice) (admin.LetterPlan, error) {
		return in.PlanReplay(in.Args[0], in.Args[1], readd, which)
	})
	replay.Flags().BoolVar(&readd, "readd", false, "add an entry anew, for all groups, if its stream has deleted it")
	return cli.Noun("dlq", "Look at dead letters, and replay or delete them", peek, replay,
		lettersCommand("purge", "Delete dead letters", func(in *cli.Invocation, which admin.LetterChoice) (admin.LetterPlan, error) {
			return in.PlanPurge(in.Args[0], in.Args[1], which)
		}),
		o.Verb("list [PATTERN]", "Show the groups that have ever made dead letters, and how many of those are left", func(in *cli.Invocation) error {
			return cli.PrintListing(&o, in, admin.Query{Sort: "dead", Count: admin.MaxCount}, in.DeadGroups, columns.DeadGroups.ForAll)
		}))
}

// lettersCommand returns a subcommand that carries out a plan for the letters in its arguments, or for all.
func lettersCommand(name, short string, plan func(*cli.Invocation, admin.LetterChoice) (admin.LetterPlan, error)) *cobra.Command {
	var o cli.Operator
	return o.Endless(o.DryRunFlag(o.Lasting(name+" STREAM GROUP [LETTER...]", short+": all, or those with these IDs", func(in *cli.Invocation) error {
		p, err := plan(in, admin.LetterChoice{IDs: in.Args[2:]})
		if err != nil {
			return err
		}
		return o.CarryOut(in, p.Plan, p.Letters > 0, func() (string, error) {
			done, err := in.CarryOut(p)
			return strconv.Itoa(done), err
		})
	})))
}
