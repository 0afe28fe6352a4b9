package acllog

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestEqualRefusalsShareAnEntry(t *testing.T) {
	var l Log
	began := time.Unix(1000, 0)
	for _, step := range []struct {
		user  string
		after time.Duration
		want  []string
	}{
		{"ann", 0, []string{"ann 1"}},
		{"joe", time.Second, []string{"joe 1", "ann 1"}},
		{"ann", aclLogSame, []string{"ann 2", "joe 1"}},
		{"ann", aclLogSame + time.Second, []string{"ann 1", "ann 2"}},
	} {
		l.Add(Entry{Count: 1, User: step.user}, began.Add(step.after), 2)
		var got []string
		for _, e := range l.entries {
			got = append(got, fmt.Sprint(e.User, " ", e.Count))
		}
		if !slices.Equal(got, step.want) {
			t.Errorf("%s after %v: %q, want %q", step.user, step.after, got, step.want)
		}
	}
}
