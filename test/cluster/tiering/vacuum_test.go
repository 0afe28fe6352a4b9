package tiering

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"millrace/test/cluster"
	"millrace/test/cluster/internal/tiertest"
)

// A deleted cold entry is in a segment of the bucket and in the cache of the node, and passes through the log when it is deleted.
func TestVacuumErasesColdEntry(t *testing.T) {
	c, b := tiertest.Start(t, cluster.Options{Nodes: 1, Shards: 1})
	n, secret := c.Nodes[0], []byte(tiertest.Value(1)[100:132])
	filesWithSecret := func() (found []string) {
		filepath.WalkDir(n.Dir, func(path string, _ fs.DirEntry, _ error) error {
			if content, _ := os.ReadFile(path); bytes.Contains(content, secret) {
				found = append(found, path)
			}
			return nil
		})
		return found
	}
	tiertest.FillCold(t, n, "s", 800)
	tiertest.WantEntries(t, n, "s", 1, 800)
	before := b.Segments()
	cluster.WantReply(t, n, "XDEL s 1-0", "1")
	if filesWithSecret() == nil {
		t.Fatal("no file has the entry")
	}
	cluster.MustExec(t, 0, "cluster", "vacuum", cluster.AddrFlag(c))
	if left := filesWithSecret(); left != nil {
		t.Errorf("the entry is in %v", left)
	}
	after := b.Segments()
	if !slices.ContainsFunc(before, func(name string) bool { return !slices.Contains(after, name) }) {
		t.Errorf("the bucket still has all of its segments: %v", after)
	}
	tiertest.WantEntries(t, n, "s", 2, 800)
}
