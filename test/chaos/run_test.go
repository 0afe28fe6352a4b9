package main

import (
	"slices"
	"testing"
	"time"

	"millrace/test/chaos/fault"
)

func TestLongRunMustHitCopies(t *testing.T) {
	long := options{duration: 30 * time.Minute, nodes: 5}
	for _, tc := range []struct {
		name   string
		run    options
		counts map[string]int
		want   []string
	}{
		{"both hit", long, map[string]int{fault.SendersKilled: 1, fault.ReceiversKilled: 1}, nil},
		{"no receiver", long, map[string]int{fault.SendersKilled: 3}, []string{fault.ReceiversKilled}},
		{"none", long, nil, []string{fault.SendersKilled, fault.ReceiversKilled}},
		{"short run", options{duration: time.Minute, nodes: 5}, nil, nil},
		{"no node to move to", options{duration: time.Hour, nodes: 3}, nil, nil},
		{"other faults", options{duration: time.Hour, nodes: 5, only: []string{"split"}}, nil, nil},
	} {
		if got := tc.run.unhitCopies(tc.counts); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
