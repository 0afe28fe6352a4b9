package votes

import (
	"fmt"
	"strings"
	"testing"
)

func TestOutlook(t *testing.T) {
	// Each voter has a name, a term, the term and index of its last record, the leader that it names, and perhaps a condition.
	// a asks, and l has led term 5.
	for voters, want := range map[string]string{
		"a 5 5:9 -, b 5 5:8 -, l":                               "stands in turn 0",
		"a 5 5:9 -, b 5 5:8 l, l":                               "waits",
		"a 5 5:8 -, b 5 5:9 -, l":                               "waits", // b would not vote for it
		"a 5 4:9 -, b 5 5:8 -, l":                               "waits", // nor here, although the log of a is longer
		"a 5 5:8 -, b 5 4:9 -, l":                               "stands in turn 0",
		"a 5 5:9 -, b 5 5:8 - crashed, l":                       "waits",
		"a 5 5:9 - crashed, b 5 5:8 -, l":                       "waits",
		"a 5 5:8 -, b 5 5:7 -, c 5 5:7 -, d 5 5:9 - crashed, l": "stands in turn 0",
		"a 5 5:9 -, b 5 0:0 - halted, l":                        "waits",
		"a 5 5:9 -, b 5 0:0 - probed, l":                        "waits", // b has not described its log
		"a 5 5:9 -, b 0 5:8 -, l":                               "waits", // b may have forgotten a later term
		"a 0 5:9 -, b 5 5:8 -, l":                               "waits", // so may a
		"a 5 5:9 -, b 6 5:8 -, l":                               "waits",
		"b 5 5:8 -, c 5 5:8 -, l":                               "waits", // a has no vote
		"a 5 5:9 -, l":                                          "waits",
		"a 5 5:9 -, b 5 5:8 -, c 5 5:8 l, d, l":                 "waits",
		"a 5 5:8 -, b 5 5:7 -, c 4 4:7 -, d 5 5:9 l, l":         "stands in turn 1",
	} {
		var c Canvass
		for line := range strings.SplitSeq(voters, ", ") {
			c = append(c, parseVoter(t, line))
		}
		got := "waits"
		if turn, wins := c.Outlook("a", 5, 7); wins {
			got = fmt.Sprint("stands in turn ", turn)
		}
		if got != want {
			t.Errorf("%s: a %s, want that it %s", voters, got, want)
		}
	}
}

// parseVoter reads a voter of TestOutlook. One that has only a name is silent.
func parseVoter(t *testing.T, line string) (v Canvassed) {
	if !strings.Contains(line, " ") {
		return Canvassed{Node: line}
	}
	if _, err := fmt.Sscanf(line, "%s %d %d:%d %s", &v.Node, &v.Term, &v.Log.End.Term, &v.Log.End.Index, &v.Leader); err != nil {
		t.Fatal(err)
	}
	is := func(condition string) bool { return strings.HasSuffix(line, condition) }
	v.Leader = strings.Trim(v.Leader, "-")
	v.Log.Hosted, v.Log.Halted, v.Log.Doubts = !is("probed"), is("halted"), is("crashed")
	return v
}
