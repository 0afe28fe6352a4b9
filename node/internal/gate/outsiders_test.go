package gate

import (
	"testing"

	"millrace/admin"
	"millrace/node/internal/founding"
	"millrace/node/internal/membership"
	"millrace/node/placement"
)

func TestOutsiderProblems(t *testing.T) {
	joins := membership.Sighting{Node: "s", Address: "h:7946", Standing: membership.Stranger}
	seed, misdialled := joins, joins
	seed.Seed, misdialled.Misdialled, misdialled.Address = true, true, "h"
	twin := membership.Sighting{Node: "a", Address: "copy:7947", Standing: membership.Copy}
	for _, tc := range []struct {
		story string
		nodes int
		seen  []membership.Sighting
		want  string
	}{
		{"a spare machine at an address of --join", 3, []membership.Sighting{joins, seed}, admin.OutsiderRefused.Code},
		{"another cluster has this one in --join", 1, []membership.Sighting{joins}, admin.OutsiderRefused.Code},
		{"a founder is told to join", 1, []membership.Sighting{seed}, admin.ClusterMistaken.Code},
		{"former peers call a founder", 1, []membership.Sighting{misdialled}, admin.ClusterMistaken.Code},
		{"a lost node calls the recovered cluster", 3, []membership.Sighting{misdialled, joins}, admin.OutsiderRefused.Code},
		{"somebody without the secret claims that", 3, []membership.Sighting{misdialled}, ""},
		{"two nodes refuse one copy", 3, []membership.Sighting{twin, twin}, admin.CopyRefused.Code},
	} {
		m := new(placement.Map)
		for _, id := range []string{"a", "b", "c"}[:tc.nodes] {
			m.Nodes = append(m.Nodes, placement.Node{ID: id, State: placement.Active})
		}
		got := ""
		for _, p := range outsiderProblems(m, new(founding.Record), tc.seen) {
			got += p.Code
		}
		if got != tc.want {
			t.Errorf("%s: %q, want %q", tc.story, got, tc.want)
		}
	}
}
