package replay

import (
	"fmt"
	"strings"
	"testing"

	"millrace/test/chaos/client"
)

func TestWithoutTries(t *testing.T) {
	var s Shard
	for value, outcome := range map[string]client.Outcome{"a": client.Refused, "b": client.Replied, "c": client.Replied} {
		s.Ops = append(s.Ops, Op{Commands: [][]string{{"XADD", "s", "*", "f", value}}, Outcome: outcome})
	}
	for _, rest := range []string{"_NOSPACE * f a", "_NOSPACE * f b", "_NOSPACE * f c", "_NOSPACE * f b", "* f c"} {
		s.Log = append(s.Log, Record{Calls: []Call{{Commands: [][]string{strings.Fields("XADD s " + rest)}}}})
	}
	got := ""
	for i, r := range withoutTries(&s).Log {
		for _, call := range r.Calls {
			got += fmt.Sprint(i, call.Commands)
		}
	}
	if want := "3 [[XADD s * f b]]4 [[XADD s * f c]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
