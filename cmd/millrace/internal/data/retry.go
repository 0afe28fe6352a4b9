package data

import (
	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
)

// RetryCommand returns millrace retry.
func RetryCommand() *cobra.Command {
	var o cli.Operator
	set := optionFlags(o.Change("set STREAM GROUP", "Set when a group delivers an entry again, and when it gives it up", false, func(in *cli.Invocation) (admin.Plan, error) {
		v, err := optionValues(in.Cmd, admin.RetryOptions)
		if err != nil {
			return admin.Plan{}, err
		}
		return planRetry(in, v)
	}), admin.RetryOptions)
	set.Long = "Set when a group delivers an entry again, and when it gives it up.\nOptions that are not given stay as they are, and the value off takes one back."
	set.Example = "  millrace retry set orders billing --ack-timeout 30s --backoff 1s,5s,1m --max-deliveries 5 --dead-letter '{orders}:dead'"
	return cli.Noun("retry", "Show and set the retry policy of a group, with its stream of dead letters", set,
		o.WatchFlag(o.Verb("show STREAM GROUP", "Show the retry policy of a group, and its counts", func(in *cli.Invocation) error {
			r, err := in.Retry(in.Args[0], in.Args[1])
			if err != nil {
				return planError(in, err)
			}
			return o.PrintFacts(in.Out, r, r.Facts())
		})),
		o.Change("clear STREAM GROUP", "Take the retry policy back; dead letters stay in their stream", false, func(in *cli.Invocation) (admin.Plan, error) {
			v := clearedValues(admin.RetryOptions)
			delete(v, "paused") // a pause is a state, and somebody may have a reason for it
			return planRetry(in, v)
		}))
}

func planRetry(in *cli.Invocation, v admin.Values) (admin.Plan, error) {
	p, err := in.PlanRetry(in.Args[0], in.Args[1], v)
	return p, planError(in, err)
}
