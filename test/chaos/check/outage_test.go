package check

import (
	"io"
	"testing"
	"time"

	"millrace/test/chaos/measure"
)

func TestJudgeStatus(t *testing.T) {
	o := measure.Outage{Client: measure.Client{Shard: 1}, First: 100 * time.Second, Last: 114 * time.Second, Err: io.EOF}
	at := func(second int, healthy bool) Answer {
		asked := time.Duration(second) * time.Second
		return Answer{Asked: asked, Answered: asked + time.Millisecond, Healthy: healthy}
	}
	for _, tc := range []struct {
		name            string
		answers         []Answer
		checked, broken bool
	}{
		{"never asked", nil, false, false},
		{"says so", []Answer{at(110, false), at(111, false)}, true, false},
		{"stays healthy", []Answer{at(110, true), at(111, true)}, true, true},
		{"becomes healthy too early", []Answer{at(110, false), at(111, true), at(112, true)}, true, true},
		{"healthy in the first ten seconds", []Answer{at(108, true), at(109, true), at(110, false)}, true, false},
		{"healthy between two faults", []Answer{at(110, false), at(111, true), at(112, false), at(113, true)}, true, false},
		{"healthy after the last error", []Answer{at(113, true), at(114, true), at(115, true)}, false, false},
	} {
		if f := JudgeStatus(o, tc.answers); f.Checked != tc.checked || (f.Broken != "") != tc.broken {
			t.Errorf("%s: %+v", tc.name, f)
		}
	}
}
