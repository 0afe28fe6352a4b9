package node

import (
	"strings"
	"testing"

	"millrace/node/internal/membership"
	"millrace/node/placement"
)

func TestRemovedIn(t *testing.T) {
	id, other := strings.Repeat("a", 40), strings.Repeat("b", 40)
	listing := func(cluster string, version uint64, state placement.NodeState) *placement.Map {
		m := &placement.Map{ClusterID: cluster, Version: version, Nodes: []placement.Node{{ID: other, State: placement.Active}}}
		if state != 0 {
			m.Nodes = []placement.Node{{ID: id, State: state}, m.Nodes[0]}
		}
		return m
	}
	own := listing("c", 5, placement.Active)
	for _, tc := range []struct {
		name   string
		own    *placement.Map
		theirs *placement.Map
		want   bool
	}{
		{"no answer", own, nil, false},
		{"the same map", own, own, false},
		{"leaving", own, listing("c", 6, placement.Leaving), false},
		{"removed", own, listing("c", 6, placement.Removed), true},
		{"removed, and dropped from a full map", own, listing("c", 6, 0), true},
		{"removed, and this node has no map", nil, listing("c", 6, placement.Removed), true},
		{"this node has no map, and theirs may be from before it joined", nil, listing("c", 6, 0), false},
		{"another cluster", own, listing("d", 6, placement.Removed), false},
		{"an older map, from before this node joined", own, listing("c", 4, 0), false},
		{"this node has only asked to join", listing("c", 5, 0), listing("c", 6, 0), false},
	} {
		if got := standingIn(id, "c", tc.own, tc.theirs) == membership.Removed; got != tc.want {
			t.Errorf("%s: %t, want %t", tc.name, got, tc.want)
		}
	}
}
