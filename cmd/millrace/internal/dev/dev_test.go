package dev

import (
	"os"
	"path/filepath"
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

// TestLogIsPutAside shows that the log of a node is put aside at a start if it has grown large.
func TestLogIsPutAside(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "node1")
	n := &process{d: &cluster{}, self: "/bin/sh", args: []string{"-c", "echo up"}, dir: dir}
	for _, size := range []int64{maxLogBytes, maxLogBytes + 1} {
		if err := os.WriteFile(n.logPath(), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(n.logPath(), size); err != nil {
			t.Fatal(err)
		}
		if err := n.start(); err != nil {
			t.Fatal(err)
		}
		<-n.done
		_, err := os.Stat(n.logPath() + ".old")
		if aside := err == nil; aside != (size > maxLogBytes) {
			t.Errorf("a log of %d bytes was put aside: %v", size, aside)
		}
	}
	if b, err := os.ReadFile(n.logPath()); string(b) != "up\n" || err != nil {
		t.Errorf("the new log: %q, %v", b, err)
	}
}
