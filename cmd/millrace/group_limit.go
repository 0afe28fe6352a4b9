package main

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/internal/base/input"
)

// limitOptions are the flags of group limit. Each has the name of its option of XGROUP CFGSET.
var limitOptions = []admin.Option{
	{Name: "max-pending", Kind: "number", Help: "deliver no new entry while this number of entries is with consumers"},
	{Name: "rate", Kind: "rate", Help: "deliver at most at this rate, such as 100/1s or 5/1m"},
	{Name: "key-pending", Kind: "number", Help: "in a fair group, keep at most this number of entries pending for each key"},
}

func groupLimitCommand(o *operator) *cobra.Command {
	cmd := optionFlags(o.change("limit STREAM GROUP", "Limit how many entries a group delivers", false, planLimits), limitOptions)
	cmd.Long = "Limit how many entries a group delivers.\nLimits that are not given stay as they are, and the value off takes one back. group info shows them."
	cmd.Example = "  millrace group limit mail senders --max-pending 500 --rate 100/1s"
	return cmd
}

func planLimits(in *invocation) (admin.Plan, error) {
	v, err := optionValues(in.cmd, limitOptions)
	if err != nil {
		return admin.Plan{}, err
	}
	words, effects := []string{"XGROUP", "CFGSET", in.args[0], in.args[1]}, []string{}
	for _, o := range limitOptions {
		if v[o.Name] == "" {
			continue
		}
		word, effect, err := readLimit(o.Name, strings.TrimSpace(v[o.Name]))
		if err != nil {
			return admin.Plan{}, usageError("--%s: %v", o.Name, err)
		}
		words, effects = append(words, strings.ToUpper(o.Name), word), append(effects, effect)
	}
	g, err := in.Group(in.args[0], in.args[1])
	if err == nil && v["key-pending"] != "" && g.Fair == "" {
		return admin.Plan{}, usageError("--key-pending needs a group that was created with --fair")
	}
	return admin.Plan{Words: words, Effect: strings.Join(effects, " ")}, planError(in, err)
}

// readLimit returns the value of a flag of limitOptions as a word of the command, and a sentence about its effect.
func readLimit(name, value string) (word, effect string, err error) {
	if strings.EqualFold(value, "off") {
		return "OFF", "The group has no " + strings.ToUpper(name) + ".", nil
	}
	count, period, isRate := strings.Cut(value, "/")
	n, err := strconv.ParseInt(strings.ReplaceAll(count, ",", ""), 10, 64)
	switch word = strconv.FormatInt(n, 10); {
	case err != nil || n < 1 || isRate != (name == "rate"):
		return "", "", fmt.Errorf("%q is neither off nor like %s", value, cmp.Or(map[string]string{"rate": "100/1s"}[name], "100"))
	case name == "max-pending":
		return word, "No new entry is delivered while consumers have " + admin.Counted(n, "entry") + ".", nil
	case name == "key-pending":
		return word, "Each key has at most " + admin.Counted(n, "pending entry") + ".", nil
	}
	d, err := input.Duration(period)
	period = input.FormatDuration(d)
	return word + "/" + period, "The group makes at most " + admin.Counted(n, "delivery") + " in " + period + ".", err
}
