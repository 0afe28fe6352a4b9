package check

import (
	"strings"
	"testing"

	"millrace/test/chaos/client"
)

func TestChannel(t *testing.T) {
	const acked, refused, unknown = client.Replied, client.Refused, client.Unknown
	for _, tc := range []struct {
		name     string
		outcomes []client.Outcome // of the messages from 1 on; 0 was acked before the subscription
		heard    []int
		problem  string
		missing  bool
	}{
		{"all", []client.Outcome{acked, acked}, []int{1, 2}, "", false},
		{"an earlier one too", []client.Outcome{acked}, []int{0, 1}, "", false},
		{"without the refused and the unknown", []client.Outcome{refused, unknown, acked}, []int{3}, "", false},
		{"the unknown late", []client.Outcome{unknown, acked}, []int{2, 1}, "", false},
		{"not yet the last", []client.Outcome{acked, acked}, []int{1}, "", true},
		{"a gap", []client.Outcome{acked, acked, acked}, []int{1, 3}, "without the acked message 2", false},
		{"a gap at the start", []client.Outcome{acked, acked}, []int{2}, "without the acked message 1", false},
		{"twice", []client.Outcome{unknown}, []int{1, 1}, "twice", false},
		{"backwards", []client.Outcome{acked}, []int{1, 0}, "came after 1", false},
		{"a refused one", []client.Outcome{refused}, []int{1}, "refused", false},
		{"an invented one", nil, []int{1}, "nobody has sent", false},
	} {
		p := NewProblems()
		c := NewChannel(p, "c")
		c.End(c.Begin(), acked)
		s := c.Subscribed()
		for _, o := range tc.outcomes {
			c.End(c.Begin(), o)
		}
		for _, n := range tc.heard {
			s.Hear(n)
		}
		found, n := p.All()
		if tc.problem == "" && n > 0 || tc.problem != "" && (n != 1 || !strings.Contains(found[0].Text, tc.problem)) {
			t.Errorf("%s: %v, want %q", tc.name, found, tc.problem)
		}
		if _, missing := s.Missing(); missing != tc.missing {
			t.Errorf("%s: a message is missing: %v", tc.name, missing)
		}
	}
}
