package main

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
)

func dlqCommand() *cobra.Command {
	var o operator
	count := 0
	peek := o.verb("peek STREAM GROUP", "Show the oldest dead letters of a group", func(in *invocation) error {
		rows := []admin.Entry{}
		if _, err := in.EachLetter(in.args[0], in.args[1], func(e admin.Entry) bool { rows = append(rows, e); return len(rows) < count }); err != nil {
			return err
		}
		return printRows(&o, in.out, rows, columns.Of[admin.Entry]{Head: "LETTER,ENTRY,REASON,CONSUMER,FIELDS", Row: func(e admin.Entry) []any {
			own := admin.Entry{Fields: slices.DeleteFunc(slices.Clone(e.Fields), func(f [2]admin.Text) bool { return strings.HasPrefix(string(f[0]), "_dead-") })}
			return []any{e.ID, e.Get("_dead-id"), e.Get("_dead-reason"), e.Get("_dead-consumer"), own.Summary()}
		}})
	})
	peek.Flags().IntVar(&count, "count", 20, "`number` of letters")
	readd := false
	replay := lettersCommand("replay", "Give dead letters back to their group", func(in *invocation, which admin.LetterChoice) (admin.LetterPlan, error) {
		return in.PlanReplay(in.args[0], in.args[1], readd, which)
	})
	replay.Flags().BoolVar(&readd, "readd", false, "add an entry anew, for all groups, if its stream has deleted it")
	return group("dlq", "Look at dead letters, and replay or delete them", peek, replay,
		lettersCommand("purge", "Delete dead letters", func(in *invocation, which admin.LetterChoice) (admin.LetterPlan, error) {
			return in.PlanPurge(in.args[0], in.args[1], which)
		}),
		o.verb("list [PATTERN]", "Show the groups that have ever made dead letters, and how many of those are left", func(in *invocation) error {
			return printListing(&o, in, admin.Query{Sort: "dead", Count: admin.MaxCount}, in.DeadGroups, columns.DeadGroups.ForAll)
		}))
}

// lettersCommand returns a subcommand that carries out a plan for the letters in its arguments, or for all.
func lettersCommand(name, short string, plan func(*invocation, admin.LetterChoice) (admin.LetterPlan, error)) *cobra.Command {
	var o operator
	return o.endless(o.dryRunFlag(o.lasting(name+" STREAM GROUP [LETTER...]", short+": all, or those with these IDs", func(in *invocation) error {
		p, err := plan(in, admin.LetterChoice{IDs: in.args[2:]})
		if err != nil {
			return err
		}
		return o.carryOut(in, p.Plan, p.Letters > 0, func() (string, error) {
			done, err := in.CarryOut(p)
			return strconv.Itoa(done), err
		})
	})))
}
