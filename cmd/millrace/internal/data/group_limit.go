package data

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/input"
)

// limitOptions are the flags of group limit. Each has the name of its option of XGROUP CFGSET.
var limitOptions = []admin.Option{
	{Name: "max-pending", Kind: "number", Help: "deliver no entry while this number of entries is with consumers"},
	{Name: "rate", Kind: "rate", Help: "deliver at most at this rate, such as 100/1s or 5/1m"},
	{Name: "key-pending", Kind: "number", Help: "in a fair group, keep at most this number of entries pending for each key"},
}

func groupLimitCommand(o *cli.Operator) *cobra.Command {
	cmd := optionFlags(o.Change("limit STREAM GROUP", "Limit how many entries a group delivers", false, planLimits), limitOptions)
	cmd.Long = "Limit how many entries a group delivers.\nLimits that are not given stay as they are, and the value off takes one back. group info shows them."
	cmd.Example = "  millrace group limit mail senders --max-pending 500 --rate 100/1s"
	return cmd
}

func planLimits(in *cli.Invocation) (admin.Plan, error) {
	v, err := optionValues(in.Cmd, limitOptions)
	if err != nil {
		return admin.Plan{}, err
	}
	g, err := in.Group(in.Args[0], in.Args[1])
	if err != nil {
		return admin.Plan{}, planError(in, err)
	}
	if v["key-pending"] != "" && g.Fair == "" {
		return admin.Plan{}, cli.UsageError("--key-pending needs a group that was created with --fair")
	}
	words, effects := []string{"XGROUP", "CFGSET", in.Args[0], in.Args[1]}, []string{}
	for _, o := range limitOptions {
		if v[o.Name] == "" {
			continue
		}
		l, err := readLimit(o.Name, strings.TrimSpace(v[o.Name]))
		if err != nil {
			return admin.Plan{}, cli.UsageError("--%s: %v", o.Name, err)
		}
		words, effects = append(words, strings.ToUpper(o.Name), l.word), append(effects, l.effect)
	}
	return admin.Plan{Words: words, Effect: strings.Join(effects, " ")}, nil
}

// The bounds of XGROUP CFGSET. The plan checks them, so that a dry run does not promise a change that the node refuses.
const (
	maxGroupLimit                = 1_000_000_000
	minRatePeriod, maxRatePeriod = 100 * time.Millisecond, 7 * 24 * time.Hour
)

// groupLimit is the value of a flag of limitOptions.
type groupLimit struct {
	word   string // in the command
	effect string // a sentence
}

func readLimit(name, value string) (groupLimit, error) {
	if strings.EqualFold(value, "off") {
		return groupLimit{"OFF", "The group has no " + strings.ToUpper(name) + "."}, nil
	}
	n, err := input.Whole(value)
	var periodMS int64
	if name == "rate" && (err != nil || n != 0) { // a bare 0 gets the advice below
		n, periodMS, err = input.Frequency(value)
	}
	word, period := strconv.FormatInt(n, 10), time.Duration(periodMS)*time.Millisecond
	switch {
	case err != nil:
		return groupLimit{}, err
	case n == 0:
		return groupLimit{}, errors.New("0 is not allowed: use off for no limit, or millrace group pause to stop deliveries")
	case n > maxGroupLimit:
		return groupLimit{}, fmt.Errorf("%s is more than %s", admin.Number(n), admin.Number(maxGroupLimit))
	case name == "max-pending":
		return groupLimit{word, "No entry is delivered while consumers have " + admin.Counted(n, "entry") + "."}, nil
	case name == "key-pending":
		return groupLimit{word, "Each key has at most " + admin.Counted(n, "pending entry") + "."}, nil
	case periodMS < minRatePeriod.Milliseconds() || periodMS > maxRatePeriod.Milliseconds():
		return groupLimit{}, fmt.Errorf("the time in %.40q is not between %s and %s", value, input.FormatDuration(minRatePeriod), input.FormatDuration(maxRatePeriod))
	}
	text := input.FormatDuration(period)
	return groupLimit{word + "/" + text, "The group makes at most " + admin.Counted(n, "delivery") + " in " + text + "."}, nil
}
