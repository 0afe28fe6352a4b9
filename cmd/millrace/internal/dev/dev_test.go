package dev

import (
	"testing"

	"millrace/admin"
)

func TestLacksVoters(t *testing.T) {
	voter := admin.NodeStatus{State: "active", MetaVoter: true}
	other := admin.NodeStatus{State: "active"}
	leaving := admin.NodeStatus{State: "leaving"}
	for _, tc := range []struct {
		name  string
		nodes []admin.NodeStatus
		want  bool
	}{
		{"one node", []admin.NodeStatus{voter}, false},
		{"two nodes have one voter", []admin.NodeStatus{voter, other}, false},
		{"one voter of three", []admin.NodeStatus{voter, other, other}, true},
		{"two voters of three", []admin.NodeStatus{voter, voter, other}, true},
		{"three voters of four", []admin.NodeStatus{voter, voter, voter, other}, false},
		{"the third node leaves", []admin.NodeStatus{voter, other, leaving}, false},
	} {
		if got := lacksVoters(admin.Status{Nodes: tc.nodes}); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}
