package main

import (
	"github.com/spf13/cobra"

	"millrace/admin"
)

func retryCommand() *cobra.Command {
	var o operator
	set := optionFlags(o.change("set STREAM GROUP", "Set when a group delivers an entry again, and when it gives it up", false, func(in *invocation) (admin.Plan, error) {
		v, err := optionValues(in.cmd, admin.RetryOptions)
		if err != nil {
			return admin.Plan{}, err
		}
		return planRetry(in, v)
	}), admin.RetryOptions)
	set.Long = "Set when a group delivers an entry again, and when it gives it up.\nOptions that are not given stay as they are, and the value off takes one back."
	set.Example = "  millrace retry set orders billing --ack-timeout 30s --backoff 1s,5s,1m --max-deliveries 5 --dead-letter '{orders}:dead'"
	return group("retry", "Show and set the retry policy of a group, with its stream of dead letters", set,
		o.watchFlag(o.verb("show STREAM GROUP", "Show the retry policy of a group, and its counts", func(in *invocation) error {
			r, err := in.Retry(in.args[0], in.args[1])
			if err != nil {
				return planError(in, err)
			}
			return o.printFacts(in.out, r, r.Facts())
		})),
		o.change("clear STREAM GROUP", "Take the retry policy back; dead letters stay in their stream", false, func(in *invocation) (admin.Plan, error) {
			v := clearedValues(admin.RetryOptions)
			delete(v, "paused") // a pause is a state, and somebody may have a reason for it
			return planRetry(in, v)
		}))
}

func planRetry(in *invocation, v admin.Values) (admin.Plan, error) {
	p, err := in.PlanRetry(in.args[0], in.args[1], v)
	return p, planError(in, err)
}
