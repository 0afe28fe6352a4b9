package cluster

import (
	"os"
	"testing"
)

// CloneOf returns nodes, not yet started, on copies of the directories of stopped nodes.
func CloneOf(t *testing.T, c *Cluster, nodes ...*Node) *Cluster {
	t.Helper()
	clone := New(c.Binary(), t.TempDir(), c.opt)
	clone.tb, clone.Nodes = t, clone.Nodes[:len(nodes)]
	t.Cleanup(clone.Close)
	for i, n := range nodes {
		CopyDir(t, n.Dir, clone.Nodes[i].Dir)
	}
	return clone
}

// CopyDir copies a node's directory.
func CopyDir(t *testing.T, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}
