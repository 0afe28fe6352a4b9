package cli

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/internal/base/input"
)

// EchoTime says on standard error how a time was read. A time without a zone is in UTC, which the person may not expect.
func EchoTime(cmd *cobra.Command, flag, typed string, t time.Time) {
	cmd.PrintErrf("%s %s is %s\n", flag, typed, input.FormatTime(t))
}

// echoPlaces echoes each flag of cmd that names a place in a stream by a time or an age. It sets the
// flag to that time, so that the command acts on the very time that was shown.
func echoPlaces(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if placeholder, _ := pflag.UnquoteUsage(f); placeholder != "place" || err != nil {
			return
		}
		typed := f.Value.String()
		if t, ok := timeOfPlace(typed, time.Now().Truncate(time.Millisecond)); ok {
			EchoTime(cmd, "--"+f.Name, typed, t)
			err = f.Value.Set(t.Format(time.RFC3339Nano))
		}
	})
	return err
}

// timeOfPlace returns the time of a place that is given as a time or an age. The command reports a wrong place.
func timeOfPlace(typed string, now time.Time) (t time.Time, ok bool) {
	if _, err := strconv.Atoi(typed); err == nil && strings.ContainsAny(typed, "+-") {
		return t, false // a number of entries
	}
	if _, err := admin.Place(typed, now); err != nil || !admin.IsTime(typed) {
		return t, false
	}
	t, err := input.Time(typed, now)
	return t, err == nil
}
