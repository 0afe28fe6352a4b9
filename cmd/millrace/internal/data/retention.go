package data

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
)

// RetentionCommand returns millrace retention.
func RetentionCommand() *cobra.Command {
	var o cli.Operator
	set := optionFlags(retentionChange(&o, "set STREAM", "Set which entries a stream keeps", func(cmd *cobra.Command) (admin.Values, error) {
		return optionValues(cmd, admin.RetentionOptions)
	}), admin.RetentionOptions)
	set.Long = "Set which entries a stream keeps. Options that are not given stay as they are.\n" +
		"The value off removes a limit, and default leaves it to the rule for the stream's name.\n" +
		"A new or tighter limit asks first, and says how many entries it deletes."
	set.Example = "  millrace retention set events --max-age 30d --max-size 256MiB\n  millrace retention set jobs --max-entries 0 --refs acked --full-size 1GiB\n" +
		"  millrace retention set events --max-age 730d --local-size 256MiB"
	return cli.Noun("retention", "Show and set which entries streams keep", set, ruleCommand(),
		o.WatchFlag(o.Verb("show STREAM", "Show the limits of a stream, and how much they have deleted", func(in *cli.Invocation) error {
			s, err := in.Stream(in.Args[0])
			if err != nil {
				return planError(in, err)
			}
			return o.PrintFacts(in.Out, s.Retention, s.RetentionFacts())
		})),
		retentionChange(&o, "clear STREAM", "Take back all limits that were set for a stream; a rule for its name still applies", func(*cobra.Command) (admin.Values, error) {
			return clearedValues(admin.RetentionOptions), nil
		}))
}

// retentionChange returns a subcommand that gives a stream some values. It asks first if the stream then deletes more.
func retentionChange(o *cli.Operator, use, short string, values func(*cobra.Command) (admin.Values, error)) *cobra.Command {
	return o.DryRunFlag(o.Verb(use, short, func(in *cli.Invocation) error {
		v, err := values(in.Cmd)
		if err != nil {
			return err
		}
		p, deletes, err := in.PlanRetention(in.Args[0], v, time.Now())
		if err != nil {
			return planError(in, err)
		}
		return o.CarryOut(in, p, deletes, func() (string, error) {
			reply, err := in.Change(p.Words...)
			return admin.Plain(reply), err
		})
	}))
}

func ruleCommand() *cobra.Command {
	var o cli.Operator
	first := false
	set := optionFlags(ruleChange(&o, "set PATTERN", "Set the limits of all present and future streams whose names fit a pattern", func(in *cli.Invocation) (admin.Plan, error) {
		v, err := optionValues(in.Cmd, admin.LimitOptions)
		if err != nil {
			return admin.Plan{}, err
		}
		p, err := in.PlanRule(in.Args[0], v, first, time.Now())
		return p, planError(in, err)
	}), admin.LimitOptions)
	set.Flags().BoolVar(&first, "first", false, "put the rule before all others; otherwise a new rule comes last")
	set.Long = "Set the limits of all present and future streams whose names fit a pattern. The first rule that fits a name counts.\n" +
		"Options that are not given stay as they are, and the value default removes one from the rule."
	set.Example = "  millrace retention rule set 'log:*' --max-age 30d"
	return cli.Noun("rule", "List, set and delete limits by patterns of names", set,
		o.Verb("list", "Show the rules; the first one that fits a name counts", func(in *cli.Invocation) error {
			rules, err := in.Rules()
			if err != nil {
				return err
			}
			return cli.PrintRows(&o, in.Out, rules, ruleColumns(rules))
		}),
		ruleChange(&o, "delete PATTERN", "Delete a rule", func(in *cli.Invocation) (admin.Plan, error) {
			return in.PlanDeleteRule(admin.ParseText(in.Args[0]), time.Now())
		}))
}

var errRulesChanged = errors.New("others keep changing the rules, so nothing was done: try again")

// maxRulePlans bounds the attempts of one change of rules. Each failure means that another change has succeeded.
const maxRulePlans = 100

// ruleChange returns a subcommand whose plan rewrites all rules. If somebody else changes them first, it plans and asks again.
func ruleChange(o *cli.Operator, use, short string, plan func(*cli.Invocation) (admin.Plan, error)) *cobra.Command {
	return o.DryRunFlag(o.Verb(use, short, func(in *cli.Invocation) error {
		for range maxRulePlans {
			old, err := rulesText(in)
			if err != nil {
				return err
			}
			p, err := plan(in)
			if err != nil {
				return err
			}
			err = o.CarryOut(in, p, true, func() (string, error) { return replaceRules(in, p, old) })
			if !errors.Is(err, errRulesChanged) {
				return err
			}
		}
		return errRulesChanged
	}))
}

func rulesText(in *cli.Invocation) (string, error) {
	v, err := in.Do("CONFIG", "GET", "stream-policies")
	return admin.Plain(admin.Field(v, "stream-policies")), err
}

// replaceRules carries out p, or returns errRulesChanged if the text of the rules is no longer old.
func replaceRules(in *cli.Invocation, p admin.Plan, old string) (string, error) {
	reply, err := in.Change(slices.Concat(p.Words, []string{"if-stream-policies", old})...)
	switch {
	case admin.Refused(err, "ERR") && strings.Contains(err.Error(), "have changed since they were read"):
		return "", errRulesChanged
	case !admin.Refused(err, "ERR") || !strings.Contains(err.Error(), "'if-stream-policies'"):
		return admin.Plain(reply), err
	}
	// Below feature level 4 no node can compare and set at once. This still covers the time of the plan and of the question.
	if now, err := rulesText(in); err != nil {
		return "", err
	} else if now != old {
		return "", errRulesChanged
	}
	reply, err = in.Change(p.Words...)
	return admin.Plain(reply), err
}

// ruleColumns returns the table of rules. It has DELETE-EMPTY and the local limits only if a rule names them.
func ruleColumns(rules []admin.Rule) columns.Of[admin.Rule] {
	head, options := "PATTERN,#MAX AGE,#MAX ENTRIES,#MAX SIZE,#FULL AT,REFS", []string{"max-age", "max-entries", "max-size", "full-size", "refs"}
	if slices.ContainsFunc(rules, func(r admin.Rule) bool { return r.Values()["delete-empty"] != "" }) {
		head, options = head+",#DELETE EMPTY", append(options, "delete-empty")
	}
	if slices.ContainsFunc(rules, func(r admin.Rule) bool { return r.Values()["local-age"] != "" || r.Values()["local-size"] != "" }) {
		head, options = head+",#LOCAL AGE,#LOCAL SIZE", append(options, "local-age", "local-size")
	}
	return columns.Of[admin.Rule]{Head: head, Row: func(r admin.Rule) []any {
		row, values := []any{r.Pattern}, r.Values()
		for _, name := range options {
			row = append(row, values[name])
		}
		return row
	}}
}
