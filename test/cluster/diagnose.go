package cluster

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"millrace/node/offline"
)

// maxDiagnosed is the size above which a directory is not checked, because that would take too long.
const maxDiagnosed = 256 << 20

// remains is the directory that the last process of a node has left.
type remains struct {
	killed   bool
	files    string // as listFiles returns them
	tampered bool   // the test has once changed the directory, which may be damaged on purpose since
}

// listFiles returns the names, sizes and times of the files below dir, and the sum of the sizes.
func listFiles(dir string) (list string, size int64) {
	var b strings.Builder
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error { // an error leaves another list
		if err != nil || d.IsDir() || strings.EqualFold(d.Name(), "lock") {
			return err
		}
		info, err := d.Info()
		if err == nil {
			size += info.Size()
			fmt.Fprintln(&b, path, info.Size(), info.ModTime().UnixNano())
		}
		return err
	})
	return b.String(), size
}

// noteEnd notes the directory of a node whose process has just ended.
func (c *Cluster) noteEnd(n *Node, killed bool) {
	if c.tb == nil {
		return
	}
	files, _ := listFiles(n.Dir)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.remains.killed, n.remains.files = killed, files
}

// diagnose fails the test if millrace doctor finds a problem in a directory that only a kill has happened to.
func (c *Cluster) diagnose(n *Node) {
	c.tb.Helper()
	files, size := listFiles(n.Dir)
	n.mu.Lock()
	n.remains.tampered = n.remains.tampered || files != n.remains.files
	skip := !n.remains.killed || n.remains.tampered || c.opt.Faults || size > maxDiagnosed
	n.mu.Unlock()
	if skip {
		return
	}
	// An error is no alarm: the directory may be of a level that this version does not serve.
	if up, err := offline.Diagnose(n.Dir, nil); err == nil && !up.Healthy {
		c.tb.Errorf("doctor finds problems on node %d after a kill: %+v", n.Index+1, up.Checks)
	}
}
